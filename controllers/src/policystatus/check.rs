//! Compiles a policy's expressions with the variables that admission gives them.
use keelson_cel::admission::{Compiler, Purpose};
use keelson_cel::decl::Decl;
use keelson_cel::{Env, Expression};
use keelson_machinery::tree::{items, text};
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
                .filter_map(|(kind, env)| Some(format!("{kind}: {}\n", Expression::compile(env, source).err()?)));
            let warning = found.collect::<Vec<_>>().join("\n");
            if !warning.is_empty() {
                warnings.push(json!({"fieldRef": format!("spec.validations[{i}].{field}"), "warning": warning}));
            }
        }
    }
    warnings
}

fn environment(spec: &Value, object: &Arc<Decl>, params: Option<&Arc<Decl>>) -> Env {
    let mut compiler = Compiler::typed(object, params);
    for variable in items(&spec["variables"]) {
        compiler.add_variable(text(&variable["name"]), text(&variable["expression"]));
    }
    compiler.env(Purpose::Condition)
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_cel::decl::Kind;

    #[test]
    fn expressions_are_checked_against_their_variables() {
        let kinds = BTreeMap::from([(
            "Thing".to_owned(),
            Arc::new(Decl::object("Thing", [("color", Decl::new(Kind::String))])),
        )]);
        let variables = json!([{"name": "a", "expression": "object.color"},
            {"name": "b", "expression": "[size(variables.a)]"}]);
        for (source, expected) in [
            ("object == oldObject && variables.b[0] > 1", ""),
            ("request.namespace == namespaceObject.metadata.labels['a']", ""),
            ("variables.b[0] > '1'", "applied to '(int, string)'"),
            ("object.size > 1", "Thing: ERROR: <input>:1:7: undefined field 'size'"),
            ("params.limit > 1", "undeclared reference to 'params'"),
            ("authorizer.path('/').check('get').allowed()", ""),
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
