//! The binding cycle of one pod: Permit, PreBind, Bind, PostBind.
use super::{Outcome, Shared};
use crate::framework::{Code, CycleState, Point, Profile, Rejection, Verdict};
use crate::queue::Attempt;
use crate::report::{Change, Event, StatusWriter};
use crate::request;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::sync::CancellationToken;

const PERMIT_TIMEOUT: Duration = Duration::from_secs(15 * 60);

pub struct Binding {
    pub shared: Arc<Shared>,
    pub profile: Arc<Profile>,
    pub state: CycleState,
    pub attempt: Attempt,
    pub node: Arc<str>,
    pub status: Option<Arc<StatusWriter>>,
    /// A place among the bindings on the wire. A binding that waits, for volumes say, takes one only afterwards.
    pub permit: Option<OwnedSemaphorePermit>,
    /// Set for a binding that waits, and cancelled when its pod or node is gone.
    pub gone: Option<CancellationToken>,
}

fn error(message: impl Into<String>) -> Rejection {
    Rejection::new(Code::Error, "", message.into())
}

impl Binding {
    /// `reserved` is the verdict of Reserve.
    pub async fn run(mut self, reserved: Verdict) -> Outcome {
        let result = self.bind(reserved).await;
        let pod = &self.attempt.pod;
        if let Err(rejection) = result {
            self.profile.unreserve(&mut self.state, pod, &self.node).await;
            return Outcome::NotBound(self.attempt, rejection);
        }
        for (plugin, _) in self.profile.at(Point::PostBind) {
            plugin.post_bind(&self.state, pod, &self.node);
        }
        self.shared.metrics.scheduled(&self.attempt);
        self.shared.events.record(Event::scheduled(pod, &self.node)).await;
        Outcome::Done
    }

    async fn bind(&mut self, reserved: Verdict) -> Verdict {
        reserved?;
        if let Some(status) = self.status.take() {
            status.settle().await;
        }
        if let Some(gone) = self.gone.take() {
            Box::pin(self.announce()).await;
            gone.run_until_cancelled(self.prepare())
                .await
                .ok_or_else(|| error("the pod or its node does not exist any more"))??;
            self.permit = self.shared.bindings.clone().acquire_owned().await.ok();
        } else {
            self.prepare().await?;
        }
        // The client checks this too, but an extender binds with a client of its own.
        if !self.shared.leadership.holds() {
            return Err(error("leadership is lost"));
        }
        let pod = &self.attempt.pod;
        for extender in self.profile.extenders_for(pod) {
            if extender.bind(pod, &self.node).await.map_err(error)? {
                return Ok(());
            }
        }
        for (plugin, _) in self.profile.at(Point::Bind) {
            if plugin
                .bind(&self.state, pod, &self.node)
                .await
                .map_err(|r| r.at(Point::Bind))?
            {
                return Ok(());
            }
        }
        Err(error("no plugin bound the pod"))
    }

    /// Nominates the node, so that an autoscaler does not remove it during the wait.
    async fn announce(&self) {
        let pod = &self.attempt.pod;
        let patch = Change {
            nomination: Some(Some(self.node.clone())),
            ..Change::default()
        }
        .patch(pod);
        if let Err(error) = request::send(
            &self.shared.client,
            http::Method::PATCH,
            &(pod.path() + "/status"),
            &patch,
        )
        .await
        {
            tracing::warn!(pod = pod.key(), %error, "nominate a node before binding");
        }
    }

    async fn prepare(&mut self) -> Verdict {
        let pod = &self.attempt.pod;
        for (plugin, _) in self.profile.at(Point::Permit) {
            let verdict = tokio::time::timeout(PERMIT_TIMEOUT, plugin.permit(&self.state, pod, &self.node)).await;
            let late = |_| Rejection::unschedulable(plugin.name(), "rejected due to timeout");
            verdict.map_err(late)?.map_err(|r| r.at(Point::Permit))?;
        }
        for (plugin, _) in self.profile.at(Point::PreBind) {
            plugin
                .pre_bind(&mut self.state, pod, &self.node)
                .await
                .map_err(|r| r.at(Point::PreBind))?;
        }
        Ok(())
    }
}
