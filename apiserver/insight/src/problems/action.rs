//! What a reader can do about a problem. Every command that a problem suggests is built here.

use super::problem::{Subject, word};
use serde::Serialize;
use serde_json::{Value, json};
use std::fmt::Display;

/// The type of an action, by which a client chooses how to offer it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum ActionType {
    Logs,
    History,
    Undo,
    Describe,
    /// It prints an object that cannot be edited, and has to be created again.
    Manifest,
    Edit,
    Patch,
    Delete,
    RemoveFinalizer,
    ExplainScheduling,
    List,
    /// Its command has placeholders in capitals.
    Create,
    /// Its command runs as root on a node, and may have placeholders in capitals.
    OnNode,
    /// Its command changes a test cluster.
    Simulate,
}

/// A command that shows more of a problem, or repairs it.
#[derive(Clone, Debug, Serialize)]
pub struct Action {
    #[serde(rename = "type")]
    pub action_type: ActionType,
    pub description: String,
    pub command: String,
    /// The object that it acts on. That of a list has no name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub object: Option<Subject>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub container: String,
    /// The revision of the change that it undoes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<u64>,
    /// The merge patch that it applies.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub patch: Value,
}

impl Action {
    fn new(action_type: ActionType, command: String, object: Option<Subject>) -> Action {
        Action {
            action_type,
            description: String::new(),
            command,
            object,
            container: String::new(),
            revision: None,
            patch: Value::Null,
        }
    }

    /// Lists the objects of a kind. `namespace` is empty for a kind that has none.
    pub fn list(kind: &str, namespace: &str, flags: &str) -> Action {
        let object = Subject::new(kind, namespace, "");
        let command = format!("kubectl get {}{} {flags}", kind.to_lowercase(), object.namespace_flag());
        Action::new(ActionType::List, command.trim_end().into(), Some(object))
    }

    /// Lists the usage of all pods.
    pub fn usage() -> Action {
        let pods = Subject::new("Pod", "", "");
        Action::new(ActionType::List, "keelson usage -A".into(), Some(pods))
    }

    /// Runs `keelson` with these arguments on a node.
    pub fn on_node(arguments: &str) -> Action {
        Action::new(ActionType::OnNode, format!("keelson {arguments}"), None)
    }

    /// Returns the verb that the action needs on its object.
    pub fn verb(&self) -> &'static str {
        match self.action_type {
            ActionType::Edit | ActionType::Patch | ActionType::RemoveFinalizer => "patch",
            ActionType::Undo => "update",
            ActionType::Delete => "delete",
            ActionType::Create => "create",
            ActionType::List | ActionType::History => "list",
            _ => "get",
        }
    }
}

impl Subject {
    fn namespace_flag(&self) -> String {
        match self.namespace.as_str() {
            "" => String::new(),
            namespace => format!(" -n {namespace}"),
        }
    }

    /// Returns an action whose command is `start`, this object, and `flags`.
    fn action(&self, action_type: ActionType, start: &str, flags: &str) -> Action {
        let mut kind = self.kind.to_lowercase();
        if !self.group.is_empty() {
            kind = format!("{kind}.{}", self.group);
        }
        let command = format!("{start} {kind}/{}{} {flags}", self.name, self.namespace_flag());
        Action::new(action_type, command.trim_end().into(), Some(self.clone()))
    }

    /// Reads the log of a pod or of a Job. An empty `container` stands for all.
    pub fn logs(&self, container: &str) -> Action {
        let container = word(container);
        let flags = if container.is_empty() {
            String::new()
        } else {
            format!("-c {container}")
        };
        Action {
            container,
            ..self.action(ActionType::Logs, "keelson logs", &flags)
        }
    }

    pub fn history(&self) -> Action {
        self.action(ActionType::History, "keelson history", "")
    }

    /// Restores the version before the change that has `revision`.
    pub fn undo(&self, revision: u64, previous_revision: u64) -> Action {
        Action {
            revision: Some(revision),
            ..self.action(ActionType::Undo, "keelson undo", &format!("--to {previous_revision}"))
        }
    }

    pub fn describe(&self) -> Action {
        self.action(ActionType::Describe, "kubectl describe", "")
    }

