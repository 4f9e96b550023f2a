//! The authorizers of this server, in the order in which they are asked: the first that allows decides
//! (upstream: pkg/kubeapiserver/authorizer and apiserver/pkg/authorization/union).
use super::node::{self, Node};
use super::rbac::{MASTERS, Rbac};
use super::rule::Rule;
use super::{Answer, Attributes, Authorizer, Decision, UserInfo};
use serde_json::{Value, json};

/// A mode of `--authorization-mode` that this server has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Node,
    Rbac,
    AlwaysAllow,
    AlwaysDeny,
}

/// Asks one after the other. The group `system:masters` may do everything whatever the modes are, so that a broken
/// policy can be mended.
pub struct Modes {
    modes: Vec<Mode>,
    node: Node,
    rbac: Rbac,
}

fn is_master(user: &UserInfo) -> bool {
    user.groups.iter().any(|g| g == MASTERS)
}

impl Modes {
    /// `node` and `rbac` are asked only where `modes` has them.
    pub fn new(modes: Vec<Mode>, node: Node, rbac: Rbac) -> Self {
        Modes { modes, node, rbac }
    }

    async fn ask(&self, mode: Mode, a: &Attributes) -> Answer {
        match mode {
            Mode::Node => self.node.authorize(a).await,
            Mode::Rbac => self.rbac.decide(a),
            Mode::AlwaysAllow => Answer::new(Decision::Allow, ""),
            Mode::AlwaysDeny => Answer::new(Decision::NoOpinion, "Everything is forbidden."),
        }
    }
}

#[async_trait::async_trait]
impl Authorizer for Modes {
    async fn authorize(&self, a: &Attributes) -> Answer {
        if is_master(&a.user) {
            return Answer::new(Decision::Allow, "");
        }
        let mut reasons = Vec::new();
        for mode in &self.modes {
            let answer = self.ask(*mode, a).await;
            if answer.decision != Decision::NoOpinion {
                return answer;
            }
            reasons.extend(Some(answer.reason).filter(|reason| !reason.is_empty()));
        }
        Answer::new(Decision::NoOpinion, reasons.join("\n"))
    }

    fn rules_for(&self, user: &UserInfo, namespace: &str) -> Value {
        let mut status = json!({"resourceRules": [], "nonResourceRules": [], "incomplete": false});
        if self.modes.contains(&Mode::Rbac) || is_master(user) {
            status = self.rbac.rules_for(user, namespace);
        }
        if self.modes.contains(&Mode::AlwaysAllow) {
            for (list, rule) in [
                ("resourceRules", Rule::everything()),
                ("nonResourceRules", Rule::every_path()),
            ] {
                if let Some(rules) = status[list].as_array_mut() {
                    rules.push(rule.review());
                }
            }
        }
        if self.modes.contains(&Mode::Node) && node::name_of(user).is_some() {
            let why = "node authorizer does not support user rule resolution";
            status["incomplete"] = true.into();
            status["evaluationError"] = match status["evaluationError"].as_str() {
                None => why.into(),
                Some(more) => format!("[{why}, {more}]").into(),
            };
        }
        status
    }
}
