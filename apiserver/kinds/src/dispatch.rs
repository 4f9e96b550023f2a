//! Which strategy a kind has.
use super::names::Rule;
use super::plain;
use super::{
    Strategy, access, api_service, autoscaling, certificates, claims, cluster, config, devices, event, flow_control,
    jobs, network, persistent_volumes, pod, policies, quota, service, standard, storage, webhooks, workloads,
};
use crate::crd::validation;

/// What every request about the kind is told (upstream: the lifecycle marks of the types).
pub fn deprecation(group: &str, plural: &str) -> Option<&'static str> {
    match (group, plural) {
        ("", "componentstatuses") => Some("v1 ComponentStatus is deprecated in v1.19+"),
        ("", "endpoints") => Some("v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice"),
        _ => None,
    }
}

pub fn strategy(group: &str, plural: &str) -> &'static dyn Strategy {
    match group {
        "" => core(plural),
        "apps" => match plural {
            "controllerrevisions" => &workloads::ControllerRevision,
            "daemonsets" => &workloads::DaemonSet,
            "deployments" => &workloads::Deployment,
            "replicasets" => &workloads::ReplicaSet,
            "statefulsets" => &workloads::StatefulSet,
            _ => &standard::Default,
        },
        "networking.k8s.io" => match plural {
            "ingresses" => &network::Ingress,
            "ingressclasses" => &network::IngressClass,
            "ipaddresses" => &network::IpAddress,
            "networkpolicies" => &network::NetworkPolicy,
            "servicecidrs" => &network::ServiceCidr,
            _ => &standard::Default,
        },
        "storage.k8s.io" => match plural {
            "csidrivers" => &storage::CsiDriver,
            "csinodes" => &storage::CsiNode,
            "csistoragecapacities" => &storage::CsiStorageCapacity,
            "storageclasses" => &storage::StorageClass,
            "volumeattachments" => &storage::VolumeAttachment,
            "volumeattributesclasses" => &storage::VolumeAttributesClass,
            _ => &standard::Default,
        },
        group => other(group, plural),
    }
}

fn core(plural: &str) -> &'static dyn Strategy {
    match plural {
        "configmaps" => &config::ConfigMap,
        "endpoints" => &network::Endpoints,
        "events" => &event::Event {
            has_new_names: false,
            rule: Rule::PathSegment,
        },
        "limitranges" => &quota::LimitRange,
        "namespaces" => &cluster::Namespace,
        "nodes" => &cluster::Node,
        "persistentvolumeclaims" => &claims::PersistentVolumeClaim,
        "persistentvolumes" => &persistent_volumes::PersistentVolume,
        "pods" => &pod::Pod,
        "podtemplates" => &plain::PodTemplate,
        "replicationcontrollers" => &workloads::ReplicationController,
        "resourcequotas" => &quota::ResourceQuota,
        "secrets" => &config::Secret,
        "serviceaccounts" => &access::ServiceAccount,
        "services" => &service::Service,
        _ => &standard::Default,
    }
}

fn other(group: &str, plural: &str) -> &'static dyn Strategy {
    match (group, plural) {
        ("autoscaling", "horizontalpodautoscalers") => &autoscaling::HorizontalPodAutoscaler,
        ("batch", "cronjobs") => &jobs::CronJob,
        ("batch", "jobs") => &jobs::Job,
        ("certificates.k8s.io", "certificatesigningrequests") => &certificates::CertificateSigningRequest,
        ("certificates.k8s.io", "clustertrustbundles") => &crate::trust_bundles::ClusterTrustBundle,
        ("certificates.k8s.io", "podcertificaterequests") => &crate::pod_certificates::PodCertificateRequest,
        ("storagemigration.k8s.io", "storageversionmigrations") => &crate::storage_migration::StorageVersionMigration,
        ("resource.k8s.io", "devicetaintrules") => &devices::DeviceTaintRule,
        ("coordination.k8s.io", "leases") => &plain::Lease,
        ("discovery.k8s.io", "endpointslices") => &network::EndpointSlice,
        ("events.k8s.io", "events") => &event::Event {
            has_new_names: true,
            rule: Rule::DnsSubdomain,
        },
        ("node.k8s.io", "runtimeclasses") => &plain::RuntimeClass,
        ("policy", "poddisruptionbudgets") => &plain::PodDisruptionBudget,
        ("rbac.authorization.k8s.io", "rolebindings" | "clusterrolebindings") => &access::Binding,
        ("rbac.authorization.k8s.io", "roles" | "clusterroles") => &access::Role,
        ("scheduling.k8s.io", "priorityclasses") => &plain::PriorityClass,
        ("admissionregistration.k8s.io", "mutatingwebhookconfigurations" | "validatingwebhookconfigurations") => {
            &webhooks::WebhookConfiguration
        }
        ("admissionregistration.k8s.io", "validatingadmissionpolicies" | "mutatingadmissionpolicies") => {
            &policies::Policy
        }
        ("admissionregistration.k8s.io", "validatingadmissionpolicybindings" | "mutatingadmissionpolicybindings") => {
            &policies::Binding
        }
        ("apiextensions.k8s.io", "customresourcedefinitions") => &validation::CustomResourceDefinition,
        ("apiregistration.k8s.io", "apiservices") => &api_service::ApiService,
        ("flowcontrol.apiserver.k8s.io", "flowschemas") => &flow_control::FlowSchema,
        ("flowcontrol.apiserver.k8s.io", "prioritylevelconfigurations") => &flow_control::PriorityLevelConfiguration,
        ("resource.k8s.io", "resourceclaims") => &devices::ResourceClaim,
        ("resource.k8s.io", "resourceclaimtemplates") => &devices::ResourceClaimTemplate,
        ("resource.k8s.io", "resourceslices") => &devices::ResourceSlice,
        ("resource.k8s.io", "deviceclasses") => &devices::DeviceClass,
        _ => &standard::Default,
    }
}
