//! What the taints of a device mean for a claim. The scheduler and the eviction controller must agree on it (KEP-5055).

use keelson_machinery::time;
use keelson_machinery::tree::text;
use serde_json::Value;

/// Returns whether the spec of a DeviceTaintRule selects a device. A rule without a selector selects none.
pub fn selects(rule_spec: &Value, driver: &str, pool: &str, device: &str) -> bool {
    let selector = &rule_spec["deviceSelector"];
    let names = [("driver", driver), ("pool", pool), ("device", device)];
    selector.is_object()
        && names
            .iter()
            .all(|(key, name)| selector[key].is_null() || selector[key] == *name)
}

fn tolerates(toleration: &Value, taint: &Value) -> bool {
    let matches = |key: &str| text(&toleration[key]).is_empty() || toleration[key] == taint[key];
    let has_value = toleration["operator"] == "Exists" || text(&toleration["value"]) == text(&taint["value"]);
    matches("key") && matches("effect") && has_value
}

/// Returns whether a taint keeps a request with these tolerations from getting the device.
pub fn prevents_allocation(taint: &Value, tolerations: &[Value]) -> bool {
    matches!(text(&taint["effect"]), "NoSchedule" | "NoExecute")
        && !tolerations.iter().any(|toleration| tolerates(toleration, taint))
}

/// Returns when a taint evicts the pods of an allocation with these tolerations, in Unix seconds.
pub fn eviction_time(taint: &Value, tolerations: &[Value]) -> Option<i64> {
    if taint["effect"] != "NoExecute" {
        return None;
    }
    let matching = tolerations
        .iter()
        .filter(|toleration| toleration["effect"] == "NoExecute" && tolerates(toleration, taint));
    // One toleration without a limit prevents the eviction.
    let limits: Option<Vec<i64>> = matching
        .map(|toleration| toleration["tolerationSeconds"].as_i64())
        .collect();
    let seconds = limits?.into_iter().min().unwrap_or(0).max(0);
    let added = time::parse(text(&taint["timeAdded"])).map_or(0, |time| time.as_second());
    Some(added.saturating_add(seconds))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn tolerations_allow_an_allocation_and_delay_an_eviction() {
        let taint = json!({"key": "hot", "value": "very", "effect": "NoExecute", "timeAdded": "1970-01-01T00:01:40Z"});
        let limited =
            |seconds: Value| json!({"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds});
        for (tolerations, is_prevented, eviction) in [
            (vec![], true, Some(100)),
            (
                vec![json!({"key": "hot", "value": "a bit", "effect": "NoExecute"})],
                true,
                Some(100),
            ),
            (vec![json!({"key": "hot", "value": "very"})], false, Some(100)),
            (vec![limited(30.into()), limited(20.into())], false, Some(120)),
            (vec![limited(i64::MAX.into())], false, Some(i64::MAX)),
            (vec![limited(30.into()), limited(Value::Null)], false, None),
        ] {
            assert_eq!(
                prevents_allocation(&taint, &tolerations),
                is_prevented,
                "{tolerations:?}"
            );
            assert_eq!(eviction_time(&taint, &tolerations), eviction, "{tolerations:?}");
        }
        assert!(!prevents_allocation(&json!({"key": "note", "effect": "None"}), &[]));
    }
}
