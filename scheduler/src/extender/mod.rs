//! Extenders: services that filter, rank, choose victims or bind, called with JSON over HTTP.
mod config;

pub use config::Settings;

use crate::framework::{Candidate, Cluster, Extender, NodeInfo, PodInfo, Rejection, Verdict};
use async_trait::async_trait;
use http_body_util::{BodyExt, Limited};
use keelson_client::net::NetTransport;
use keelson_client::transport::BoxError;
use keelson_machinery::status::FieldError;
use keelson_machinery::tree::items;
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

/// Stands for the plugin in an extender's rejections.
const NAME: &str = "Extender";
/// An answer may repeat thousands of whole nodes.
const ANSWER_BYTES_MAX: usize = 128 << 20;
/// Extenders score up to 10, plugins up to 100.
const SCORE_SCALE: i64 = 10;

struct HttpExtender {
    settings: Settings,
    transport: NetTransport,
    /// The path of `urlPrefix`.
    prefix: String,
    timeout: Duration,
}

/// The extenders in the order in which they are called: the ignorable ones last.
pub fn build(all: Vec<Settings>, errors: &mut Vec<FieldError>) -> Vec<Arc<dyn Extender>> {
    config::validate(&all, errors);
    let mut extenders = Vec::<Arc<dyn Extender>>::new();
    for (n, settings) in all.into_iter().enumerate() {
        let url = json!(settings.url_prefix);
        match HttpExtender::new(settings) {
            Ok(extender) => extenders.push(Arc::new(extender)),
            Err(e) => errors.push(FieldError::invalid(format!("extenders[{n}]"), &url, &e.to_string())),
        }
    }
    extenders.sort_by_key(|extender| extender.is_ignorable());
    extenders
}

/// A member of an answer. Go ignores the case of names, and extenders rely on that.
fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    let mut members = object.as_object().into_iter().flatten();
    members
        .find(|(key, _)| key.eq_ignore_ascii_case(name))
        .map_or(&Value::Null, |(_, value)| value)
}

/// What the cache knows of a running pod.
fn victim(pod: &PodInfo, node: &str) -> Value {
    json!({"metadata": {"name": pod.name(), "namespace": pod.namespace(), "uid": pod.uid(),
            "labels": pod.labels.labels.iter().collect::<Value>()},
        "spec": {"nodeName": node, "priority": pod.priority()}})
}

impl HttpExtender {
    fn new(settings: Settings) -> Result<Self, BoxError> {
        Ok(HttpExtender {
            prefix: settings
                .url_prefix
                .parse::<http::Uri>()?
                .path()
                .trim_end_matches('/')
                .to_owned(),
            transport: NetTransport::for_connection(
                keelson_client::Connection::from(settings.connection()?).with_environment_proxies(),
            )?,
            timeout: settings.timeout()?,
            settings,
        })
    }

    async fn exchange(&self, verb: &str, body: String) -> Result<Result<Value, u16>, BoxError> {
        let request = http::Request::post(format!("{}/{verb}", self.prefix)).header("content-type", "application/json");
        let response = self.transport.call(request.body(body.into())?).await?;
        if response.status() != 200 {
            return Ok(Err(response.status().as_u16()));
        }
        let body = Limited::new(
            response.into_body().map_err(std::io::Error::other).boxed(),
            ANSWER_BYTES_MAX,
        );
        Ok(Ok(serde_json::from_slice(&body.collect().await?.to_bytes())?))
    }

    async fn call(&self, verb: &str, body: String) -> Result<Value, String> {
        let url = format!("{}/{verb}", self.name().trim_end_matches('/'));
        let answer = tokio::time::timeout(self.timeout, self.exchange(verb, body))
            .await
            .map_err(|_| format!("Post {url:?}: context deadline exceeded"))?
            .map_err(|e| format!("Post {url:?}: {e}"))?
            .map_err(|code| format!("failed {verb} with extender at URL {url}, code {code}"))?;
        match field(&answer, "Error").as_str() {
            None | Some("") => Ok(answer),
            Some(error) => Err(error.to_owned()),
        }
    }

