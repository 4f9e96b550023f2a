//! A group version that another server serves, as an APIService says it.

use super::documents::Documents;
use crate::catalogue::Priority;
use arc_swap::ArcSwap;
use base64::Engine;
use keelson_kinds::crd::is_true;
use keelson_machinery::tree::text;
use keelson_net::tls::{self, Check, ClientConfig, IdentitySource};
use keelson_pki::Roots;
use keelson_webhooks::{Place, Reference};
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// What an APIService says does not change in it; what the server is like at the moment does.
pub struct Remote {
    /// Of the APIService.
    pub name: String,
    pub uid: String,
    pub group: String,
    pub version: String,
    pub priority: Priority,
    pub service: Reference,
    spec: Value,
    /// Whether its condition `Available` is True.
    available: AtomicBool,
    /// Where the Service can be called, or why it cannot.
    pub(super) places: ArcSwap<Result<Vec<Place>, String>>,
    pub(super) documents: ArcSwap<Documents>,
    /// How its certificate is verified.
    check: Result<Check, String>,
}

impl Remote {
    /// `None` for an APIService without a Service: what it names is served here.
    pub fn read(object: &Value) -> Option<Remote> {
        let spec = &object["spec"];
        if !spec["service"].is_object() {
            return None;
        }
        let own = |key: &str| text(&spec[key]).to_owned();
        let number = |key: &str| spec[key].as_i64().unwrap_or_default();
        Some(Remote {
            name: text(&object["metadata"]["name"]).to_owned(),
            uid: text(&object["metadata"]["uid"]).to_owned(),
            group: own("group"),
            version: own("version"),
            priority: Priority {
                group: number("groupPriorityMinimum"),
                version: number("versionPriority"),
            },
            service: Reference::read(&spec["service"]),
            spec: spec.clone(),
            available: AtomicBool::new(is_true(object, "Available")),
            places: ArcSwap::from_pointee(Ok(Vec::new())),
            documents: ArcSwap::default(),
            check: check(spec),
        })
    }

    /// Whether the APIService still says the same.
    pub(super) fn is_of(&self, object: &Value) -> bool {
        self.uid == text(&object["metadata"]["uid"]) && self.spec == object["spec"]
    }

    pub(super) fn set_available(&self, object: &Value) {
        self.available.store(is_true(object, "Available"), Ordering::Relaxed);
    }

    pub fn is_available(&self) -> bool {
        self.available.load(Ordering::Relaxed)
    }

    /// What the server says of itself, as it was last heard.
    pub fn documents(&self) -> Arc<Documents> {
        self.documents.load_full()
    }

    /// `/apis/GROUP/VERSION`
    pub fn path(&self) -> String {
        match self.group.as_str() {
            "" => format!("/api/{}", self.version),
            group => format!("/apis/{group}/{}", self.version),
        }
    }

    /// Every connection to the server is made by this. `verifies` is whether the server's certificate is looked at.
    pub(super) fn config(
        &self,
        identity: &Option<IdentitySource>,
        verifies: bool,
    ) -> Result<Arc<ClientConfig>, String> {
        let check = if verifies {
            self.check.clone()?
        } else {
            tls::trust_anyone()
        };
        Ok(tls::client_config(&Default::default(), identity.clone(), check))
    }
}

fn check(spec: &Value) -> Result<Check, String> {
    match text(&spec["caBundle"]) {
        _ if spec["insecureSkipTLSVerify"] == true => Ok(tls::trust_anyone()),
        "" => Ok(tls::trust_system()),
        bundle => {
            let pem = base64::engine::general_purpose::STANDARD
                .decode(bundle)
                .unwrap_or_default();
            Ok(tls::trust(
                Roots::from_pem(&pem).map_err(|e| format!("spec.caBundle: {e}"))?.into(),
            ))
        }
    }
}
