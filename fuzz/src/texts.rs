//! Small languages inside of fields and parameters.

use crate::seeds::DEPLOYMENT;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use keelson_cel::decl::Decl;
use keelson_cel::{Env, Expression, from_json};
use keelson_kinds::json_path::JsonPath;
use keelson_machinery::labels::{FieldSelector, Selector};
use keelson_machinery::quantity::{self, Quantity};
use keelson_machinery::structural::Schema;
use keelson_machinery::{codec, resources, time};
use keelson_stdx::duration;
use serde_json::{Value, json};
use std::sync::{Arc, LazyLock};

/// What one rule may cost in the API server.
const CEL_COST_MAX: u64 = 1_000_000;

/// Label and field selectors. What one prints parses again.
pub fn selectors(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    if let Ok(selector) = Selector::parse(&text) {
        selector.matches(|key| (key == "a").then_some("1"));
        Selector::parse(&selector.to_string()).expect("a printed selector parses");
    }
    if let Ok(selector) = FieldSelector::parse(&text) {
        selector.matches(str::to_owned);
        FieldSelector::parse(&selector.to_string()).expect("a printed selector parses");
    }
}

/// The canonical form of a quantity parses again.
pub fn quantities(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    if let Ok((amount, format)) = Quantity::parse_with_format(&text) {
        let doubled = amount.saturating_add(amount);
        let _ = (doubled.value(), doubled.milli_value(), doubled.as_f64());
        Quantity::parse(&amount.to_text(format)).expect("a printed quantity parses");
    }
    if let Ok(canonical) = quantity::canonicalize(&text) {
        quantity::canonicalize(&canonical).expect("a canonical quantity parses");
        let _ = quantity::compare(&text, &canonical);
    }
}

/// Times in both precisions, and durations. A time that is stored can be read.
pub fn times(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let _ = duration::parse(&text);
    if let Ok(parsed) = time::parse(&text) {
        let _ = (time::format(parsed), time::format_micro(parsed));
    }
    let leases = resources::type_of("coordination.k8s.io", "v1", "Lease").unwrap();
    for lease in [
        json!({"metadata": {"creationTimestamp": text}}),
        json!({"spec": {"renewTime": text}}),
    ] {
        let mut stored = Vec::new();
        if codec::value_to_proto(leases, &lease, &mut stored).is_ok() {
            codec::proto_to_value(leases, &stored).expect("a stored time decodes");
        }
    }
}

/// An expression is compiled, estimated and run.
pub fn cel(input: &[u8]) {
    static SELF: LazyLock<(Arc<Decl>, Value)> = LazyLock::new(|| {
        let schema = json!({"type": "object", "properties": {
            "n": {"type": "integer"}, "f": {"type": "number"}, "s": {"type": "string"},
            "t": {"type": "string", "format": "date-time"}, "any": {"x-kubernetes-int-or-string": true},
            "l": {"type": "array", "items": {"type": "integer"}},
            "m": {"type": "object", "additionalProperties": {"type": "string"}},
        }});
        let decl = Decl::from_schema(&Schema::from_json(&schema).unwrap(), true).unwrap();
        let value = json!({"n": 7, "f": 0.5, "s": "aé b", "t": "2026-01-01T00:00:00Z", "any": "1%",
            "l": [3, 1, 2], "m": {"a": "b"}});
        (Arc::new(decl), value)
    });
    let (decl, value) = &*SELF;
    let env = Env::new().with_root("self", decl, "selfType", false);
    let Ok(compiled) = Expression::compile(&env, &String::from_utf8_lossy(input)) else {
        return;
    };
    compiled.cost_max(Some(decl));
    if let Ok(program) = compiled.program() {
        let variables = [from_json(value, Some(decl)).unwrap()];
        let _ = program.run(&variables, CEL_COST_MAX);
    }
}

/// The path of a printer column or of a selectable field.
pub fn json_path(input: &[u8]) {
    static OBJECT: LazyLock<Value> = LazyLock::new(|| serde_json::from_str(DEPLOYMENT).unwrap());
    if let Ok(path) = JsonPath::parse(&String::from_utf8_lossy(input)) {
        let _ = path.find(&OBJECT);
    }
}

/// The next run of a schedule lies in the future.
pub fn cron(input: &[u8]) {
    let Ok(schedule) = keelson_cron::Schedule::parse(&String::from_utf8_lossy(input), TimeZone::UTC) else {
        return;
    };
    let now: Timestamp = "2026-03-28T23:59:59Z".parse().unwrap();
    for after in [Timestamp::MIN, Timestamp::UNIX_EPOCH, now, Timestamp::MAX] {
        assert!(schedule.next(after).is_none_or(|next| next > after));
    }
    assert!(
        schedule
            .latest(Timestamp::UNIX_EPOCH, now)
            .is_none_or(|latest| latest <= now)
    );
}
