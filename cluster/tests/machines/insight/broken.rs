//! The usual ways to break an application, each in a namespace of its own, with real controllers and containers.

use super::{object, script, web};
use crate::harness::{IMAGE, Machine, WAIT, eventually};
use keelson_machinery::tree::{items, text};
use serde_json::{Value, json};

/// The reason, a part of the sentence, and the objects.
type Fault = (&'static str, &'static str, Vec<Value>);

/// With a Service, which must not become a second problem.
fn app(container: Value, spec: Value) -> Vec<Value> {
    vec![web("", container, spec), service(80.into())]
}

fn service(target: Value) -> Value {
    object(
        "v1/Service",
        "",
        json!({"selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": target}]}),
    )
}

fn container(patch: Value) -> Vec<Value> {
    app(patch, json!({}))
}

fn spec(patch: Value) -> Vec<Value> {
    app(json!({}), patch)
}

fn volume(source: &str, fields: Value) -> Vec<Value> {
    app(
        json!({"volumeMounts": [{"name": "v", "mountPath": "/v"}]}),
        json!({"volumes": [{"name": "v", source: fields}]}),
    )
}

fn of_containers() -> Vec<Fault> {
    let probe = json!({"tcpSocket": {"port": 9}, "periodSeconds": 1, "failureThreshold": 1, "terminationGracePeriodSeconds": 1});
    let mut crashing = container(script("exit 3"));
    crashing[0]["spec"]["replicas"] = 3.into();
    let mut job = object("batch/v1/Job", "", json!({"backoffLimit": 0}));
    job["spec"]["template"] = web("", script("exit 5"), json!({"restartPolicy": "Never"}))["spec"]["template"].take();
    let key = json!({"configMapKeyRef": {"name": "kube-root-ca.crt", "key": "typo"}});
    let hungry = json!({"command": ["dd", "if=/dev/zero", "of=/dev/null", "bs=200M"], "resources": {"limits": {"memory": "24Mi"}}});
    vec![
        ("CrashLoopBackOff", "container c exited with code 3", crashing),
        (
            "CrashLoopBackOff",
            "init container i",
            spec(json!({"initContainers": [{"name": "i", "image": IMAGE, "command": ["false"]}]})),
        ),
        ("OOMKilled", "24Mi", container(hungry)),
        (
            "ContainerCannotStart",
            "/nowhere",
            container(json!({"command": ["/nowhere"]})),
        ),
        (
            "ContainerCannotStart",
            "typo",
            container(json!({"env": [{"name": "A", "valueFrom": key}]})),
        ),
        (
            "ImagePullFailing",
            "localhost:1/none",
            container(json!({"image": "localhost:1/none"})),
        ),
        (
            "PullSecretMissing",
            "login",
            app(
                json!({"image": "localhost:1/none"}),
                json!({"imagePullSecrets": [{"name": "login"}]}),
            ),
        ),
        (
            "LivenessProbeFailing",
            "refused",
            container(json!({"livenessProbe": probe})),
        ),
        (
            "ReadinessProbeFailing",
            "refused",
            container(json!({"readinessProbe": {"tcpSocket": {"port": 9}, "periodSeconds": 1}})),
        ),
        ("JobFailed", "exited with code 5", vec![job]),
    ]
}

