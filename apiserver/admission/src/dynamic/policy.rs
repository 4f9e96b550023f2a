//! What validating and mutating policies share: their compiled form, and which bindings apply to a request.
use super::matching::{Matcher, conditions};
use super::params::{ParamKind, ParamRef};
use super::review::Review;
use keelson_cel::admission::{Compiled, Compiler, Purpose, Variable};
use keelson_kinds::Kind;
use keelson_machinery::tree::{items, text};
use serde_json::Value;
use smallvec::{SmallVec, smallvec};
use std::sync::Arc;

/// The cost budget of a policy for one binding and one parameter object.
pub const BUDGET: u64 = 10_000_000;

pub struct Validation {
    pub condition: Compiled,
    pub message_expression: Option<Compiled>,
    /// Used if the expression gives no usable message.
    pub message: String,
    pub reason: String,
}

/// A ValidatingAdmissionPolicy or a MutatingAdmissionPolicy.
pub struct Policy {
    pub name: String,
    pub matcher: Arc<Matcher>,
    param_kind: Option<ParamKind>,
    pub fails_open: bool,
    pub reads_namespace: bool,
    pub conditions: Vec<Compiled>,
    pub variables: Vec<Variable>,
    pub validations: Vec<Validation>,
    /// By the whole key of the audit annotation.
    pub annotations: Vec<(String, Compiled)>,
    pub mutations: Vec<(Purpose, Compiled)>,
    pub reinvokes: bool,
}

pub struct Binding {
    pub name: String,
    pub policy: String,
    matcher: Arc<Matcher>,
    param_ref: Option<ParamRef>,
    /// `Deny`, `Warn` and `Audit`.
    pub actions: Vec<String>,
}

/// A policy with its bindings, of which there is at least one.
pub struct Bound {
    pub policy: Arc<Policy>,
    pub bindings: SmallVec<[Arc<Binding>; 1]>,
}

/// A policy that matches a request.
pub struct Match<'a> {
    /// The version in which it sees the object.
    pub kind: &'a Kind,
    param_kind: Option<&'a Arc<Kind>>,
}

impl Policy {
    pub fn new(name: &str, spec: &Value) -> Self {
        let param_kind = ParamKind::new(&spec["paramKind"]);
        let mut compiler = Compiler::new(param_kind.is_some());
        for variable in items(&spec["variables"]) {
            compiler.add_variable(text(&variable["name"]), text(&variable["expression"]));
        }
        let compile = |source: &Value, purpose| compiler.compile(text(source), purpose);
        let validation = |v: &Value| Validation {
            condition: compile(&v["expression"], Purpose::Condition),
            message_expression: v
                .get("messageExpression")
                .map(|source| compile(source, Purpose::Message)),
            message: match text(&v["message"]).trim() {
                "" => format!("failed expression: {}", text(&v["expression"]).trim()),
                message => message.to_owned(),
            },
            reason: text(&v["reason"]).to_owned(),
        };
        let annotation = |a: &Value| {
            (
                format!("{name}/{}", text(&a["key"])),
                compile(&a["valueExpression"], Purpose::Annotation),
            )
        };
        let mutation = |m: &Value| {
            let (purpose, field) = match text(&m["patchType"]) {
                "JSONPatch" => (Purpose::JsonPatch, "jsonPatch"),
                _ => (Purpose::ApplyConfiguration, "applyConfiguration"),
            };
            (purpose, compile(&m[field]["expression"], purpose))
        };
        Policy {
            name: name.to_owned(),
            matcher: Matcher::of_policy(&spec["matchConstraints"]),
            param_kind,
            fails_open: spec["failurePolicy"] == "Ignore",
            // A false positive costs only one read.
            reads_namespace: spec.to_string().contains("namespaceObject"),
            conditions: conditions(spec, &compiler),
            validations: items(&spec["validations"]).iter().map(validation).collect(),
            annotations: items(&spec["auditAnnotations"]).iter().map(annotation).collect(),
            mutations: items(&spec["mutations"]).iter().map(mutation).collect(),
            reinvokes: spec["reinvocationPolicy"] == "IfNeeded",
            variables: compiler.into_variables(),
        }
    }

    /// Matches the policy's own constraints. An error falls under the failure policy.
    pub async fn matches<'a>(&self, review: &mut Review<'a>, object: &Value) -> Result<Option<Match<'a>>, String> {
        let failed = |why: String| format!("failed to configure policy: {why}");
        let Some(kind) = review
            .matches(&self.matcher, object)
            .await
            .map_err(|e| failed(e.message))?
        else {
            return Ok(None);
        };
        let param_kind = self
            .param_kind
            .as_ref()
            .map(|kind| kind.resolve(review.catalogue))
            .transpose()
            .map_err(failed)?;
        Ok(Some(Match { kind, param_kind }))
    }
}

impl Binding {
    pub fn new(name: &str, spec: &Value) -> Self {
        Binding {
            name: name.to_owned(),
            policy: text(&spec["policyName"]).to_owned(),
            matcher: Matcher::of_policy(&spec["matchResources"]),
            param_ref: ParamRef::new(&spec["paramRef"]),
            actions: items(&spec["validationActions"])
                .iter()
                .map(|action| text(action).to_owned())
                .collect(),
        }
    }

    /// The value of `params` for each evaluation; none if the binding does not apply.
    pub async fn params<'a>(
        &self,
        review: &mut Review<'a>,
        matched: &Match<'a>,
        object: &Value,
    ) -> Result<SmallVec<[Value; 1]>, String> {
        let failed = |why: String| format!("failed to configure binding: {why}");
        if review
            .matches(&self.matcher, object)
            .await
            .map_err(|e| failed(e.message))?
            .is_none()
        {
            return Ok(SmallVec::new());
        }
        let params: SmallVec<[Value; 1]> = match (matched.param_kind, &self.param_ref) {
            (Some(kind), Some(reference)) => Box::pin(reference.collect(review, kind)).await.map_err(failed)?.into(),
            _ => smallvec![Value::Null],
        };
        // Here, so that a failed conversion falls under the failure policy.
        if !params.is_empty() && matched.kind.id != review.request.resource.id {
            let view = review.view(matched.kind, object).await;
            view.map_err(|e| failed(format!("failed to convert object version: {}", e.message)))?;
        }
        Ok(params)
    }
}
