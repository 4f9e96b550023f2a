//! `/healthz`, `/livez`, `/readyz`, `/metrics/slis`, `/version`.

use super::{Api, respond};
use http::Response;
use keelson_api_common::RequestInfo;
use keelson_client::Body;
use keelson_metrics::{CONTENT_TYPE, HealthChecks};
use keelson_upstream::KubernetesVersion;
use serde_json::json;
use std::time::{Duration, Instant};

/// A store without a quorum does not answer, and balancers need to know soon (upstream: etcd-readycheck-timeout).
const STORE_TIMEOUT: Duration = Duration::from_secs(2);

/// If no probe has come for this long, a request for `/metrics/slis` runs the checks itself.
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(60);

pub const PLATFORM: &str = if cfg!(target_arch = "aarch64") {
    "linux/arm64"
} else {
    "linux/amd64"
};

pub fn version(version: KubernetesVersion) -> Response<Body> {
    let minor = version.minor().to_string();
    let v = json!({
        "major": "1", "minor": minor, "emulationMajor": "1", "emulationMinor": minor,
        "minCompatibilityMajor": "1", "minCompatibilityMinor": (version.minor() - 1).to_string(),
        "gitVersion": version.git_version(), "gitCommit": "", "gitTreeState": "clean", "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": "", "compiler": "rustc", "platform": PLATFORM,
    });
    super::pretty::document(&v)
}

/// What is wrong with a datastore that still answers. Only the program that embeds it can know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreTrouble {
    /// It takes no new data. The server stays ready: all servers share this state, and deletions must reach one.
    Full(String),
    /// Some of this server's data cannot be read, so clients are better served by another.
    Damaged(String),
    /// Its disk hangs. Reads may still be served from memory, so they do not show that writes would wait.
    Stalled(String),
}

/// What the checks have found.
#[derive(Default)]
pub struct Results {
    pub trouble: parking_lot::Mutex<Option<StoreTrouble>>,
    /// The size of the datastore and its quota.
    pub store_bytes: parking_lot::Mutex<Option<(u64, u64)>>,
    checks: HealthChecks,
    last_readiness_probe: parking_lot::Mutex<Option<Instant>>,
}

/// Returns `/metrics/slis`. Under `keelson up` nothing probes the server, and the page would be empty or outdated.
pub async fn metrics_page(api: &Api) -> Response<Body> {
    let last_probe = *api.health.last_readiness_probe.lock();
    if last_probe.is_none_or(|time| time.elapsed() > PROBE_INTERVAL_MAX) {
        run_checks(api, "readyz", None, &[]).await;
    }
    respond::bytes(200, CONTENT_TYPE, api.health.checks.render())
}

/// Whether the datastore is whole and answers a linearizable read.
pub async fn check_store(api: &Api) -> Result<(), String> {
    if let Some(StoreTrouble::Damaged(why)) = api.health.trouble.lock().clone() {
        return Err(why);
    }
    match tokio::time::timeout(STORE_TIMEOUT, api.registry.storage.current_revision()).await {
        Ok(answer) => answer.map(drop).map_err(|e| e.to_string()),
        Err(_) => Err("the datastore did not answer in time".to_owned()),
    }
}

/// Runs and records the checks of `healthz`, `livez` or `readyz`. Returns `None` if `only` names none of them.
async fn run_checks(
    api: &Api,
    kind: &str,
    only: Option<&str>,
    excluded: &[&str],
) -> Option<Vec<(&'static str, Result<(), String>)>> {
    let mut checks = vec![("ping", Ok(()))];
    if only.is_none_or(|o| o == "etcd") && !excluded.contains(&"etcd") {
        checks.push(("etcd", check_store(api).await));
    }
    if kind == "readyz"
        && let Some(StoreTrouble::Stalled(reason)) = api.health.trouble.lock().clone()
    {
        checks.push(("etcd-readiness", Err(reason)));
    }
    // A restart does not mend a KMS plugin, so liveness leaves it out.
    if let Some((name, check)) = api.registry.storage.health_check()
        && kind != "livez"
        && only.is_none_or(|o| o == name)
        && !excluded.contains(&name)
    {
        checks.push((name, check.await));
    }
    if kind == "readyz" && api.registry.draining.is_cancelled() {
        checks.push(("shutdown", Err("process is shutting down".to_owned())));
    }
    if let Some(name) = only {
        checks.retain(|(n, _)| *n == name);
        if checks.is_empty() {
            return None;
        }
    }
    checks.retain(|(n, _)| !excluded.contains(n));
    for (name, result) in &checks {
        api.health.checks.record(kind, name, result.is_ok());
    }
    Some(checks)
}

/// Answers the health paths; `None` when the path is none of them.
pub async fn respond(api: &Api, info: &RequestInfo) -> Option<Response<Body>> {
    let mut parts = info.path.trim_matches('/').splitn(2, '/');
    let kind = parts.next().filter(|k| matches!(*k, "healthz" | "livez" | "readyz"))?;
    let only = parts.next();
    let excluded: Vec<&str> = info.query.all("exclude").collect();
    let Some(checks) = run_checks(api, kind, only, &excluded).await else {
        return Some(respond::bytes(404, "text/plain; charset=utf-8", "404 page not found\n"));
    };
    if kind == "readyz" && only.is_none() {
        *api.health.last_readiness_probe.lock() = Some(Instant::now());
    }
    let failed = checks.iter().any(|(_, r)| r.is_err());
    let verbose = info.query.get("verbose").is_some();
    if !failed && !verbose {
        return Some(respond::bytes(200, "text/plain; charset=utf-8", "ok"));
    }
    let mut text = String::new();
    for (name, result) in &checks {
        match result {
            Ok(()) => text.push_str(&format!("[+]{name} ok\n")),
            // Why is in the log: this page is open to everybody.
            Err(why) => {
                tracing::warn!(check = name, %why, "health check");
                text.push_str(&format!("[-]{name} failed: reason withheld\n"));
            }
        }
    }
    text.push_str(&format!("{kind} check {}\n", if failed { "failed" } else { "passed" }));
    Some(respond::bytes(
        if failed { 500 } else { 200 },
        "text/plain; charset=utf-8",
        text,
    ))
}
