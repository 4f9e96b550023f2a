//! How many replicas the values of one metric ask for. All values are in thousandths.
use super::AutoscalerOptions;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use keelson_client::ObjectExt;
use keelson_machinery::quantity::Quantity;
use keelson_pods::slim::SlimPod;
use keelson_pods::slim::status::{condition, is_ready, phase};
use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

const NO_PODS: &str = "no pods returned by selector while calculating replica count";

/// One pod's value of a metric.
#[derive(Clone, Copy)]
pub struct Sample {
    pub value: i64,
    /// For CPU usage, which is high while a pod starts: the beginning of the window that was measured.
    pub cpu_since: Option<Timestamp>,
}

/// Samples by the name of the pod.
pub type Samples = HashMap<String, Sample>;

/// What each pod's value should be.
#[derive(Clone, Copy)]
pub enum Goal<'a> {
    Average(i64),
    /// A percentage of what the pod, or one of its containers, requests.
    Utilization {
        percent: i64,
        resource: &'a str,
        container: Option<&'a str>,
    },
}

/// The outcome for a metric that each pod has.
pub struct PerPod {
    pub replicas: i32,
    pub average: i64,
    /// The measured level in the unit of the goal: a percentage, or the average again.
    pub level: i64,
}

/// The scale target at one time.
pub struct Calculator<'a> {
    pub pods: &'a [Arc<SlimPod>],
    /// `spec.replicas` and `status.replicas` of the scale.
    pub current: i32,
    pub observed: i32,
    /// The ratios of value to target that cause no change.
    pub tolerated: RangeInclusive<f64>,
    pub options: &'a AutoscalerOptions,
    pub now: Timestamp,
}

/// Totals over a set of pods.
#[derive(Clone, Copy, Default)]
struct Sums {
    pods: i64,
    values: i128,
    requests: i128,
}

impl Sums {
    fn add(&mut self, other: Sums) {
        self.pods += other.pods;
        self.values = self.values.saturating_add(other.values);
        self.requests += other.requests;
    }

    fn average(&self) -> i64 {
        quotient(self.values, self.pods.into())
    }
}

fn quotient(dividend: i128, divisor: i128) -> i64 {
    dividend
        .checked_div(divisor)
        .unwrap_or(0)
        .clamp(i64::MIN.into(), i64::MAX.into()) as i64
}

/// Rounds up to a number of replicas. The cast saturates.
fn replicas(exact: f64) -> i32 {
    (exact.ceil() as i32).max(0)
}

impl Goal<'_> {
    fn level(&self, sums: &Sums) -> i64 {
        match self {
            Goal::Average(_) => sums.average(),
            Goal::Utilization { .. } => quotient(sums.values.saturating_mul(100), sums.requests),
        }
    }

    fn ratio(&self, sums: &Sums) -> f64 {
        let (Goal::Average(target) | Goal::Utilization { percent: target, .. }) = self;
        self.level(sums) as f64 / *target as f64
    }

    /// The total value of these pods if they were fully loaded.
    fn full_load(&self, sums: &Sums) -> i128 {
        match *self {
            Goal::Average(target) => i128::from(target) * i128::from(sums.pods),
            Goal::Utilization { percent, .. } => sums.requests.saturating_mul(percent.max(100).into()) / 100,
        }
    }
}

