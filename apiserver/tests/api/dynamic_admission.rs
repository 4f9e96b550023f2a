//! Webhooks, policies and conversion beside the stock server: the same answers, and the same reviews.
use super::DEFINITIONS;
use super::harness::{Cluster, Store, User, warnings};
use super::peer::Peer;
use super::steps::{flatten, list, send};
use super::webhook_server::WebhookServer;
use keelson_machinery::patch::merge_patch;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

const ADMISSION: &str = "/apis/admissionregistration.k8s.io";
const OPTIONAL_PLUGINS: &str = "AlwaysPullImages,PodNodeSelector,ExtendedResourceToleration,DenyServiceExternalIPs,\
    LimitPodHardAntiAffinityTopology,NamespaceAutoProvision";
/// How long the stock server's informers may lag.
const LAG_MAX: Duration = Duration::from_secs(40);

async fn install(admin: &User, hook: &WebhookServer, script: &Value) {
    admin.create(DEFINITIONS, hook.definition()).await;
    for step in list(&script["setup"]) {
        send(admin, step).await.ok();
    }
    for (phase, version) in [("mutating", "v1beta1"), ("validating", "v1")] {
        let webhooks = list(&script[phase]["webhooks"]).iter().map(|entry| {
            let mut webhook = hook.webhook(entry["path"].as_str().unwrap(), &["*/*"]);
            webhook["namespaceSelector"] = json!({"matchLabels": {"hooks": "here"}});
            merge_patch(&mut webhook, entry);
            webhook
        });
        let configuration = json!({"metadata": {"name": "all"}, "webhooks": webhooks.collect::<Value>()});
        admin
            .create(&format!("{ADMISSION}/v1/{phase}webhookconfigurations"), configuration)
            .await;
        for entry in list(&script[phase]["policies"]) {
            let name = &entry["name"];
            let mut both = script["defaults"].clone();
            both["policybindings"]["policyName"] = name.clone();
            both["policybindings"]["matchResources"] = json!({"objectSelector": {"matchLabels": {"policy": name}}});
            merge_patch(&mut both, entry);
            for plural in ["policies", "policybindings"] {
                let object = json!({"metadata": {"name": name}, "spec": both[plural]});
                admin
                    .create(&format!("{ADMISSION}/{version}/{phase}admission{plural}"), object)
                    .await;
            }
        }
    }
}

/// What the client and the webhooks saw of a step.
async fn observe(admin: &User, hook: &WebhookServer, step: &Value, patience: &mut Duration) -> Vec<String> {
    let (expected, deadline) = (step["expect"].as_str().unwrap(), Instant::now() + *patience);
    loop {
        hook.log.lock().unwrap().reviews.clear();
        let answer = send(admin, step).await;
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        let mut seen = json!({"code": answer.code, "warnings": warnings(&answer), "body": body, "reviews": {}});
        for (name, review) in hook.log.lock().unwrap().reviews.drain(..) {
            let calls = seen["reviews"]
                .as_object_mut()
                .unwrap()
                .entry(name)
                .or_insert(json!([]));
            calls.as_array_mut().unwrap().push(review);
        }
        let mut lines = Vec::new();
        flatten(&seen, "", &mut lines);
        lines.retain(|line| step["ignore"].as_str().is_none_or(|part| !line.contains(part)));
        if lines.iter().any(|line| line.contains(expected)) {
            return lines;
        }
        // A step that changes nothing is repeated until the server's caches have caught up.
        let is_repeatable = answer.code >= 400 || step["do"].as_str().unwrap().contains("dryRun");
        if !is_repeatable || Instant::now() > deadline {
            // The test has failed, and only collects further differences.
            *patience = Duration::ZERO;
            return vec![format!("unexpected: {seen}")];
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn webhooks_and_policies_act_as_in_the_stock_server() {
    let ours = Cluster::start_with(tempfile::tempdir().unwrap(), Store::Embedded, |o| {
        o.features.serves_beta_policies = true;
        let gates = [("MutatingAdmissionPolicy".to_owned(), true)];
        assert_eq!(o.features.set_gates(&gates.into(), &mut Vec::new()), []);
        o.access.admission.enabled_plugins = OPTIONAL_PLUGINS.split(',').map(str::to_owned).collect();
    })
    .await;
    let flags = [
        // From a stale cache, the stock server would admit a patch twice.
        "--watch-cache=false",
        "--feature-gates=MutatingAdmissionPolicy=true",
        "--runtime-config=admissionregistration.k8s.io/v1beta1=true",
        &format!("--enable-admission-plugins={OPTIONAL_PLUGINS}"),
    ];
    let (peer, hook) = (
        Peer::start_with(&ours, &flags.map(str::to_owned)).await,
        WebhookServer::start().await,
    );
    let script =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api/dynamic_admission.yaml")).unwrap();
    let script: Value = serde_saphyr::from_str(&script.replace("$PORT", &hook.port.to_string())).unwrap();
    install(&peer.admin, &hook, &script).await;
    install(&ours.admin(), &hook, &script).await;
    let (mut differences, mut patience) = (String::new(), LAG_MAX);
    for step in list(&script["steps"]) {
        let (stock, own) = (
            observe(&peer.admin, &hook, step, &mut patience).await,
            observe(&ours.admin(), &hook, step, &mut patience).await,
        );
        for (side, lines, others) in [("stock", &stock, &own), ("ours", &own, &stock)] {
            let differs = |line: &&String| !others.contains(line) || line.starts_with("unexpected");
            let only: Vec<_> = lines.iter().filter(differs).collect();
            if !only.is_empty() && (step["settle"] != true || only[0].starts_with("unexpected")) {
                differences += &format!("{} {}, only {side}: {only:#?}\n", step["do"], step["expect"]);
            }
        }
    }
    assert!(differences.is_empty(), "{differences}");
}
