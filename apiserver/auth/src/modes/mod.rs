//! The chain of authorizers: the first that allows or denies decides
//! (upstream: pkg/kubeapiserver/authorizer and apiserver/pkg/authorization/union).
mod config;
mod webhook;

use super::node::{self, Node};
use super::rbac::{MASTERS, Rbac};
use super::rule::Rule;
use super::{Authorizer, Decision};
use crate::Verdict;
use arc_swap::ArcSwap;
use keelson_api_common::reload::{Apply, Reloader};
use keelson_api_common::{Attributes, UserInfo, config_file};
use keelson_kinds::objects::Caches;
use keelson_machinery::status::aggregate;
use keelson_webhooks::EgressSelector;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;

const RELOADS: &str = "apiserver_authorization_config_controller_automatic_reloads_total";

/// A type of authorizer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Deserialize)]
pub enum Mode {
    Node,
    #[serde(rename = "RBAC")]
    Rbac,
    Webhook,
    AlwaysAllow,
    AlwaysDeny,
}

struct Link {
    mode: Mode,
    /// Set for [`Mode::Webhook`] alone.
    webhook: Option<webhook::Webhook>,
}

fn local_modes(chain: &[Link]) -> BTreeSet<Mode> {
    chain
        .iter()
        .map(|link| link.mode)
        .filter(|mode| *mode != Mode::Webhook)
        .collect()
}

/// Asks one after the other. The group `system:masters` may do everything whatever the modes are, so that a broken
/// policy can be mended.
pub struct Modes {
    chain: ArcSwap<Vec<Link>>,
    node: Node,
    rbac: Rbac,
}

fn is_master(user: &UserInfo) -> bool {
    user.groups.iter().any(|g| g == MASTERS)
}

impl Modes {
    /// Builds the chain, and follows its file if it has one.
    pub fn start(
        modes: &[Mode],
        options: &super::Options,
        caches: &Arc<dyn Caches>,
        rbac: Rbac,
        egress: &EgressSelector,
        reloader: &Reloader,
    ) -> Result<Arc<Self>, String> {
        let new = |chain: Vec<Link>| -> Result<_, String> {
            let node = match local_modes(&chain).contains(&Mode::Node) {
                true => Node::start(caches).map_err(|e| e.message)?,
                false => Node::default(),
            };
            Ok(Arc::new(Modes {
                chain: ArcSwap::from_pointee(chain),
                node,
                rbac,
            }))
        };
        let Some(path) = &options.authorization_config else {
            return new(config::from_flags(
                modes,
                options.authorization_webhook.as_ref(),
                egress,
            )?);
        };
        let bytes = config_file::contents(path)?;
        let modes = new(config::parse(&bytes, egress).map_err(|e| format!("{}: {e}", path.display()))?)?;
        let egress = egress.clone();
        let followed = modes.clone();
        let apply: Apply = Box::new(move |bytes| Box::pin(std::future::ready(followed.reload(&bytes, &egress))));
        reloader.follow(path.clone(), bytes, RELOADS, apply);
        Ok(modes)
    }

    fn reload(&self, bytes: &[u8], egress: &EgressSelector) -> Result<(), String> {
        let chain = config::parse(bytes, egress)?;
        if local_modes(&chain) != local_modes(&self.chain.load()) {
            return Err("non-webhook authorizer types must not change".into());
        }
        self.chain.store(Arc::new(chain));
        Ok(())
    }

    pub fn has(&self, mode: Mode) -> bool {
        self.chain.load().iter().any(|link| link.mode == mode)
    }

    /// The futures that wait are boxed, so that a request which RBAC decides does not pay for their size.
    async fn ask(&self, link: &Link, a: &Attributes) -> Verdict {
        match (link.mode, &link.webhook) {
            (_, Some(webhook)) => Box::pin(webhook.authorize(a)).await,
            (Mode::Node, _) if node::name_of(&a.user).is_some() => Box::pin(self.node.authorize(a)).await,
            (Mode::Node | Mode::Webhook, _) => Verdict::new(Decision::NoOpinion, ""),
            (Mode::Rbac, _) => self.rbac.decide(a),
            (Mode::AlwaysAllow, _) => Verdict::new(Decision::Allow, ""),
            (Mode::AlwaysDeny, _) => Verdict::new(Decision::NoOpinion, "Everything is forbidden."),
        }
    }
}

#[async_trait::async_trait]
impl Authorizer for Modes {
    async fn authorize(&self, a: &Attributes) -> Verdict {
        if is_master(&a.user) {
            return Verdict::new(Decision::Allow, "");
        }
        let (mut reasons, mut errors) = (Vec::new(), Vec::new());
        for link in self.chain.load_full().iter() {
            let answer = self.ask(link, a).await;
            if answer.decision != Decision::NoOpinion {
                return answer;
            }
            reasons.extend(Some(answer.reason).filter(|reason| !reason.is_empty()));
            errors.extend(answer.error);
        }
        Verdict {
            decision: Decision::NoOpinion,
            reason: reasons.join("\n"),
            error: aggregate(&errors),
        }
    }

    fn rules_for(&self, user: &UserInfo, namespace: &str) -> Value {
        let mut status = json!({"resourceRules": [], "nonResourceRules": [], "incomplete": false});
        if self.has(Mode::Rbac) || is_master(user) {
            status = self.rbac.rules_for(user, namespace);
        }
        if self.has(Mode::AlwaysAllow) {
            for (list, rule) in [
                ("resourceRules", Rule::everything()),
                ("nonResourceRules", Rule::every_path()),
            ] {
                if let Some(rules) = status[list].as_array_mut() {
                    rules.push(rule.review());
                }
            }
        }
        let error_of = |link: &Link| match link.mode {
            Mode::Node => node::name_of(user).and(Some("node authorizer does not support user rule resolution")),
            Mode::Webhook => Some("webhook authorizer does not support user rule resolution"),
            Mode::Rbac => status["evaluationError"].as_str(),
            Mode::AlwaysAllow | Mode::AlwaysDeny => None,
        };
        let mut errors: Vec<String> = self
            .chain
            .load()
            .iter()
            .filter_map(error_of)
            .map(str::to_owned)
            .collect();
        errors.dedup();
        if let Some(error) = aggregate(&errors) {
            status["incomplete"] = true.into();
            status["evaluationError"] = error.into();
        }
        status
    }
}
