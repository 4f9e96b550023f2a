//! BackendTLSPolicies: how the ports of Services are verified, and the policies' statuses.

use super::cache::Step;
use super::conditions::Condition;
use super::{GATEWAY_GROUP, Object, Problem, Translator};
use crate::json::{Fields, Parts};
use crate::routing::rule::{Backend, BackendTls};
use keelson_net::tls::{self, Policy};
use keelson_pki::{AltName, Purpose, Roots, VerifyError};
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// The limit of `status.ancestors`.
const ANCESTORS_MAX: usize = 16;

/// The translation of one policy.
pub struct Validation {
    tls: Result<Arc<BackendTls>, Problem>,
    unresolved: Option<Problem>,
}

/// The key of a Service, and the name of a port or `None` for all.
type Target = (String, Option<String>);

/// All policies, and who is affected by them.
#[derive(Default)]
pub struct Policies {
    all: Vec<(Object, Arc<Validation>)>,
    /// The oldest policy of each target.
    winners: HashMap<Target, Arc<Validation>>,
    /// The keys of the Gateways that route to each Service with a policy.
    gateways: HashMap<String, BTreeSet<String>>,
}

impl Policies {
    /// The policy for a port, else that for its Service.
    pub fn validation(&self, service: &str, port: &str) -> Option<Arc<Validation>> {
        self.gateways.get(service)?;
        [Some(port.to_owned()), None]
            .into_iter()
            .find_map(|port| self.winners.get(&(service.to_owned(), port)).cloned())
    }

    /// Notes that a Gateway routes to a Service.
    pub fn add_ancestor(&mut self, service: &str, gateway: &str) {
        if let Some(gateways) = self
            .gateways
            .get_mut(service)
            .filter(|gateways| gateways.len() < ANCESTORS_MAX)
        {
            gateways.insert(gateway.into());
        }
    }
}

fn targets(policy: &Object) -> impl Iterator<Item = Target> {
    let services = policy
        .spec()
        .list("targetRefs")
        .iter()
        .filter(|target| target.text("group").is_empty() && target["kind"] == "Service");
    services.map(|target| {
        (
            format!("{}/{}", policy.namespace(), target.text("name")),
            target["sectionName"].as_str().map(Into::into),
        )
    })
}

