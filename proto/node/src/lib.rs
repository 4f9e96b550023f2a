//! The gRPC protocols between the kubelet and its plugins, generated from the `.proto` files of this crate.
//!
//! The crate has no logic. The files declare only the calls and fields that the kubelet uses, and maps are `BTreeMap`s.
//!
//! Invariants: names of calls and field numbers are upstream's; changing one breaks foreign plugins.
//! Entry points: one module per protobuf package.

/// The node service of the Container Storage Interface, `csi.v1`.
#[allow(clippy::all, missing_docs)]
pub mod csi {
    tonic::include_proto!("csi.v1");
}

/// The service that a plugin offers on its socket in `plugins_registry`.
#[allow(clippy::all, missing_docs)]
pub mod registration {
    tonic::include_proto!("pluginregistration");
}

/// Device plugins.
#[allow(clippy::all, missing_docs)]
pub mod device_plugin {
    tonic::include_proto!("v1beta1");
}

/// The node side of drivers for dynamic resource allocation.
#[allow(clippy::all, missing_docs)]
pub mod dra {
    tonic::include_proto!("k8s.io.kubelet.pkg.apis.dra.v1");
}

/// Which container has which device.
#[allow(clippy::all, missing_docs)]
pub mod pod_resources {
    tonic::include_proto!("v1");
}

/// The health of a DRA driver's devices.
#[allow(clippy::all, missing_docs)]
pub mod dra_health {
    tonic::include_proto!("dra_health");
}

/// The pods of a node, for programs on that node.
#[allow(clippy::all, missing_docs)]
pub mod pods {
    tonic::include_proto!("v1alpha1");
}
