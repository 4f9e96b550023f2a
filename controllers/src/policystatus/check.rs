//! Compiles a policy's expressions with the variables that admission gives them.
use crate::common::untyped::{items, text};
use keelson_cel::decl::{Decl, Kind, Order};
use keelson_cel::{Env, Expression, Type};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The `expressionWarnings` of a policy. `kinds` are the types of `object`, by the name that a warning shows.
pub fn warnings(spec: &Value, kinds: &BTreeMap<String, Arc<Decl>>, params: Option<&Arc<Decl>>) -> Vec<Value> {
    let envs: Vec<_> = kinds
        .iter()
        .map(|(kind, object)| (kind, environment(spec, object, params)))
        .collect();
    let mut warnings = Vec::new();
    for (i, validation) in items(&spec["validations"]).iter().enumerate() {
        for field in ["expression", "messageExpression"] {
            let Some(source) = validation[field].as_str().filter(|source| !source.is_empty()) else {
                continue;
            };
            let found = envs
                .iter()
                .filter_map(|(kind, env)| Some(format!("{kind}: {}\n", issues(env, source)?)));
            let warning = found.collect::<Vec<_>>().join("\n");
            if !warning.is_empty() {
                warnings.push(json!({"fieldRef": format!("spec.validations[{i}].{field}"), "warning": warning}));
            }
        }
    }
    warnings
}

fn issues(env: &Env, source: &str) -> Option<String> {
    let issues = Expression::compile(env, source).err()?;
    // The checker lacks the functions of `authorizer`, and would blame the expression for each of them.
    if issues
        .iter()
        .any(|issue| issue.message.starts_with("undeclared reference to 'authorizer'"))
    {
        return Some("type checking error: expressions that use 'authorizer' cannot be checked".into());
    }
    Some(issues.to_string())
}

fn environment(spec: &Value, object: &Arc<Decl>, params: Option<&Arc<Decl>>) -> Env {
    let mut env = Env::new()
        .with("object", object)
        .with_root("oldObject", object, "object", false)
        .with("request", &Arc::new(request()))
        .with("namespaceObject", &Arc::new(namespace()));
    if let Some(params) = params {
        env = env.with("params", params);
    }
    let with_variables = |fields| {
        let name = Some("kubernetes.variables".into());
        env.clone()
            .with("variables", &Arc::new(Decl::new(Kind::Object { fields, name })))
    };
    // Each variable sees those before it.
    let mut variables = BTreeMap::new();
    for variable in items(&spec["variables"]) {
        let compiled = Expression::compile(&with_variables(variables.clone()), text(&variable["expression"]));
        let decl = declare(compiled.as_ref().map_or(&Type::Dyn, Expression::output));
        variables.insert(text(&variable["name"]).to_owned(), Arc::new(decl));
    }
    with_variables(variables)
}

/// The type of a variable. As upstream, objects become `dyn`.
fn declare(output: &Type) -> Decl {
    Decl::new(match output {
        Type::Bool => Kind::Bool,
        Type::Int => Kind::Int,
        Type::Double => Kind::Double,
        Type::String => Kind::String,
        Type::Bytes => Kind::Bytes,
        Type::Duration => Kind::Duration,
        Type::Timestamp => Kind::DateTime,
        Type::List(of) => return list(declare(of)),
        Type::Map(entry) if matches!(entry.0, Type::String) => return map(declare(&entry.1)),
        _ => Kind::Any,
    })
}

fn string() -> Decl {
    Decl::new(Kind::String)
}

fn list(of: Decl) -> Decl {
    Decl::new(Kind::List {
        of: Arc::new(of),
        order: Order::Matters,
    })
}

fn map(of: Decl) -> Decl {
    Decl::new(Kind::Map(Arc::new(of)))
}

/// An object with the string fields `strings`, and `others`.
fn object(name: &str, strings: &[&'static str], others: Vec<(&'static str, Decl)>) -> Decl {
    let strings = strings.iter().map(|field| (*field, string()));
    Decl::object(&format!("kubernetes.{name}"), strings.chain(others))
}

fn request() -> Decl {
    let kind = object("GroupVersionKind", &["group", "version", "kind"], vec![]);
    let resource = object("GroupVersionResource", &["group", "version", "resource"], vec![]);
    let user = vec![("groups", list(string())), ("extra", map(list(string())))];
    let others = vec![
        ("kind", kind.clone()),
        ("requestKind", kind),
        ("resource", resource.clone()),
        ("requestResource", resource),
        ("userInfo", object("UserInfo", &["username", "uid"], user)),
        ("dryRun", Decl::new(Kind::Bool)),
        ("options", Decl::new(Kind::Any)),
    ];
    let strings = ["name", "namespace", "operation", "subResource", "requestSubResource"];
    object("AdmissionRequest", &strings, others)
}

fn namespace() -> Decl {
    let metadata = vec![
        ("labels", map(string())),
        ("annotations", map(string())),
        ("finalizers", list(string())),
        ("creationTimestamp", Decl::new(Kind::DateTime)),
        ("deletionTimestamp", Decl::new(Kind::DateTime)),
        ("deletionGracePeriodSeconds", Decl::new(Kind::Int)),
        ("generation", Decl::new(Kind::Int)),
    ];
    let names = ["name", "generateName", "namespace", "UID", "resourceVersion"];
    let metadata = object("NamespaceMetadata", &names, metadata);
    let spec = object("NamespaceSpec", &[], vec![("finalizers", list(string()))]);
    let time = vec![("lastTransitionTime", Decl::new(Kind::DateTime))];
    let condition = object("NamespaceCondition", &["type", "status", "reason", "message"], time);
    let status = object("NamespaceStatus", &["phase"], vec![("conditions", list(condition))]);
    object(
        "Namespace",
        &[],
        vec![("metadata", metadata), ("spec", spec), ("status", status)],
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_are_checked_against_their_variables() {
        let kinds = BTreeMap::from([("Thing".to_owned(), Arc::new(object("Thing", &["color"], vec![])))]);
        let variables = json!([{"name": "a", "expression": "object.color"},
            {"name": "b", "expression": "[size(variables.a)]"}]);
        for (source, expected) in [
            ("object == oldObject && variables.b[0] > 1", ""),
            ("request.namespace == namespaceObject.metadata.labels['a']", ""),
            ("variables.b[0] > '1'", "applied to '(int, string)'"),
            ("object.size > 1", "Thing: ERROR: <input>:1:7: undefined field 'size'"),
            ("params.limit > 1", "undeclared reference to 'params'"),
            ("authorizer.path('/').check('get').allowed()", "cannot be checked"),
        ] {
            let spec = json!({"variables": variables, "validations": [{"expression": source}]});
            let found = json!(warnings(&spec, &kinds, None));
            let warning = text(&found[0]["warning"]);
            assert!(
                warning.contains(expected) && warning.is_empty() == expected.is_empty(),
                "{source}: {warning}"
            );
        }
    }
}
