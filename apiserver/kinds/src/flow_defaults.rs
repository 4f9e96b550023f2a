//! The priority levels and flow schemas that every cluster has.

use serde_json::{Value, json};

/// The level and the schema of requests that never wait.
pub const EXEMPT: &str = "exempt";
/// The level and the schema of requests that match nothing else.
pub const CATCH_ALL: &str = "catch-all";

/// Names with their specs.
pub type Specs = Vec<(&'static str, Value)>;

/// Whether the level or schema has a fixed spec. The other defaults are suggestions.
pub fn is_mandatory(name: &str) -> bool {
    matches!(name, EXEMPT | CATCH_ALL)
}

/// The spec that `have` must equal. An operator may always change the shares of the exempt level.
pub fn expected(default: &Value, have: &Value) -> Value {
    let mut spec = default.clone();
    if let Some(exempt) = spec.get_mut("exempt") {
        *exempt = have["exempt"].clone();
    }
    spec
}

/// The default PriorityLevelConfigurations.
pub fn levels() -> Specs {
    let limited = |shares: u32, lendable: u32, response: Value| {
        let limited =
            json!({"nominalConcurrencyShares": shares, "lendablePercent": lendable, "limitResponse": response});
        json!({"type": "Limited", "limited": limited})
    };
    let queue = |queues: u32, hand: u32| {
        let queuing = json!({"queues": queues, "handSize": hand, "queueLengthLimit": 50});
        json!({"type": "Queue", "queuing": queuing})
    };
    vec![
        (
            EXEMPT,
            json!({"type": "Exempt", "exempt": {"nominalConcurrencyShares": 0, "lendablePercent": 0}}),
        ),
        ("leader-election", limited(10, 0, queue(16, 4))),
        ("node-high", limited(40, 25, queue(64, 6))),
        ("system", limited(30, 33, queue(64, 6))),
        ("workload-high", limited(40, 50, queue(128, 6))),
        ("workload-low", limited(100, 90, queue(128, 6))),
        ("global-default", limited(20, 50, queue(128, 6))),
        (CATCH_ALL, limited(5, 0, json!({"type": "Reject"}))),
    ]
}

fn resources(verbs: &[&str], group: &str, names: &[&str], cluster_scope: bool) -> Value {
    let mut rule = json!({"verbs": verbs, "apiGroups": [group], "resources": names, "namespaces": ["*"]});
    if cluster_scope {
        rule["clusterScope"] = true.into();
    }
    rule
}

fn schema(precedence: u32, level: &str, flows: Option<&str>, subjects: &[&Value], rule: &Value) -> Value {
    let mut rule = rule.clone();
    rule["subjects"] = json!(subjects);
    let mut spec =
        json!({"matchingPrecedence": precedence, "priorityLevelConfiguration": {"name": level}, "rules": [rule]});
    if let Some(method) = flows {
        spec["distinguisherMethod"] = json!({"type": method});
    }
    spec
}

/// The default FlowSchemas.
pub fn schemas() -> Specs {
    let group = |name: &str| json!({"kind": "Group", "group": {"name": name}});
    let user = |name: &str| json!({"kind": "User", "user": {"name": name}});
    let everybody = &[&group("system:unauthenticated"), &group("system:authenticated")];
    let (nodes, accounts) = (&[&group("system:nodes")], &[&group("system:serviceaccounts")]);
    let (manager, scheduler) = (&user("system:kube-controller-manager"), &user("system:kube-scheduler"));
    let kube_system = &json!({"kind": "ServiceAccount", "serviceAccount": {"namespace": "kube-system", "name": "*"}});
    let leaders = &[manager, scheduler, kube_system];

    let leases = |verbs: &[&str]| resources(verbs, "coordination.k8s.io", &["leases"], false);
    let all = &json!({
        "resourceRules": [resources(&["*"], "*", &["*"], true)],
        "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
    });
    let probes =
        &json!({"nonResourceRules": [{"verbs": ["get"], "nonResourceURLs": ["/healthz", "/readyz", "/livez"]}]});
    let elections = &json!({"resourceRules": [leases(&["get", "create", "update"])]});
    let heartbeats =
        &json!({"resourceRules": [resources(&["*"], "", &["nodes", "nodes/status"], true), leases(&["*"])]});

    let (by_user, by_namespace) = (Some("ByUser"), Some("ByNamespace"));
    let control_plane = |precedence, subject| schema(precedence, "workload-high", by_namespace, &[subject], all);
    vec![
        (EXEMPT, schema(1, EXEMPT, None, &[&group("system:masters")], all)),
        ("probes", schema(2, EXEMPT, None, everybody, probes)),
        (
            "system-leader-election",
            schema(100, "leader-election", by_user, leaders, elections),
        ),
        ("system-node-high", schema(400, "node-high", by_user, nodes, heartbeats)),
        ("system-nodes", schema(500, "system", by_user, nodes, all)),
        ("kube-controller-manager", control_plane(800, manager)),
        ("kube-scheduler", control_plane(800, scheduler)),
        ("kube-system-service-accounts", control_plane(900, kube_system)),
        ("service-accounts", schema(9000, "workload-low", by_user, accounts, all)),
        (
            "global-default",
            schema(9900, "global-default", by_user, everybody, all),
        ),
        (CATCH_ALL, schema(10000, CATCH_ALL, by_user, everybody, all)),
    ]
}