impl Translator<'_> {
    /// Translates all policies. This comes before the routes.
    pub(super) fn backend_policies(&mut self) {
        for policy in &self.input.objects.backend_policies {
            let validation = self.cached(policy, |translator| {
                let mut unresolved = None;
                Validation {
                    tls: translator.backend_tls(policy, &mut unresolved),
                    unresolved,
                }
            });
            for target in targets(policy) {
                self.policies.gateways.entry(target.0.clone()).or_default();
                self.policies
                    .winners
                    .entry(target)
                    .or_insert_with(|| validation.clone());
            }
            self.policies.all.push((policy.clone(), validation));
        }
    }

    /// A backend under its policy, or `None` if that is invalid: it must not be reached without TLS.
    pub(super) fn secured(&mut self, route: &Object, mut backend: Backend) -> Option<Backend> {
        let validation = self.policies.validation(&backend.service, &backend.port);
        self.note(
            route,
            Step::Policy(backend.service.clone(), backend.port.clone(), validation.clone()),
        );
        if let Some(validation) = validation {
            backend.tls = Some(validation.tls.clone().ok()?);
            backend.protocol.tls = true;
        }
        Some(backend)
    }

    fn backend_tls(&mut self, policy: &Object, unresolved: &mut Option<Problem>) -> Result<Arc<BackendTls>, Problem> {
        let spec = &policy.spec()["validation"];
        if policy.spec()["options"].entries().next().is_some() {
            return Err(Problem("Invalid", "options are not supported".into()));
        }
        let roots = match spec.text("wellKnownCACertificates") {
            "" => Some(self.roots(policy, spec.list("caCertificateRefs"), unresolved)?),
            "System" => None,
            other => {
                return Err(Problem(
                    "Invalid",
                    format!("wellKnownCACertificates {other} is not supported"),
                ));
            }
        };
        let hostname = spec.text("hostname").to_owned();
        let mut names = Vec::from_iter(spec.list("subjectAltNames").iter().map(|name| match name.text("type") {
            "URI" => AltName::Uri(name.text("uri").into()),
            _ => AltName::Dns(name.text("hostname").into()),
        }));
        if names.is_empty() {
            names.push(AltName::Dns(hostname.clone()));
        }
        let check: tls::Check = Arc::new(move |chain, _| {
            let leaf = tls::verify(&roots.clone().unwrap_or_else(Roots::system), chain, Purpose::SERVER)?;
            let has = |name: &AltName| {
                leaf.alt_names.contains(name) || matches!(name, AltName::Dns(host) if leaf.verify_host(host).is_ok())
            };
            names
                .iter()
                .any(has)
                .then_some(())
                .ok_or_else(|| VerifyError::Name("x509: certificate has none of the policy's names".into()))
        });
        Ok(Arc::new(BackendTls {
            id: rand::random(),
            config: tls::client_config(&Policy::default(), None, check),
            server_name: Some(hostname),
        }))
    }

    fn roots(
        &mut self,
        policy: &Object,
        references: &[Value],
        unresolved: &mut Option<Problem>,
    ) -> Result<Arc<Roots>, Problem> {
        let mut bundle = String::new();
        for reference in references {
            let name = reference.text("name");
            let roots = match (reference.text("group"), reference.text("kind")) {
                ("", "ConfigMap") => {
                    self.config_map(policy, name, |data| Roots::from_pem(data.text("ca.crt").as_bytes()))
                }
                ("", "Secret") => {
                    let found = self.secret(policy, policy.namespace(), name, |secret| {
                        Some(secret.authorities.as_ref()?.roots.clone())
                    });
                    found
                        .map(|(_, roots)| roots)
                        .ok_or_else(|| format!("Secret {name} does not exist or has no valid ca.crt"))
                }
                _ => {
                    *unresolved = Some(Problem(
                        "InvalidKind",
                        format!("{name} must be a ConfigMap or a Secret"),
                    ));
                    continue;
                }
            };
            match roots {
                Ok(roots) => bundle.extend(roots.certificates().iter().map(|certificate| certificate.to_pem())),
                Err(why) => *unresolved = Some(Problem("InvalidCACertificateRef", why)),
            }
        }
        // A parsed certificate takes about twice its text.
        let spent = self.spend(policy, 2 * bundle.len());
        self.note(policy, Step::Spent(2 * bundle.len(), spent.is_ok()));
        spent?;
        Roots::from_pem(bundle.as_bytes())
            .map(Arc::new)
            .map_err(|_| Problem("NoValidCACertificate", "no reference has a valid ca.crt".into()))
    }

    /// Writes a status for each Gateway that routes to a policy's Service. This comes after the routes.
    pub(super) fn policy_statuses(&mut self) {
        let Policies { all, winners, gateways } = std::mem::take(&mut self.policies);
        for (policy, validation) in &all {
            let has_lost = targets(policy).any(|target| !Arc::ptr_eq(&winners[&target], validation));
            let conflict = has_lost.then(|| Problem("Conflicted", "an older policy has the same target".into()));
            let ancestors = BTreeSet::from_iter(targets(policy).flat_map(|(service, _)| &gateways[&service]));
            let entries = ancestors.into_iter().take(ANCESTORS_MAX).map(|key| {
                let (namespace, name) = keelson_client::informer::split_key(key);
                let conditions = vec![
                    Condition::unless("Accepted", conflict.clone().or(validation.tls.clone().err())),
                    Condition::unless("ResolvedRefs", validation.unresolved.clone()),
                ];
                (
                    json!({"group": GATEWAY_GROUP, "kind": "Gateway", "namespace": namespace, "name": name}),
                    conditions,
                )
            });
            self.set_entries(policy, "ancestors", "ancestorRef", entries.collect());
        }
        if all.is_empty() {
            // Our last Gateway may be gone.
            for policy in &self.input.objects.backend_policies {
                self.set_entries(policy, "ancestors", "ancestorRef", Vec::new());
            }
        }
    }
}
