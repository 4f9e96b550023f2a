//! The spans that have lately changed objects. Whoever then works on such an object continues that trace.

use crate::Context;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// The header in which a response gives the cause of its object.
pub const HEADER: &str = "keelson-trace-cause";
/// How long work on an object counts as the effect of a change.
pub const LIFETIME: Duration = Duration::from_secs(120);
/// About 3 MB. Beyond it the oldest are forgotten.
const CAUSES_MAX: usize = 10_000;

struct Causes {
    by_object: BTreeMap<String, Context>,
    /// How many of `in_order` each trace has.
    traces: BTreeMap<u128, usize>,
    in_order: VecDeque<(Instant, String, Context)>,
}

static CAUSES: Mutex<Causes> = Mutex::new(Causes {
    by_object: BTreeMap::new(),
    traces: BTreeMap::new(),
    in_order: VecDeque::new(),
});

impl Causes {
    fn trim(&mut self) -> &mut Self {
        while self
            .in_order
            .front()
            .is_some_and(|(at, ..)| at.elapsed() > LIFETIME || self.in_order.len() > CAUSES_MAX)
            && let Some((_, object, context)) = self.in_order.pop_front()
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
pub fn record(object: &str, context: Context) {
    let mut causes = CAUSES.lock();
    if causes.trim().by_object.insert(object.into(), context) != Some(context) {
        *causes.traces.entry(context.trace).or_default() += 1;
        causes.in_order.push_back((Instant::now(), object.into(), context));
    }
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