fn of_pods() -> Vec<Fault> {
    let on_claim = || volume("persistentVolumeClaim", json!({"claimName": "web"}));
    let claim = json!({"storageClassName": "fast", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}});
    let quota = object("v1/ResourceQuota", "", json!({"hard": {"pods": "0"}}));
    vec![
        (
            "ConfigMapMissing",
            "settings",
            volume("configMap", json!({"name": "settings"})),
        ),
        (
            "SecretMissing",
            "keys",
            container(json!({"envFrom": [{"secretRef": {"name": "keys"}}]})),
        ),
        ("ClaimMissing", "does not exist", on_claim()),
        (
            "StorageClassMissing",
            "fast",
            [on_claim(), vec![object("v1/PersistentVolumeClaim", "", claim)]].concat(),
        ),
        (
            "MountFailing",
            "/nowhere",
            volume("hostPath", json!({"path": "/nowhere", "type": "Directory"})),
        ),
        (
            "Unschedulable",
            "Insufficient cpu",
            container(json!({"resources": {"requests": {"cpu": "1000"}}})),
        ),
        (
            "Unschedulable",
            "selector",
            spec(json!({"nodeSelector": {"disk": "ssd"}})),
        ),
        (
            "SchedulingGated",
            "example.com/wait",
            spec(json!({"schedulingGates": [{"name": "example.com/wait"}]})),
        ),
        ("NoScheduler", "other", spec(json!({"schedulerName": "other"}))),
        (
            "ServiceAccountMissing",
            "robot",
            spec(json!({"serviceAccountName": "robot"})),
        ),
        ("QuotaExceeded", "pods=0", [vec![quota], spec(json!({}))].concat()),
    ]
}

fn of_references() -> Vec<Fault> {
    let ingress = |class: Value| {
        vec![object(
            "networking.k8s.io/v1/Ingress",
            "",
            json!({"ingressClassName": class, "defaultBackend": {"service": {"name": "api", "port": {"number": 80}}}}),
        )]
    };
    let autoscaler =
        json!({"maxReplicas": 2, "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "wbe"}});
    let selector = json!({"matchLabels": {"app": "wbe"}});
    vec![
        ("ServiceSelectsNothing", "app=web", vec![service(80.into())]),
        (
            "ServicePortUnknown",
            "htpp",
            vec![web("", json!({}), json!({})), service("htpp".into())],
        ),
        ("IngressBackendMissing", "Service api", ingress(Value::Null)),
        ("IngressClassMissing", "other", ingress("other".into())),
        (
            "AutoscalerTargetMissing",
            "wbe",
            vec![object("autoscaling/v2/HorizontalPodAutoscaler", "", autoscaler)],
        ),
        (
            "BudgetSelectsNothing",
            "no pod",
            vec![object(
                "policy/v1/PodDisruptionBudget",
                "",
                json!({"selector": selector, "minAvailable": 1}),
            )],
        ),
        (
            "PolicySelectsNothing",
            "no pod",
            vec![object(
                "networking.k8s.io/v1/NetworkPolicy",
                "",
                json!({"podSelector": selector}),
            )],
        ),
    ]
}

/// Each fault is the only problem of its namespace.
pub fn each_has_its_cause(master: &Machine) {
    let (faults, mut all) = ([of_containers(), of_pods(), of_references()].concat(), Vec::new());
    for (n, (.., objects)) in faults.iter().enumerate() {
        all.push(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": format!("f{n}")}}));
        for mut object in objects.clone() {
            object["metadata"]["namespace"] = format!("f{n}").into();
            all.push(object);
        }
    }
    master.apply(json!({"apiVersion": "v1", "kind": "List", "items": all}));
    for (n, (reason, words, _)) in faults.iter().enumerate() {
        eventually(reason, 3 * WAIT, || {
            let list: Value = master.sh(&format!("keelson problems -n f{n} -o json")).parse().unwrap();
            match items(&list["items"]) {
                [only] if only["reason"] == *reason && text(&only["message"]).contains(words) => Ok(()),
                _ => Err(format!("{list:#}")),
            }
        });
    }
    let printed = master.sh("keelson problems");
    println!("{printed}");
    assert!(printed.starts_with("CRITICAL") && printed.lines().rev().nth(1).unwrap().starts_with("INFO"));
    let pending = faults
        .iter()
        .position(|(_, words, _)| *words == "Insufficient cpu")
        .unwrap();
    master.sh(&format!("k='kubectl -n f{pending} get'; $k $($k explanations -o name) -o jsonpath={{.nodes[1].rejection}} | grep 'Insufficient cpu'"));
}
