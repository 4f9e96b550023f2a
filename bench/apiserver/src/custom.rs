//! Custom resources: a kind whose objects are as large as pods, and what many definitions cost.

use crate::client::{Client, Request};
use crate::load::{Plan, Until, run};
use crate::objects::{self, FILLED, WORK};
use crate::report::{Figure, Sample};
use crate::servers::Side;
use crate::work::Creates;
use serde_json::{Map, Value, json};
use std::io;
use std::time::{Duration, Instant};

/// As many as a provider of Crossplane installs.
const DEFINITIONS: usize = 500;
const SERVED_WITHIN: Duration = Duration::from_secs(60);

/// The collection of the custom kind in a namespace.
pub fn widgets(namespace: &str) -> String {
    format!("/apis/bench.example.com/v1/namespaces/{namespace}/widgets")
}

fn widget(namespace: &str, name: &str) -> Value {
    let mut object = objects::pod(namespace, name);
    object["apiVersion"] = "bench.example.com/v1".into();
    object["kind"] = "Widget".into();
    object
}

/// A schema that `example` fits.
fn schema(example: &Value) -> Value {
    let mut node = match example {
        Value::Object(fields) => {
            let properties: Map<_, _> = fields
                .iter()
                .map(|(name, value)| (name.clone(), schema(value)))
                .collect();
            json!({"type": "object", "properties": properties})
        }
        Value::Array(items) => json!({"type": "array", "items": schema(items.first().unwrap_or(&Value::Null))}),
        Value::Number(_) => json!({"type": "integer"}),
        _ => json!({"type": "string"}),
    };
    node["description"] = "A field has a description of a sentence or two, as those of published definitions have. "
        .repeat(2)
        .into();
    node
}

/// Defines a kind whose spec and status have the shape of a pod's spec, and waits until it is served.
fn define(client: &mut Client, group: &str, kind: &str) -> io::Result<()> {
    let plural = format!("{}s", kind.to_lowercase());
    let spec = schema(&objects::pod(WORK, "")["spec"]);
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.{group}")},
        "spec": {
            "group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {"openAPIV3Schema": {
                "type": "object", "properties": {"spec": spec, "status": spec},
            }}}],
        },
    });
    objects::ensure(
        client,
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        &definition,
    )?;
    wait_served(client, group, kind)
}

fn wait_served(client: &mut Client, group: &str, kind: &str) -> io::Result<()> {
    let list = Request::get(format!("/apis/{group}/v1/{}s?limit=1", kind.to_lowercase()));
    let begin = Instant::now();
    // A path that is not served is answered in plain text.
    while !client.call(&list).is_ok_and(|answer| answer.starts_with(b"{")) {
        if begin.elapsed() > SERVED_WITHIN {
            return Err(io::Error::other(format!("{kind} is not served")));
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    Ok(())
}

/// Defines the custom kind and creates `count` objects to list and one to change.
pub fn fill(side: &Side, count: u64) -> io::Result<()> {
    let mut client = Client::open(&side.target)?;
    define(&mut client, "bench.example.com", "Widget")?;
    objects::ensure(&mut client, &widgets(WORK), &widget(WORK, "w000"))?;
    let plan = Plan {
        connections: 2,
        slots: 16,
        until: Until::Calls(count),
    };
    let creates = |_| Creates::of(widgets(FILLED), "web-6d8f4d9c7b", |name| widget(FILLED, name));
    run(&side.target, plan, creates)?.succeeded().map(drop)
}

/// What [`DEFINITIONS`] kinds add to a server's start, and to its memory once each has been listed.
pub fn cost_of_definitions(side: &mut Side) -> io::Result<Sample> {
    let kinds = || (0..DEFINITIONS).map(|n| (format!("g{}.example.com", n / 10), format!("Kind{n}")));
    side.restart()?;
    let (start, memory) = (side.start, side.server_usage()?.anonymous_bytes);
    let mut client = Client::open(&side.target)?;
    kinds().try_for_each(|(group, kind)| define(&mut client, &group, &kind))?;
    drop(client);
    side.restart()?;
    let mut client = Client::open(&side.target)?;
    kinds().try_for_each(|(group, kind)| wait_served(&mut client, &group, &kind))?;
    let grown = side.server_usage()?.anonymous_bytes.saturating_sub(memory);
    Ok(Sample {
        figures: vec![
            Figure::new("memory growth", "MB", grown as f64 / 1e6),
            Figure::new("longer start", "s", side.start.saturating_sub(start).as_secs_f64()),
        ],
        ..Sample::default()
    })
}