impl Calculator<'_> {
    /// For a metric that each pod has. Pods without a usable value are assumed to speak against the change.
    pub fn per_pod(&self, samples: &Samples, goal: Goal) -> Result<PerPod, String> {
        let [ready, unready, missing] = self.group(samples, goal)?;
        if ready.pods == 0 {
            return Err("did not receive metrics for targeted pods (pods might be unready)".into());
        }
        if ready.requests == 0 && matches!(goal, Goal::Utilization { .. }) {
            return Err("no metrics returned matched known pods".into());
        }
        let is_up = goal.ratio(&ready) > 1.0;
        let mut all = ready;
        if is_up {
            all.add(unready);
            all.add(missing);
        } else {
            all.add(Sums {
                values: goal.full_load(&missing),
                ..missing
            });
        }
        let ratio = goal.ratio(&all);
        let wanted = replicas(ratio * all.pods as f64);
        let is_reversed = all.pods > ready.pods && ((ratio > 1.0) != is_up || (wanted > self.current) != is_up);
        Ok(PerPod {
            replicas: if is_reversed || self.tolerated.contains(&ratio) {
                self.current
            } else {
                wanted
            },
            average: ready.average(),
            level: goal.level(&ready),
        })
    }

    /// For a single value that should equal `target`.
    pub fn for_value(&self, value: i64, target: i64) -> Result<i32, String> {
        let ratio = value as f64 / target as f64;
        if self.current == 0 {
            return Ok(replicas(ratio));
        }
        if self.tolerated.contains(&ratio) {
            return Ok(self.current);
        }
        if self.pods.is_empty() {
            return Err(format!("unable to calculate ready pods: {NO_PODS}"));
        }
        let ready = self.pods.iter().filter(|pod| phase(pod) == "Running" && is_ready(pod));
        Ok(replicas(ratio * ready.count() as f64))
    }

    /// For a single value of which each replica should take `target`. Also returns the current share of a replica.
    pub fn for_shared_value(&self, value: i64, target: i64) -> (i32, i64) {
        let exact = value as f64 / target as f64;
        let share = (value as f64 / f64::from(self.observed.max(1))).ceil() as i64;
        match self.tolerated.contains(&(exact / f64::from(self.observed))) {
            true => (self.observed, share),
            false => (replicas(exact), share),
        }
    }

    /// Sums up the pods that are ready, those that are not, and those that have no sample.
    fn group(&self, samples: &Samples, goal: Goal) -> Result<[Sums; 3], String> {
        if self.pods.is_empty() {
            return Err(NO_PODS.into());
        }
        let [mut ready, mut unready, mut missing] = [Sums::default(); 3];
        for pod in self.pods.iter().filter(|p| !p.is_deleting() && phase(p) != "Failed") {
            let requests = match goal {
                Goal::Utilization {
                    resource, container, ..
                } => request(pod, resource, container)?.milli_value().into(),
                Goal::Average(_) => 0,
            };
            let idle = Sums {
                pods: 1,
                values: 0,
                requests,
            };
            match pod.metadata.name.as_ref().and_then(|name| samples.get(name)) {
                _ if phase(pod) == "Pending" => unready.add(idle),
                None => missing.add(idle),
                Some(sample) if sample.cpu_since.is_some_and(|since| self.was_starting(pod, since)) => {
                    unready.add(idle)
                }
                Some(sample) => ready.add(Sums {
                    values: sample.value.into(),
                    ..idle
                }),
            }
        }
        Ok([ready, unready, missing])
    }

    /// Whether a measurement that began at `since` may include the pod's start-up.
    fn was_starting(&self, pod: &SlimPod, since: Timestamp) -> bool {
        let started = pod.status.as_ref().and_then(|s| s.start_time.as_ref());
        let (Some(started), Some(ready)) = (started, condition(pod, "Ready")) else {
            return true;
        };
        let changed = ready.last_transition_time.as_ref().unwrap_or(started).0;
        let age_at = |time: Timestamp| time.duration_since(started.0).max(SignedDuration::ZERO).unsigned_abs();
        if age_at(self.now) < self.options.cpu_initialization_period {
            ready.status == "False" || since < changed
        } else {
            ready.status == "False" && age_at(changed) < self.options.initial_readiness_delay
        }
    }
}

/// What a pod requests while it runs, or what one of its containers does.
fn request(pod: &SlimPod, resource: &str, container: Option<&str>) -> Result<Quantity, String> {
    let name = pod.name();
    let pod_level = pod.spec.as_ref().and_then(|s| s.resources.as_ref()?.requests.as_ref());
    if container.is_none() && pod_level.is_some_and(|requests| !requests.is_empty()) {
        let amount = keelson_pods::requests(pod, Default::default()).remove(resource);
        return Ok(amount
            .ok_or_else(|| format!("missing pod-level request for {resource} in Pod {name}"))?
            .0);
    }
    let mut measured = pod
        .running_containers()
        .filter(|c| container.is_none_or(|wanted| c.name == wanted))
        .peekable();
    if let (Some(container), None) = (container, measured.peek()) {
        return Err(format!("container {container} not found in Pod {name}"));
    }
    let requests = measured.map(
        |c| match c.resources.as_ref().and_then(|r| r.requests.as_ref()?.get(resource)) {
            Some(amount) => Quantity::parse(&amount.0),
            None => Err(format!(
                "missing request for {resource} in container {} of Pod {name}",
                c.name
            )),
        },
    );
    requests.sum()
}
