//! Endpoints, Ingresses, network policies and addresses (upstream: pkg/apis/{discovery,networking}/validation).
mod addresses;
mod endpoints;
mod endpointslice;
mod ingress;
mod policy;

pub use addresses::{IpAddress, ServiceCidr};
pub use endpoints::Endpoints;
pub use endpointslice::EndpointSlice;
pub use ingress::{Ingress, IngressClass};
pub use policy::NetworkPolicy;
