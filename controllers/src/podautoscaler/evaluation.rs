//! One evaluation of one autoscaler. Whatever goes wrong ends up in its conditions and events.
use super::Controller;
use super::api::{ABLE_TO_SCALE, Rules, SCALING_ACTIVE, SCALING_LIMITED, Spec, Status};
use super::behavior::{History, WITHIN_RANGE};
use super::calculator::Calculator;
use super::metrics::Metrics;
use super::sources::{Proposal, Sources};
use crate::common::limits::{self, LIMIT_EXCEEDED, METRICS_MAX};
use crate::common::scale::Scale;
use crate::common::time::now;
use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::jiff::Timestamp;
use keelson_machinery::labels::Selector;
use keelson_machinery::quantity::Quantity;
use keelson_pods::slim::SlimPod;
use keelson_upstream::Gate;
use serde_json::json;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Instant;
/// The condition that tells the autoscaler's own zero from that of a user who has paused the workload.
const SCALED_TO_ZERO: &str = "ScaledToZero";

pub(super) struct Evaluation<'a> {
    pub controller: &'a Controller,
    pub about: ObjectReference,
    pub key: &'a str,
    pub namespace: &'a str,
    pub spec: &'a Spec,
    pub status: Status,
}

impl Evaluation<'_> {
    pub async fn run(&mut self, history: &mut Option<History>) {
        let Some(scale) = self.read_scale().await else { return };
        let current = scale.replicas();
        let history = history.get_or_insert_with(|| History::new(current, Instant::now()));
        self.status.current_replicas = current;
        self.status.current_metrics = None;
        match self.desired(&scale, history).await {
            Ok((desired, _)) if desired == current => self.status.desired_replicas = current,
            Ok((desired, reason)) => self.rescale(scale, desired, &reason, history).await,
            Err(error) => self.warn("FailedComputeMetricsReplicas", error),
        }
    }

    fn scales_to_zero(&self) -> bool {
        self.controller.ctx.options.features.has(Gate::HPAScaleToZero)
    }

    pub fn warn(&self, reason: &str, message: String) {
        self.controller
            .ctx
            .events
            .event(&self.about, "Warning", reason, message);
    }

    async fn read_scale(&mut self) -> Option<Scale> {
        let target = &self.spec.scale_target_ref;
        match self
            .controller
            .scales
            .get(&target.api_version, &target.kind, self.namespace, &target.name)
            .await
        {
            Ok(scale) => {
                let message = "the HPA controller was able to get the target's current scale";
                self.status.set(ABLE_TO_SCALE, true, "SucceededGetScale", message);
                Some(scale)
            }
            Err(error) => {
                // An autoscaler whose target is gone must not block the one of the target's successor.
                self.controller.selectors.lock().remove(self.key);
                self.warn("FailedGetScale", error.to_string());
                let message = format!("the HPA controller was unable to get the target's current scale: {error}");
                self.status.set(ABLE_TO_SCALE, false, "FailedGetScale", message);
                None
            }
        }
    }

    /// The number of replicas to set, and the reason for a change.
    async fn desired(&mut self, scale: &Scale, history: &mut History) -> Result<(i32, String), String> {
        let (current, spec) = (scale.replicas(), self.spec);
        let may_leave_zero = if self.scales_to_zero() {
            self.status.holds(SCALED_TO_ZERO)
        } else {
            spec.min_replicas == 0
        };
        if current == 0 && !may_leave_zero {
            let message = "scaling is disabled since the replica count of the target is zero";
            self.status.set(SCALING_ACTIVE, false, "ScalingDisabled", message);
            return Ok((0, String::new()));
        }
        if current > spec.max_replicas {
            return Ok((
                spec.max_replicas,
                "Current number of replicas above Spec.MaxReplicas".into(),
            ));
        }
        if current < spec.min_replicas {
            return Ok((
                spec.min_replicas,
                "Current number of replicas below Spec.MinReplicas".into(),
            ));
        }
        let Proposal {
            replicas, description, ..
        } = self.highest_proposal(scale).await?;
        let message = format!("the HPA was able to successfully calculate a replica count from {description}");
        self.status.set(SCALING_ACTIVE, true, "ValidMetricFound", message);
        let window = self.controller.ctx.options.autoscaler.downscale_stabilization;
        let decision = history.decide(spec, current, replicas, window, Instant::now());
        let (stabilization, limit) = (decision.stabilization, decision.limit);
        self.status.set(ABLE_TO_SCALE, true, stabilization.0, stabilization.1);
        self.status
            .set(SCALING_LIMITED, limit != WITHIN_RANGE, limit.0, limit.1);
        Ok(match decision.replicas > current {
            true => (decision.replicas, format!("{description} above target")),
            false => (decision.replicas, "All metrics below target".into()),
        })
    }

    /// While a metric fails, the others may scale up but not down.
    async fn highest_proposal(&mut self, scale: &Scale) -> Result<Proposal, String> {
        let pods = self.pods(scale.selector())?;
        let ctx = &self.controller.ctx;
        let sources = Sources {
            metrics: Metrics {
                client: &ctx.client,
                namespace: self.namespace,
                selector: scale.selector(),
            },
            calculator: Calculator {
                pods: &pods,
                current: scale.replicas(),
                observed: scale.observed_replicas(),
                tolerated: self.tolerated(),
                options: &ctx.options.autoscaler,
                now: Timestamp::now(),
            },
        };
        if let Err(why) = limits::check_count(self.spec.metrics.len(), METRICS_MAX, "the autoscaler's metrics") {
            self.status.set(SCALING_ACTIVE, false, LIMIT_EXCEEDED, why.to_string());
            return Err(why.to_string());
        }
        let (mut proposals, mut failures, mut statuses) = (Vec::new(), Vec::new(), Vec::new());
        for metric in &self.spec.metrics {
            match sources.propose(metric).await {
                Ok(mut proposal) => {
                    statuses.push(proposal.status.take());
                    proposals.push(proposal);
                }
                Err(error) => {
                    // Clients pair the statuses with the spec by position.
                    statuses.push(json!({"type": ""}));
                    self.warn(&metric.failure_reason(), error.clone());
                    failures.push((metric, error));
                }
            }
        }
        self.status.current_metrics = Some(statuses);
        let highest = proposals.into_iter().rev().max_by_key(|proposal| proposal.replicas);
        if let Some(highest) = highest.filter(|p| failures.is_empty() || p.replicas >= scale.replicas()) {
            return Ok(highest);
        }
        let (metric, error) = failures.first().ok_or("the autoscaler has no metrics")?;
        let message = format!("the HPA was unable to compute the replica count: {error}");
        self.status
            .set(SCALING_ACTIVE, false, &metric.failure_reason(), message);
        Err(format!(
            "invalid metrics ({} invalid out of {}), first error is: failed to get {} metric value: {error}",
            failures.len(),
            self.spec.metrics.len(),
            metric.label()
        ))
    }

    fn tolerated(&self) -> RangeInclusive<f64> {
        let tolerance = |rules: Option<&Rules>| {
            let own = rules.and_then(|rules| Quantity::parse(rules.tolerance.as_ref()?).ok());
            own.map_or(self.controller.ctx.options.autoscaler.tolerance, Quantity::as_f64)
        };
        let behavior = self.spec.behavior.as_ref();
        1.0 - tolerance(behavior.map(|b| &b.scale_down))..=1.0 + tolerance(behavior.map(|b| &b.scale_up))
    }

    /// The target's pods, unless another autoscaler selects one of them too.
    fn pods(&mut self, text: &str) -> Result<Vec<Arc<SlimPod>>, String> {
        if text.is_empty() {
            let error = "selector is required".to_owned();
            self.warn("SelectorRequired", error.clone());
            self.status.set(
                SCALING_ACTIVE,
                false,
                "InvalidSelector",
                "the HPA target's scale is missing a selector",
            );
            return Err(error);
        }
        let selector = Selector::parse(text).map_err(|e| {
            let error = format!("couldn't convert selector into a corresponding internal selector object: {e}");
            self.deactivate("InvalidSelector", error)
        })?;
        let pods = crate::common::by_label::selected(&self.controller.pods, self.namespace, &selector);
        self.controller.selectors.lock().insert(self.key.to_owned(), selector);
        let autoscalers = self.controller.selecting(self.namespace, &pods);
        if autoscalers.len() > 1 {
            let error = format!(
                "pods by selector {text} are controlled by multiple HPAs: [{}]",
                autoscalers.join(" ")
            );
            return Err(self.deactivate("AmbiguousSelector", error));
        }
        Ok(pods)
    }

    fn deactivate(&mut self, reason: &str, error: String) -> String {
        self.warn(reason, error.clone());
        self.status.set(SCALING_ACTIVE, false, reason, &error);
        error
    }

    async fn rescale(&mut self, scale: Scale, desired: i32, reason: &str, history: &mut History) {
        let (current, event) = (scale.replicas(), format!("New size: {desired}; reason: {reason}"));
        if let Err(error) = self.controller.scales.set(scale, desired).await {
            self.warn("FailedRescale", format!("{event}; error: {error}"));
            let message = format!("the HPA controller was unable to update the target scale: {error}");
            self.status.set(ABLE_TO_SCALE, false, "FailedUpdateScale", message);
            return;
        }
        history.record_change(current, desired, Instant::now());
        self.controller
            .ctx
            .events
            .event(&self.about, "Normal", "SuccessfulRescale", event);
        let message = format!("the HPA controller was able to update the target scale to {desired}");
        self.status.set(ABLE_TO_SCALE, true, "SucceededRescale", message);
        if !self.scales_to_zero() {
            self.status.remove(SCALED_TO_ZERO);
        } else if desired == 0 {
            let message = "the HPA controller scaled the workload to zero";
            self.status.set(SCALED_TO_ZERO, true, "ScaledToZero", message);
        } else {
            let message = "the HPA controller did not scale the workload to zero";
            self.status.set(SCALED_TO_ZERO, false, "NotScaledToZero", message);
        }
        self.status.desired_replicas = desired;
        self.status.last_scale_time = Some(now());
    }
}
