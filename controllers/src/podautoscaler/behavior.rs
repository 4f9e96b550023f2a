//! From a proposed number of replicas to the number that is set: stabilization windows, rate policies and bounds.
use super::api::{Policy, Rules, Spec};
use std::time::{Duration, Instant};

/// The longest period that a policy can have.
const PERIOD_MAX: Duration = Duration::from_secs(1800);

/// The reason and the message of a condition.
pub type Why = (&'static str, &'static str);

const READY: Why = ("ReadyForNewScale", "recommended size matches current size");
const UP_STABILIZED: Why = (
    "ScaleUpStabilized",
    "recent recommendations were lower than current one, applying the lowest recent recommendation",
);
const DOWN_STABILIZED: Why = (
    "ScaleDownStabilized",
    "recent recommendations were higher than current one, applying the highest recent recommendation",
);
pub const WITHIN_RANGE: Why = ("DesiredWithinRange", "the desired count is within the acceptable range");
const UP_LIMIT: Why = (
    "ScaleUpLimit",
    "the desired replica count is increasing faster than the maximum scale rate",
);
const DOWN_LIMIT: Why = (
    "ScaleDownLimit",
    "the desired replica count is decreasing faster than the maximum scale rate",
);
const TOO_MANY: Why = (
    "TooManyReplicas",
    "the desired replica count is more than the maximum replica count",
);
const TOO_FEW: Why = (
    "TooFewReplicas",
    "the desired replica count is less than the minimum replica count",
);

pub struct Decision {
    pub replicas: i32,
    /// For the condition AbleToScale.
    pub stabilization: Why,
    /// For the condition ScalingLimited.
    pub limit: Why,
}

/// The recent proposals and changes of one autoscaler.
pub struct History {
    proposals: Vec<(Instant, i32)>,
    /// Replicas added; negative if they were removed.
    changes: Vec<(Instant, i64)>,
}

impl History {
    /// The current size counts as the first proposal, so that a restart of the controller scales nothing down early.
    pub fn new(current: i32, now: Instant) -> Self {
        History {
            proposals: vec![(now, current)],
            changes: Vec::new(),
        }
    }

    pub fn record_change(&mut self, from: i32, to: i32, now: Instant) {
        self.changes.retain(|(at, _)| now.duration_since(*at) < PERIOD_MAX);
        self.changes.push((now, i64::from(to) - i64::from(from)));
    }

    /// Records a proposal and decides on it. `current` must be within the bounds of the spec.
    pub fn decide(
        &mut self,
        spec: &Spec,
        current: i32,
        proposed: i32,
        down_window: Duration,
        now: Instant,
    ) -> Decision {
        let (stable, floor, ceiling) = match &spec.behavior {
            Some(behavior) => {
                let (up, down) = (&behavior.scale_up, &behavior.scale_down);
                let window = |rules: &Rules| rules.stabilization_window_seconds.map(Duration::from_secs);
                let (lowest, highest) = self.propose(
                    proposed,
                    window(up).unwrap_or_default(),
                    window(down).unwrap_or(down_window),
                    now,
                );
                let floor = current.saturating_sub(self.allowance(down, -1, current, now));
                let ceiling = current.saturating_add(self.allowance(up, 1, current, now));
                (current.max(lowest).min(highest), floor, ceiling)
            }
            None => {
                let (_, highest) = self.propose(proposed, Duration::ZERO, down_window, now);
                (highest, 0, current.saturating_mul(2).max(4))
            }
        };
        let (replicas, limit) = match stable {
            n if n > ceiling && ceiling < spec.max_replicas => (ceiling, UP_LIMIT),
            n if n > spec.max_replicas => (spec.max_replicas, TOO_MANY),
            n if n < floor && floor > spec.min_replicas => (floor, DOWN_LIMIT),
            n if n < spec.min_replicas => (spec.min_replicas, TOO_FEW),
            n => (n, WITHIN_RANGE),
        };
        let stabilization = match stable.cmp(&proposed) {
            std::cmp::Ordering::Less => UP_STABILIZED,
            std::cmp::Ordering::Equal => READY,
            std::cmp::Ordering::Greater => DOWN_STABILIZED,
        };
        Decision {
            replicas,
            stabilization,
            limit,
        }
    }

