//! Decides the usage that goes into a quota's status.
//!
//! Admission charges an object before it is stored, so a recount can miss objects that are on their way. Writing the
//! count as it is would hand out their share a second time. The usage therefore drops at once only by what was seen to be
//! freed; a charge that no object accounts for is taken back when it is too old to be in flight.
use keelson_quota::Amounts;
use std::time::{Duration, Instant};

/// The longest time from a charge until an informer has the object.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(10);

/// The recent charges to one quota. After a restart, its whole usage counts as just charged.
#[derive(Clone, Default)]
pub struct Ledger {
    /// `status.used` as the last reconcile left it.
    used: Amounts,
    charges: Vec<(Instant, Amounts)>,
}

impl Ledger {
    /// Returns the new usage for the names in `counted`, and when to settle again if that is above the count.
    ///
    /// `stated` is the usage in the status, and `freed` is what objects gave up since the last call.
    pub fn settle(
        &mut self,
        stated: &Amounts,
        counted: &Amounts,
        freed: &Amounts,
        now: Instant,
    ) -> (Amounts, Option<Duration>) {
        self.charges.retain(|(at, _)| now.duration_since(*at) < IN_FLIGHT_MAX);
        let charged = stated.excess_over(&self.used);
        if !charged.is_empty() {
            self.charges.push((now, charged));
        }
        let recent: Amounts = self.charges.iter().flat_map(|(_, charge)| charge.iter()).collect();
        let unexplained = stated.masked_by(counted).excess_over(freed).excess_over(counted);
        self.used = counted.clone();
        for (name, (quantity, format)) in unexplained.iter() {
            self.used.add(name, (quantity.min(recent.quantity(name)), format));
        }
        let oldest = self.charges.first().filter(|_| self.used != *counted);
        (
            self.used.clone(),
            oldest.map(|(at, _)| IN_FLIGHT_MAX.saturating_sub(now.duration_since(*at))),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn charges_in_flight_survive_a_recount_and_lost_ones_do_not() {
        let pods = |count: i32| Amounts::read(&serde_json::json!({"pods": count}));
        let (mut ledger, start) = (Ledger::default(), Instant::now());
        for (step, second, [stated, counted, freed], used, again_s) in [
            ("after a restart, anything may be in flight", 0, [3, 2, 0], 3, Some(10)),
            ("but not for long", 10, [3, 2, 0], 2, None),
            ("three charges, one object so far", 20, [5, 3, 0], 5, Some(10)),
            ("a deletion frees only its own share", 21, [5, 2, 1], 4, Some(9)),
            ("the second object, and a further charge", 25, [5, 3, 0], 5, Some(5)),
            ("the third object never came", 30, [5, 3, 0], 4, Some(5)),
            ("all is accounted for", 31, [4, 4, 0], 4, None),
            ("objects that admission did not charge", 32, [4, 9, 0], 9, None),
        ] {
            let now = start + Duration::from_secs(second);
            let settled = ledger.settle(&pods(stated), &pods(counted), &pods(freed), now);
            assert_eq!(settled, (pods(used), again_s.map(Duration::from_secs)), "{step}");
        }
    }
}