    pub fn edit(&self) -> Action {
        self.action(ActionType::Edit, "kubectl edit", "")
    }

    pub fn delete(&self) -> Action {
        self.action(ActionType::Delete, "kubectl delete", "")
    }

    pub fn manifest(&self) -> Action {
        self.action(ActionType::Manifest, "kubectl get", "-o yaml")
    }

    /// Sets a field of the spec to false.
    pub fn switch_off(&self, field: &'static str) -> Action {
        let patch = json!({"spec": {field: false}});
        let flags = format!("--type merge -p '{patch}'");
        Action {
            patch,
            ..self.action(ActionType::Patch, "kubectl patch", &flags)
        }
    }

    /// Removes the finalizer at this index, and fails if another one is there by then.
    pub fn remove_finalizer(&self, index: usize, finalizer: &str) -> Action {
        let path = format!("/metadata/finalizers/{index}");
        let parts: Vec<String> = finalizer.splitn(2, '/').map(word).collect();
        let patch = json!([{"op": "test", "path": path, "value": parts.join("/")}, {"op": "remove", "path": path}]);
        let flags = format!("--type json -p '{patch}'");
        self.action(ActionType::RemoveFinalizer, "kubectl patch", &flags)
    }

    pub fn explain_scheduling(&self) -> Action {
        self.action(ActionType::ExplainScheduling, "keelson explain", "")
    }

    /// Creates this object. `form` is the subcommand of `kubectl create`.
    pub fn create(&self, form: &str, flags: &str) -> Action {
        let command = format!("kubectl create {form} {}{} {flags}", self.name, self.namespace_flag());
        Action::new(ActionType::Create, command.trim_end().into(), Some(self.clone()))
    }

    /// Switches a simulated node on.
    pub fn power_on(&self) -> Action {
        let command = format!("keelson test node on {}", self.name);
        Action::new(ActionType::Simulate, command, None)
    }

    /// Returns the step that corrects the pod spec of a workload. Most of that cannot be edited in a Pod or a Job.
    pub fn correct_pods(&self, advice: impl Display) -> NextStep {
        if matches!(self.kind.as_str(), "Pod" | "Job") {
            NextStep::new(format!("{advice}, and replace the {}", self.kind), self.manifest())
        } else {
            NextStep::new(advice, self.edit())
        }
    }
}

/// The advice of a problem: sentences, and the actions whose commands they quote.
#[derive(Clone, Debug, Default)]
pub struct NextStep {
    pub text: String,
    pub actions: Vec<Action>,
}

impl NextStep {
    pub fn new(advice: impl Display, action: Action) -> NextStep {
        NextStep::default().and(advice, action)
    }

    /// Adds a sentence that ends with the command of `action`.
    pub fn and(mut self, advice: impl Display, action: Action) -> NextStep {
        let description = crate::excerpt(&advice.to_string(), 400);
        self.append(NextStep {
            text: format!("{description}: `{}`.", action.command),
            actions: vec![Action { description, ..action }],
        });
        self
    }

    /// Puts `action` in the place of those of its type, and keeps their descriptions.
    pub fn replace(&mut self, action: Action) {
        for old in self
            .actions
            .iter_mut()
            .filter(|old| old.action_type == action.action_type)
        {
            self.text = self
                .text
                .replace(&format!("`{}`", old.command), &format!("`{}`", action.command));
            *old = Action {
                description: std::mem::take(&mut old.description),
                ..action.clone()
            };
        }
    }

    /// Says in the text that the reader may not run the command of `action`.
    pub fn mark_forbidden(&mut self, action: &Action) {
        let quoted = format!("`{}`", action.command);
        let marked = format!("{quoted} (ask an administrator).");
        self.text = self.text.replace(&format!("{quoted}."), &marked);
    }

    pub fn append(&mut self, other: NextStep) {
        if !self.text.is_empty() {
            self.text.push(' ');
        }
        self.text += &other.text;
        self.actions.extend(other.actions);
    }
}

/// Advice without a command.
impl From<&'static str> for NextStep {
    fn from(advice: &'static str) -> NextStep {
        NextStep {
            text: format!("{advice}."),
            actions: Vec::new(),
        }
    }
}