    /// Adds a proposal. Returns the lowest one within the window `up` and the highest one within `down`.
    fn propose(&mut self, proposed: i32, up: Duration, down: Duration, now: Instant) -> (i32, i32) {
        self.proposals.retain(|(at, _)| now.duration_since(*at) < up.max(down));
        self.proposals.push((now, proposed));
        let within = |window| {
            self.proposals
                .iter()
                .filter(move |(at, _)| now.duration_since(*at) < window)
                .map(|(_, n)| *n)
        };
        (
            within(up).fold(proposed, i32::min),
            within(down).fold(proposed, i32::max),
        )
    }

    /// How many replicas the rules still allow to be added (`direction` 1) or removed (-1).
    fn allowance(&self, rules: &Rules, direction: i64, current: i32, now: Instant) -> i32 {
        let left = |policy: &Policy| {
            let in_period = self
                .changes
                .iter()
                .filter(|(at, _)| now.duration_since(*at).as_secs() < policy.period_seconds);
            let changed: i64 = in_period.map(|(_, change)| change).sum();
            let at_start = i64::from(current) - changed;
            let step = match policy.kind.as_str() {
                "Percent" => at_start.saturating_mul(policy.value.into()).saturating_add(99) / 100,
                _ => policy.value.into(),
            };
            step - direction * changed
        };
        let allowed = match rules.select_policy.as_str() {
            "Disabled" => None,
            "Min" => rules.policies.iter().map(left).min(),
            _ => rules.policies.iter().map(left).max(),
        };
        i32::try_from(allowed.unwrap_or(0).max(0)).unwrap_or(i32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    /// Each step is the second, the proposal, and the expected decision. The bounds are 2 and 30.
    #[track_caller]
    fn check(behavior: Value, mut current: i32, steps: &[(u64, i32, i32, Why, Why)]) {
        let spec: Spec =
            serde_json::from_value(json!({"minReplicas": 2, "maxReplicas": 30, "behavior": behavior})).unwrap();
        let start = Instant::now();
        let mut history = History::new(current, start);
        for &(second, proposed, replicas, stabilization, limit) in steps {
            let now = start + Duration::from_secs(second);
            let d = history.decide(&spec, current, proposed, Duration::from_secs(300), now);
            assert_eq!(
                (d.replicas, d.stabilization, d.limit),
                (replicas, stabilization, limit),
                "second {second}"
            );
            history.record_change(current, replicas, now);
            current = replicas;
        }
    }

    fn rules(select: &str, window: u64) -> Value {
        let rules = json!({"selectPolicy": select, "stabilizationWindowSeconds": window, "policies": [
            {"type": "Pods", "value": 2, "periodSeconds": 60}, {"type": "Percent", "value": 50, "periodSeconds": 60}]});
        json!({"scaleUp": rules, "scaleDown": rules})
    }

    #[test]
    fn without_behavior_it_doubles_at_most_and_waits_before_scaling_down() {
        let steps = [
            (0, 3, 10, DOWN_STABILIZED, WITHIN_RANGE),
            (15, i32::MAX, 20, READY, UP_LIMIT),
            (30, 40, 30, DOWN_STABILIZED, TOO_MANY),
            (329, 0, 30, DOWN_STABILIZED, TOO_MANY),
            (330, 0, 2, READY, TOO_FEW),
        ];
        check(Value::Null, 10, &steps);
    }

    #[test]
    fn policies_count_from_the_size_at_the_start_of_their_period() {
        let steps = [
            (0, 11, 11, READY, WITHIN_RANGE),
            (15, 99, 14, READY, UP_LIMIT),
            (30, 99, 14, READY, UP_LIMIT),
            (60, 99, 17, READY, UP_LIMIT),
            (120, 0, 8, READY, DOWN_LIMIT),
            (135, 99, 26, READY, UP_LIMIT),
        ];
        check(rules("Max", 0), 9, &steps);
        check(
            rules("Min", 0),
            9,
            &[(0, 99, 11, READY, UP_LIMIT), (60, 0, 9, READY, DOWN_LIMIT)],
        );
        check(
            rules("Disabled", 0),
            9,
            &[(0, 99, 9, READY, UP_LIMIT), (60, 0, 9, READY, DOWN_LIMIT)],
        );
    }

    #[test]
    fn a_window_follows_its_most_cautious_proposal() {
        let steps = [
            (15, 11, 10, UP_STABILIZED, WITHIN_RANGE),
            (30, 14, 11, UP_STABILIZED, WITHIN_RANGE),
            (45, 9, 11, DOWN_STABILIZED, WITHIN_RANGE),
            (60, 8, 9, DOWN_STABILIZED, WITHIN_RANGE),
        ];
        check(rules("Max", 30), 10, &steps);
    }
}
