//! The five kinds of metric source: each fetches its values, proposes a number of replicas, and reports its status.
use super::api::{Identifier, Metric, Source, SourceKind};
use super::calculator::{Calculator, Goal};
use super::metrics::{Metrics, milli};
use crate::common::selector::printed;
use keelson_machinery::quantity::{Format, Quantity};
use serde_json::{Value, json};

const NO_VALUE_TARGET: &str = "neither a value target nor an average value target was set";

/// What one metric asks for.
pub struct Proposal {
    pub replicas: i32,
    /// Names the metric in events and conditions.
    pub description: String,
    /// The metric's entry in `status.currentMetrics`.
    pub status: Value,
}

pub struct Sources<'a> {
    pub metrics: Metrics<'a>,
    pub calculator: Calculator<'a>,
}

impl Metric {
    /// The reason of the event and the condition when the metric fails.
    pub fn failure_reason(&self) -> String {
        format!("FailedGet{:?}Metric", self.kind)
    }

    /// Names the metric in the summary of failures.
    pub fn label(&self) -> String {
        match (self.kind, &self.source.container) {
            (_, Some(container)) => format!("{container} container"),
            (SourceKind::Pods, _) => "pods".into(),
            (SourceKind::Object, _) => "object".into(),
            (SourceKind::External, _) => format!("{} external", self.source.metric.name),
            _ => format!("{} resource", self.source.name),
        }
    }
}

fn decimal(milli: i64) -> String {
    Quantity::from_milli(milli).to_text(Format::DecimalSi)
}

fn printed_selector(metric: &Identifier) -> String {
    metric.selector.as_ref().map_or_else(|| "nil".into(), printed)
}

fn external_description(metric: &Identifier) -> String {
    format!("external metric {}({})", metric.name, printed_selector(metric))
}

impl Sources<'_> {
    pub async fn propose(&self, metric: &Metric) -> Result<Proposal, String> {
        let source = &metric.source;
        let (field, mut proposal) = match metric.kind {
            SourceKind::Resource => ("resource", self.resource(source).await?),
            SourceKind::ContainerResource => ("containerResource", self.resource(source).await?),
            SourceKind::Pods => ("pods", self.pods(source).await?),
            SourceKind::Object => ("object", self.object(source).await?),
            SourceKind::External => ("external", self.external(source).await?),
        };
        proposal.status = json!({"type": format!("{:?}", metric.kind), field: proposal.status});
        Ok(proposal)
    }

    async fn resource(&self, source: &Source) -> Result<Proposal, String> {
        let (resource, container) = (source.name.as_str(), source.container.as_deref());
        let (goal, measure) = match (milli(&source.target.average_value), source.target.average_utilization) {
            (Some(target), _) => (Goal::Average(target), "usage"),
            (None, Some(percent)) => (
                Goal::Utilization {
                    percent,
                    resource,
                    container,
                },
                "utilization",
            ),
            (None, None) => {
                let why = "neither an average utilization target nor an average value (usage) target was set";
                return Err(format!("invalid resource metric source: {why}"));
            }
        };
        let samples = self.metrics.resource(resource, container).await;
        let found = samples
            .map_err(|e| format!("unable to get metrics for resource {resource}: {e}"))
            .and_then(|samples| self.calculator.per_pod(&samples, goal))
            .map_err(|e| format!("failed to get {resource} {measure}: {e}"))?;
        let format = if resource == "memory" {
            Format::BinarySi
        } else {
            Format::DecimalSi
        };
        let average = Quantity::from_milli(found.average).to_text(format);
        let mut status = json!({"name": resource, "current": {"averageValue": average}});
        if let Some(container) = container {
            status["container"] = container.into();
        }
        let description = match goal {
            Goal::Average(_) => format!("{resource} resource"),
            Goal::Utilization { .. } => {
                status["current"]["averageUtilization"] = i32::try_from(found.level).unwrap_or(i32::MAX).into();
                let of = if container.is_some() { " container" } else { "" };
                format!("{resource}{of} resource utilization (percentage of request)")
            }
        };
        Ok(Proposal {
            replicas: found.replicas,
            description,
            status,
        })
    }

    async fn pods(&self, Source { metric, target, .. }: &Source) -> Result<Proposal, String> {
        let target =
            milli(&target.average_value).ok_or("invalid pods metric source: no average value target was set")?;
        let samples = self
            .metrics
            .pods(metric)
            .await
            .map_err(|e| format!("unable to get metric {}: {e}", metric.name))?;
        let found = self.calculator.per_pod(&samples, Goal::Average(target))?;
        Ok(Proposal {
            replicas: found.replicas,
            description: format!("pods metric {}", metric.name),
            status: json!({"metric": metric, "current": {"averageValue": decimal(found.average)}}),
        })
    }

    async fn object(&self, source: &Source) -> Result<Proposal, String> {
        let (metric, object, target) = (&source.metric, &source.described_object, &source.target);
        let value = self.metrics.object(object, metric).await.map_err(|e| {
            format!(
                "unable to get metric {}: {} on {} {}/{e}",
                metric.name, object.kind, self.metrics.namespace, object.name
            )
        })?;
        let mut proposal = match (target.kind.as_str(), milli(&target.value), milli(&target.average_value)) {
            ("Value", Some(target), _) => Proposal {
                description: format!("{} metric {}", object.kind, metric.name),
                ..self.for_value(metric, value, target)?
            },
            ("AverageValue", _, Some(target)) => self.for_shared_value(metric, value, target),
            _ => return Err(format!("invalid object metric source: {NO_VALUE_TARGET}")),
        };
        proposal.status["describedObject"] = json!(object);
        Ok(proposal)
    }

    async fn external(&self, Source { metric, target, .. }: &Source) -> Result<Proposal, String> {
        let value = self.metrics.external(metric).await.map_err(|e| {
            format!(
                "unable to get external metric {}/{}/{}: {e}",
                self.metrics.namespace,
                metric.name,
                printed_selector(metric)
            )
        })?;
        match (milli(&target.average_value), milli(&target.value)) {
            (Some(target), _) => Ok(self.for_shared_value(metric, value, target)),
            (None, Some(target)) => self.for_value(metric, value, target),
            (None, None) => Err(format!("invalid external metric source: {NO_VALUE_TARGET}")),
        }
    }

    fn for_value(&self, metric: &Identifier, value: i64, target: i64) -> Result<Proposal, String> {
        Ok(Proposal {
            replicas: self.calculator.for_value(value, target)?,
            description: external_description(metric),
            status: json!({"metric": metric, "current": {"value": decimal(value)}}),
        })
    }

    fn for_shared_value(&self, metric: &Identifier, value: i64, target: i64) -> Proposal {
        let (replicas, share) = self.calculator.for_shared_value(value, target);
        Proposal {
            replicas,
            description: external_description(metric),
            status: json!({"metric": metric, "current": {"averageValue": decimal(share)}}),
        }
    }
}