    /// Objects are passed on as the API server sent them.
    fn arguments(&self, pod: &PodInfo, nodes: &[&NodeInfo]) -> String {
        let pod = pod.json().unwrap_or("null");
        if self.settings.node_cache_capable {
            let names: Value = nodes.iter().map(|node| node.name()).collect();
            return format!(r#"{{"Pod":{pod},"Nodes":null,"NodeNames":{names}}}"#);
        }
        let nodes = nodes
            .iter()
            .filter_map(|node| node.node.json.as_deref())
            .collect::<Vec<_>>()
            .join(",");
        format!(r#"{{"Pod":{pod},"Nodes":{{"metadata":{{}},"items":[{nodes}]}},"NodeNames":null}}"#)
    }

    fn candidate(&self, name: &str, answer: &Value, cluster: &Cluster) -> Result<Candidate, String> {
        let node = cluster
            .node(name)
            .ok_or_else(|| format!("nodeinfo not found for node name {name:?}"))?;
        let victims = items(field(answer, "Pods")).iter().map(|pod| {
            let (url, uid) = (self.name(), field(pod, "UID").as_str().unwrap_or_default());
            node.pods.iter().find(|pod| pod.uid() == uid).cloned().ok_or_else(|| {
                format!(
                    "extender: {url} claims to preempt pod (UID: {uid}) on node: {name}, \
                     but the pod is not found on that node"
                )
            })
        });
        let mut victims = victims.collect::<Result<Vec<_>, _>>()?;
        victims.sort_by_key(|pod| (std::cmp::Reverse(pod.priority()), pod.started_s, pod.id));
        victims.dedup_by_key(|pod| pod.id);
        Ok(Candidate {
            node: name.into(),
            victims,
            violations: field(answer, "NumPDBViolations").as_u64().unwrap_or(0) as usize,
        })
    }
}

#[async_trait]
impl Extender for HttpExtender {
    fn name(&self) -> &str {
        &self.settings.url_prefix
    }

    fn is_interested(&self, pod: &PodInfo) -> bool {
        // The API server copies limits to missing requests.
        let managed = &self.settings.managed_resources;
        managed.is_empty()
            || managed
                .iter()
                .any(|resource| pod.class.requests.get(&resource.name) > 0)
    }

    fn is_ignorable(&self) -> bool {
        self.settings.ignorable
    }

    async fn filter(&self, pod: &PodInfo, nodes: &[&NodeInfo]) -> Result<Vec<Verdict>, String> {
        if self.settings.filter_verb.is_empty() {
            return Ok(vec![Ok(()); nodes.len()]);
        }
        let answer = self
            .call(&self.settings.filter_verb, self.arguments(pod, nodes))
            .await?;
        let mut passed: HashSet<_> = match field(&answer, "NodeNames") {
            Value::Array(names) if self.settings.node_cache_capable => names.iter().filter_map(Value::as_str).collect(),
            _ => items(field(field(&answer, "Nodes"), "items"))
                .iter()
                .filter_map(|node| node["metadata"]["name"].as_str())
                .collect(),
        };
        let verdict = |node: &&NodeInfo| {
            let reason = |list| field(&answer, list)[node.name()].as_str().map(str::to_owned);
            match (reason("FailedAndUnresolvableNodes"), reason("FailedNodes")) {
                _ if passed.remove(node.name()) => Ok(()),
                (Some(why), _) => Err(Rejection::unresolvable(NAME, why)),
                (None, Some(why)) => Err(Rejection::unschedulable(NAME, why)),
                (None, None) => Err(Rejection::unresolvable(
                    NAME,
                    "node(s) were filtered out by an extender",
                )),
            }
        };
        let verdicts = nodes.iter().map(verdict).collect();
        match passed.iter().min() {
            Some(name) => Err(format!(
                "extender {:?} claims a filtered node {name:?} which is not found in the input node list",
                self.name()
            )),
            None => Ok(verdicts),
        }
    }

    async fn prioritize(&self, pod: &PodInfo, nodes: &[&NodeInfo]) -> Result<Vec<i64>, String> {
        if self.settings.prioritize_verb.is_empty() {
            return Ok(vec![0; nodes.len()]);
        }
        let answer = self
            .call(&self.settings.prioritize_verb, self.arguments(pod, nodes))
            .await?;
        let scores: HashMap<_, _> = items(&answer)
            .iter()
            .filter_map(|entry| field(entry, "Host").as_str().zip(field(entry, "Score").as_i64()))
            .collect();
        let weight = self.settings.weight.saturating_mul(SCORE_SCALE);
        Ok(nodes
            .iter()
            .map(|node| scores.get(node.name()).map_or(0, |score| score.saturating_mul(weight)))
            .collect())
    }

    async fn preempt(
        &self,
        pod: &PodInfo,
        candidates: &[Candidate],
        cluster: &Cluster,
    ) -> Result<Vec<Candidate>, String> {
        if self.settings.preempt_verb.is_empty() {
            return Ok(candidates.to_vec());
        }
        let (member, describe): (_, fn(&PodInfo, &str) -> Value) = match self.settings.node_cache_capable {
            true => ("NodeNameToMetaVictims", |pod, _| json!({"UID": pod.uid()})),
            false => ("NodeNameToVictims", victim),
        };
        let mut proposed = json!({});
        for Candidate {
            node,
            victims,
            violations,
        } in candidates
        {
            let pods: Value = victims.iter().map(|pod| describe(pod, node)).collect();
            proposed[&**node] = json!({"Pods": pods, "NumPDBViolations": violations});
        }
        let body = format!(r#"{{"Pod":{},"{member}":{proposed}}}"#, pod.json().unwrap_or("null"));
        let answer = self.call(&self.settings.preempt_verb, body).await?;
        let mut accepted = Vec::new();
        for (node, victims) in field(&answer, "NodeNameToMetaVictims")
            .as_object()
            .into_iter()
            .flatten()
        {
            let candidate = self.candidate(node, victims, cluster)?;
            if !candidate.victims.is_empty() {
                accepted.push(candidate);
            } else if !self.is_ignorable() {
                return Err(format!("expected at least one victim pod on node {node:?}"));
            }
        }
        Ok(accepted)
    }

    async fn bind(&self, pod: &PodInfo, node: &str) -> Result<bool, String> {
        if self.settings.bind_verb.is_empty() {
            return Ok(false);
        }
        let binding =
            json!({"PodName": pod.name(), "PodNamespace": pod.namespace(), "PodUID": pod.uid(), "Node": node});
        self.call(&self.settings.bind_verb, binding.to_string())
            .await
            .map(|_| true)
    }
}
