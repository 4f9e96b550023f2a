//! Which namespace a host belongs to, and who may therefore speak for the whole host.

use super::hosts::{Hosts, Wildcard};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Only administrators write to this namespace, so its objects may supply defaults for all hosts.
const ADMINISTRATORS_NAMESPACE: &str = "kube-system";

/// The namespaces of host names and wildcards. Without any, every namespace may act on every host.
#[derive(Default)]
pub struct HostOwners(Hosts<Option<(String, Api)>>);

/// The API through which a namespace has named a host.
#[derive(Clone, Copy, PartialEq)]
pub enum Api {
    Ingress,
    Gateway,
}

/// Who has supplied a certificate.
#[derive(Clone)]
pub enum Supplier {
    /// An Ingress of this namespace.
    Ingress(Arc<str>),
    /// A listener, with the namespaces of its Gateway and of its routes.
    Listener(Arc<BTreeSet<String>>),
}

/// The namespace of the most specific pattern that matches a host.
#[derive(Clone, Copy)]
pub struct Owner<'a> {
    pub namespace: &'a str,
    /// The number of literal characters in that pattern.
    pub rank: usize,
    pub api: Api,
}

impl Owner<'_> {
    /// Returns whether an Ingress of `namespace` may act on the whole host.
    pub fn admits(self, namespace: &str) -> bool {
        namespace == self.namespace || namespace == ADMINISTRATORS_NAMESPACE
    }

    /// Returns whether a route of Gateway API may do so. Among such routes, the rules of that API decide.
    pub fn admits_gateway_route(self, namespace: &str) -> bool {
        self.api == Api::Gateway || self.admits(namespace)
    }

    /// Returns whether a certificate applies to the host. By attaching a route, a namespace accepts the listener's.
    pub fn admits_certificate(self, supplier: &Supplier) -> bool {
        match supplier {
            Supplier::Ingress(namespace) => self.admits(namespace),
            Supplier::Listener(namespaces) => {
                self.api == Api::Gateway
                    || namespaces.contains(self.namespace)
                    || namespaces.contains(ADMINISTRATORS_NAMESPACE)
            }
        }
    }
}

impl HostOwners {
    /// Gives a pattern to a namespace, and returns whether it was free. The pattern for all hosts is nobody's.
    pub fn claim(&mut self, pattern: &str, api: Api, namespace: &str) -> bool {
        if pattern.is_empty() {
            return false;
        }
        let wildcard = match api {
            Api::Ingress => Wildcard::OneLabel,
            Api::Gateway => Wildcard::ManyLabels,
        };
        let owner = self.0.entry(pattern, wildcard);
        let is_free = owner.is_none();
        owner.get_or_insert_with(|| (namespace.to_owned(), api));
        is_free
    }

    /// Returns the owner of a host, or of a wildcard.
    pub fn find(&self, host: &str) -> Option<Owner<'_>> {
        if self.0.is_empty() {
            return None;
        }
        let (rank, owner) = self.0.matching(host).next()?;
        let (namespace, api) = owner.as_ref()?;
        Some(Owner {
            namespace,
            rank,
            api: *api,
        })
    }

    /// Returns whether an Ingress of `namespace` may act on the whole of `host`.
    pub fn admits(&self, namespace: &str, host: &str) -> bool {
        self.find(host).is_none_or(|owner| owner.admits(namespace))
    }
}
