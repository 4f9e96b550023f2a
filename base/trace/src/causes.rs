//! The spans that have lately changed objects. Whoever then works on such an object continues that trace.

use crate::Context;
use keelson_stdx::fair::{Permit, Pool, Tenant};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// The header in which a response gives the cause of its object.
pub const HEADER: &str = "keelson-trace-cause";
/// How long work on an object counts as the effect of a change.
pub const LIFETIME: Duration = Duration::from_secs(120);
/// About 3 MB. The namespaces that have the most get no further ones.
const CAUSES_MAX: usize = 10_000;

struct Causes {
    by_object: BTreeMap<String, Context>,
    /// How many of `in_order` each trace has.
    traces: BTreeMap<u128, usize>,
    in_order: VecDeque<(Instant, String, Context, Permit)>,
}

static CAUSES: Mutex<Causes> = Mutex::new(Causes {
    by_object: BTreeMap::new(),
    traces: BTreeMap::new(),
    in_order: VecDeque::new(),
});

static ROOM: LazyLock<Pool> = LazyLock::new(|| Pool::new(CAUSES_MAX));

impl Causes {
    fn trim(&mut self) -> &mut Self {
        while self.in_order.front().is_some_and(|(at, ..)| at.elapsed() > LIFETIME)
            && let Some((_, object, context, _permit)) = self.in_order.pop_front()
        {
            if self.by_object.get(&object) == Some(&context) {
                self.by_object.remove(&object);
            }
            if let Some(count @ 2..) = self.traces.remove(&context.trace) {
                self.traces.insert(context.trace, count - 1);
            }
        }
        self
    }
}

/// Notes that a span changes `object`, which is named like `deployment/NAMESPACE/NAME`.
///
/// The spans that continue the trace are charged to that namespace.
pub fn record(object: &str, context: Context) {
    let tenant = Tenant::named(object.split('/').nth(1).unwrap_or_default());
    let context = Context {
        tenant: Some(tenant),
        ..context
    };
    let mut causes = CAUSES.lock();
    if causes.trim().by_object.get(object) == Some(&context) {
        return;
    }
    let Some(permit) = ROOM.try_take(tenant, 1) else {
        // An earlier change is no longer the cause of what follows.
        causes.by_object.remove(object);
        return;
    };
    causes.by_object.insert(object.into(), context);
    *causes.traces.entry(context.trace).or_default() += 1;
    causes
        .in_order
        .push_back((Instant::now(), object.into(), context, permit));
}

/// The span that has last changed the object of this name.
pub fn find(object: impl FnOnce() -> String) -> Option<Context> {
    let object = crate::is_enabled().then(object)?;
    CAUSES.lock().trim().by_object.get(&object).copied()
}

/// Whether a span of this trace has lately changed an object.
pub fn has_trace(context: Context) -> bool {
    CAUSES.lock().trim().traces.contains_key(&context.trace)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_namespace_with_many_changes_loses_only_its_own_causes() {
        let context = |trace| Context {
            trace,
            span: 1,
            is_sampled: true,
            tenant: None,
        };
        record("pod/quiet/before", context(1));
        for number in 0..2 * CAUSES_MAX {
            record(&format!("pod/noisy/{number}"), context(3));
        }
        record("pod/quiet/after", context(2));
        assert!(has_trace(context(1)) && has_trace(context(2)));
        assert!(CAUSES.lock().in_order.len() <= CAUSES_MAX);
    }
}
