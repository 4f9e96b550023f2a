//! The datastore, the components that hold Leases, and the servers that the API server calls.

use super::{Layer, PATIENCE_SECONDS, Subject, Survey, quote};
use crate::Result;
use crate::StoreTrouble;
use crate::view::{Lookup, built_in, condition};
use keelson_machinery::tree::{items, text};
use serde_json::Value;

impl Survey<'_> {
    pub(super) async fn control_plane(&mut self) -> Result<()> {
        self.datastore().await;
        for plural in ["mutatingwebhookconfigurations", "validatingwebhookconfigurations"] {
            for configuration in self.suspects(plural).await? {
                self.webhooks(&configuration).await?;
            }
        }
        for service in self.suspects("apiservices").await? {
            let (subject, available) = (Subject::from_object(&service), condition(&service, "Available"));
            if available["status"] == "False" {
                let what = format!(
                    "is unavailable, which breaks discovery and the deletion of namespaces: {}",
                    quote(&available["message"])
                );
                let next = format!("Start its server, or remove it: {}", subject.kubectl("delete"));
                self.add(
                    subject
                        .critical("APIServiceUnavailable", what, next)
                        .at(Layer::ControlPlane),
                );
            }
        }
        for namespace in self
            .suspects_by("namespaces", &|namespace| namespace.meta.deletion_timestamp)
            .await?
        {
            let blocker = items(&namespace["status"]["conditions"])
                .iter()
                .rfind(|condition| condition["status"] == "True");
            if let Some(blocker) =
                blocker.filter(|_| self.age(&namespace["metadata"]["deletionTimestamp"]) > PATIENCE_SECONDS)
            {
                let subject = Subject::from_object(&namespace);
                let next = format!(
                    "See what is left, and start the controller of its finalizers: {}",
                    subject.kubectl("describe")
                );
                self.add(subject.warning(
                    "NamespaceStuck",
                    format!("cannot be deleted: {}", quote(&blocker["message"])),
                    next,
                ));
            }
        }
        Ok(())
    }

    async fn datastore(&mut self) {
        if !self.view.may_list("", "componentstatuses", "").await {
            return;
        }
        let (subject, room) = (
            Subject::new("Datastore", "", "etcd-0"),
            "Delete objects, or raise the quota: `keelson up --quota-backend-bytes SIZE`",
        );
        let problem = match self.view.unchecked().store_trouble() {
            Some(StoreTrouble::Damaged(why)) => subject.critical(
                "DatastoreDamaged",
                format!("cannot be read: {why}"),
                "Run `keelson status` on the masters",
            ),
            Some(StoreTrouble::Stalled) => subject.critical(
                "DatastoreStalled",
                "is waiting for a disk that does not complete its writes",
                "Run `keelson status` on the control-plane nodes",
            ),
            Some(StoreTrouble::Full) => {
                subject.critical("DatastoreFull", "has reached its quota, and takes no new data", room)
            }
            Some(StoreTrouble::Filling(percent)) => {
                subject.warning("DatastoreFillingUp", format!("uses {percent}% of its quota"), room)
            }
            None => return,
        };
        self.add(problem.at(Layer::ControlPlane));
    }

    async fn webhooks(&mut self, configuration: &Value) -> Result<()> {
        let subject = Subject::from_object(configuration);
        for webhook in items(&configuration["webhooks"]) {
            let [namespace, name] = ["namespace", "name"].map(|field| text(&webhook["clientConfig"]["service"][field]));
            let state = match self.view.get("services", namespace, name).await? {
                Lookup::Missing => "does not exist",
                Lookup::Found(service)
                    if service["spec"]["type"] != "ExternalName" && self.lacks_endpoints(namespace, name).await? =>
                {
                    "has no ready pod"
                }
                _ => continue,
            };
            let (fails, service) = (
                webhook["failurePolicy"] != "Ignore",
                Subject::new("Service", namespace, name),
            );
            let effect = if fails {
                "refuses the writes that it matches"
            } else {
                "is skipped"
            };
            let next = format!("Start the webhook's pods, or remove it: {}", subject.kubectl("delete"));
            let problem = subject
                .warning(
                    "WebhookUnavailable",
                    format!("{effect}, because {service} {state}"),
                    next,
                )
                .critical_if(fails)
                .at(Layer::ControlPlane)
                .caused_by(&service);
            self.dead_webhooks
                .insert(format!("webhook {}", webhook["name"]), problem.clone());
            self.explained.insert(service);
            self.add(problem);
        }
        Ok(())
    }

    async fn lacks_endpoints(&self, namespace: &str, service: &str) -> Result<bool> {
        let slices = self.view.list_in(built_in("endpointslices")?, namespace).await?;
        let has_some = slices
            .iter()
            .any(|slice| slice.digest.is_well && slice.label(super::network::SERVICE_NAME) == Some(service));
        Ok(!has_some
            && self
                .view
                .may_list("discovery.k8s.io", "endpointslices", namespace)
                .await)
    }
}
