//! Expressions of `expressions.txt` over the object of `object.json`, each with what the Go implementation of Kubernetes
//! 1.35 makes of it: `! ` is an issue of the compiler with its place; else there is the type, the cost at most and in
//! fact, and after `= ` the value or after `? ` the error. The costs that depend on the length of a name are those of 1.37.
#![allow(clippy::unwrap_used)]
use keelson_cel::decl::Decl;
use keelson_cel::{Env, Expression, Value, from_json, show};
use keelson_machinery::go_text::{float, quote};
use keelson_machinery::structural::Schema;
use serde_json::Value as Json;
use std::sync::Arc;

const COST_MAX: u64 = 1_000_000;

#[test]
fn expressions_mean_what_they_mean_upstream() {
    let object: Json = serde_json::from_str(include_str!("object.json")).unwrap();
    let schema = Schema::from_json(&object["schema"]).unwrap();
    let decl = Arc::new(Decl::from_schema(&schema, true).unwrap());
    let (mut wrong, mut count) = (String::new(), 0);
    let mut lines = include_str!("expressions.txt").lines().peekable();
    while let Some(text) = lines.next() {
        let mut wanted = Vec::new();
        while let Some(line) = lines.next_if(|l| l.starts_with("  ")) {
            wanted.push(line.trim_start().to_owned());
        }
        let found = answer(&decl, &object["self"], text);
        if found != wanted {
            wrong.push_str(&format!("{text}\n  wanted {wanted:?}\n  found  {found:?}\n"));
        }
        count += 1;
    }
    assert!(count > 500);
    assert!(wrong.is_empty(), "{wrong}");
}

fn answer(decl: &Arc<Decl>, object: &Json, text: &str) -> Vec<String> {
    let env = Env::new().with_root("self", decl, "selfType", false);
    let compiled = match Expression::compile(&env, text) {
        Ok(compiled) => compiled,
        Err(issues) => {
            let all = issues.to_string();
            let own = all.lines().filter(|l| !l.starts_with(" | "));
            return own
                .map(|l| format!("! {}", l.trim_start_matches("ERROR: <input>:")))
                .collect();
        }
    };
    let output = compiled.output();
    let program = match compiled.program() {
        Ok(program) => program,
        Err(why) => return vec![format!("{output} 0/0 ? program: {why}")],
    };
    let variables = [from_json(object, Some(decl)).unwrap()];
    let run = program.run(&variables, COST_MAX);
    let value = match run.value {
        Ok(value) => format!("= {}", shown(&value)),
        Err(why) => format!("? {why}"),
    };
    let most = compiled.cost_max(Some(decl));
    vec![format!("{output} {most}/{} {value}", run.cost)]
}

/// So that values of different types look different.
fn shown(value: &Value) -> String {
    match value {
        Value::Uint(u) => format!("{u}u"),
        Value::Double(f) => format!("{}d", float(*f)),
        Value::String(text) => quote(text),
        Value::Optional(Some(inner)) => format!("some({})", shown(inner)),
        Value::Optional(None) => "none".into(),
        Value::List(list) => {
            let items = list
                .iter()
                .map(|item| item.map_or_else(|e| e.to_string(), |v| shown(&v)));
            format!("[{}]", items.collect::<Vec<_>>().join(", "))
        }
        Value::Map(map) => {
            let entry = |key: &Value| match map.get(key) {
                Ok(Some(value)) => format!("{}: {}", shown(key), shown(&value)),
                _ => shown(key),
            };
            let mut entries: Vec<String> = map.keys().iter().map(entry).collect();
            entries.sort();
            format!("{{{}}}", entries.join(", "))
        }
        other => show(other),
    }
}
