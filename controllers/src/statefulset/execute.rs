//! Makes the writes of a plan, and records them as events of the set.
use super::identity::{Ordinal, new_pod, ordinals, pod_name};
use super::plan::{Plan, Source, Step, Task};
use super::revisions::Revisions;
use super::{claims, spec};
use crate::common::Error;
use crate::common::history::template_of;
use crate::common::limits::{self, LIMIT_EXCEEDED};
use crate::common::owned::Owned;
use crate::common::pod_control::{delete_pod, namespace_terminating, slow_start};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::api::core::v1::Pod;
use keelson_client::{ObjectExt, Patch, PatchParams};
use keelson_pods::slim::SlimPod;

type Answer = Result<(), keelson_client::Error>;

/// Writes on behalf of one set.
pub struct Executor<'a> {
    pub frame: &'a Owned<StatefulSet>,
    pub set: &'a StatefulSet,
    pub revisions: &'a Revisions,
}

impl Executor<'_> {
    /// Runs the stages of `plan` until one fails.
    pub async fn execute(&self, plan: &Plan) -> Result<(), Error> {
        for (reason, message) in &plan.warnings {
            self.event("Warning", reason, message.clone());
        }
        for stage in &plan.stages {
            if let (_, Some(failure)) = slow_start(stage.len(), |i| self.run(&stage[i])).await {
                return Err(failure);
            }
        }
        Ok(())
    }

    async fn run(&self, (ordinal, steps): &Task) -> Result<(), Error> {
        let (pods, name) = (self.frame.api::<SlimPod>(self.set), pod_name(self.set, *ordinal));
        self.check_size(*ordinal, steps)?;
        for step in steps {
            match step {
                Step::CreateClaim(position) => {
                    let template = claims::templates(self.set).nth(*position);
                    if let Some(template) = template {
                        self.create_claim(&name, &claims::new_claim(self.set, template, *ordinal))
                            .await?;
                    }
                }
                Step::UpdateClaim(claim) => {
                    let claim_name = claim.name();
                    let answer = self.frame.api(self.set).replace(claim_name, &**claim).await;
                    self.record("Update", &name, answer.map(drop))?;
                }
                Step::CreatePod(source) => {
                    let pod = self.pod(*ordinal, *source)?;
                    self.record("Create", &name, pods.create_for_metadata(&pod).await.map(drop))?;
                }
                Step::PatchPod(patch) => {
                    let answer = pods
                        .patch(&name, &PatchParams::default(), &Patch::Merge(patch.clone()))
                        .await;
                    self.record("Update", &name, answer.map(drop))?;
                }
                Step::DeletePod(pod) => match delete_pod(&pods, pod).await {
                    Ok(false) => {}
                    answer => self.record("Delete", &name, answer.map(drop))?,
                },
            }
        }
        Ok(())
    }

    /// Refuses a new pod, before its claims are made, if the ordinals up to its own are too large together.
    fn check_size(&self, ordinal: Ordinal, steps: &[Step]) -> Result<(), Error> {
        let Some(Step::CreatePod(source)) = steps.last() else {
            return Ok(());
        };
        let bytes = limits::json_bytes(&self.pod(ordinal, *source)?) + claims::bytes_per_pod(self.set);
        let count = usize::try_from(ordinal - ordinals(self.set).start + 1).unwrap_or(usize::MAX);
        limits::check_copies(count, bytes).map_err(|why| {
            self.event("Warning", LIMIT_EXCEEDED, why.to_string());
            Error::Other(why.to_string())
        })
    }

    fn pod(&self, ordinal: Ordinal, source: Source) -> Result<Pod, Error> {
        let (current, update) = (&self.revisions.current, self.revisions.update.name());
        Ok(match source {
            Source::Current if current.name() != update => {
                new_pod(self.set, ordinal, current.name(), &template_of(current)?)
            }
            _ => new_pod(self.set, ordinal, update, &spec(self.set).template),
        })
    }

    async fn create_claim(&self, pod: &str, claim: &PersistentVolumeClaim) -> Result<(), Error> {
        let (name, set) = (claim.name(), self.set.name());
        if let Err(e) = self.frame.api(self.set).create(claim).await {
            return Err(self.failed("Create", &format!("Claim {name} for Pod {pod}"), e));
        }
        self.event(
            "Normal",
            "SuccessfulCreate",
            format!("Create Claim {name} Pod {pod} in StatefulSet {set} success"),
        );
        Ok(())
    }

    fn record(&self, verb: &str, pod: &str, answer: Answer) -> Result<(), Error> {
        answer.map_err(|e| self.failed(verb, &format!("Pod {pod}"), e))?;
        let message = format!("{verb} Pod {pod} in StatefulSet {} successful", self.set.name());
        self.event("Normal", &format!("Successful{verb}"), message);
        Ok(())
    }

    fn failed(&self, verb: &str, what: &str, error: keelson_client::Error) -> Error {
        // Names are fixed, so the server refuses what a cache that is behind would create twice.
        if error.is_already_exists() || error.is_conflict() {
            return Error::Behind;
        }
        if !namespace_terminating(&error) {
            let message = format!("{verb} {what} in StatefulSet {} failed error: {error}", self.set.name());
            self.event("Warning", &format!("Failed{verb}"), message);
        }
        error.into()
    }

    fn event(&self, kind: &str, reason: &str, message: String) {
        self.frame.ctx.event(self.set, kind, reason, message);
    }
}
