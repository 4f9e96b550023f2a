//! Every list and map of the field table is sent long, and eight times as long. The steps that the server counts may grow
//! with the length, but not with its square, and a refusal stays short.
//!
//! A fixed sample runs by default, and every case with `KEELSON_TEST_ALL=1`.
use super::{REFUSAL_BYTES_MAX, steps};
use crate::alike;
use crate::harness::{Answer, Cluster, Store, TABLE, User};
use keelson_machinery::schema::{self, Field, Kind, Shape, TypeId};
use keelson_upstream::{Features, KubernetesVersion};
use serde_json::{Map, Value, json};
use std::collections::HashSet;

const LENGTHS: [usize; 2] = [150, 1200];
/// Linear work grows by 8, and quadratic work by 64.
const GROWTH_MAX: usize = 11;
/// Steps that no growth counts below.
const STEPS_MIN: usize = 10_000;
/// Steps that the comparison of two specs for a message may take, whatever their length.
const DIFF_STEPS: usize = 350_000;
/// One case in so many runs by default.
const SAMPLE: usize = 31;
const CASES_MIN: usize = 500;

/// The lists and maps that are made long, in the struct at the end of `path`.
struct Case {
    path: Vec<&'static Field>,
    fields: Vec<&'static Field>,
    is_distinct: bool,
}

/// Adds the cases of each type that no earlier kind has.
fn collect(id: TypeId, path: &mut Vec<&'static Field>, seen: &mut HashSet<TypeId>, cases: &mut Vec<Case>) {
    if !seen.insert(id) {
        return;
    }
    let all = schema::get(id).flat_fields();
    let many: Vec<_> = all.iter().copied().filter(|f| f.shape != Shape::Single).collect();
    let mut add = |fields, is_distinct| {
        cases.push(Case {
            path: path.clone(),
            fields,
            is_distinct,
        });
    };
    for field in &many {
        add(vec![*field], true);
        if field.shape == Shape::List {
            add(vec![*field], false);
        }
    }
    // Lists that refer to each other are mostly neighbours.
    if many.len() > 1 {
        add(many, true);
    }
    for field in all {
        if let Some(below) = field.message() {
            path.push(field);
            collect(below, path, seen, cases);
            path.pop();
        }
    }
}

/// A value of the field's kind that differs for each number. A struct is `like` but for what identifies it.
fn item(field: &Field, like: &Value, i: usize) -> Value {
    match field.kind {
        Kind::String if field.json == "finalizers" => json!(format!("example.com/n{i}")),
        Kind::String | Kind::AnyJson => json!(format!("n{i}")),
        Kind::Int32 | Kind::Int64 | Kind::Double | Kind::IntOrString => json!(i + 1),
        Kind::Bool => json!(true),
        Kind::Bytes => json!("YQ=="),
        Kind::Quantity => json!("1"),
        Kind::Duration => json!("1s"),
        Kind::Time => json!("2020-01-01T00:00:00Z"),
        Kind::MicroTime => json!("2020-01-01T00:00:00.000000Z"),
        Kind::Strings | Kind::SchemaOrStrings => json!(["a"]),
        Kind::Message(id) => {
            let mut members = like.as_object().cloned().unwrap_or_default();
            for f in schema::get(id).flat_fields() {
                let is_key = f.json == "name" || field.list_map_keys.first() == Some(&f.json);
                let is_missing = f.required && !members.contains_key(f.json);
                if f.shape == Shape::Single && (is_key || is_missing) {
                    members.insert(f.json.into(), item(f, &Value::Null, i));
                }
            }
            members.into()
        }
        _ => json!({}),
    }
}

impl Case {
    fn title(&self) -> String {
        let names = |fields: &[&Field], between| fields.iter().map(|f| f.json).collect::<Vec<_>>().join(between);
        let items = if self.is_distinct { "distinct" } else { "identical" };
        format!("{} {} ({items})", names(&self.path, "."), names(&self.fields, "+"))
    }

    fn fill(&self, mut object: Value, numbers: &[usize]) -> Value {
        let mut at = &mut object;
        for field in &self.path {
            at = &mut at[field.json];
            at = match field.shape {
                Shape::Single => at,
                Shape::Map => &mut at["a"],
                Shape::List => {
                    if at[0].is_null() {
                        *at = json!([null]);
                    }
                    &mut at[0]
                }
            };
            if at.is_null() {
                *at = item(field, &Value::Null, 0);
            }
        }
        for field in &self.fields {
            let like = at[field.json][0].clone();
            let each = |i: &usize| item(field, &like, if self.is_distinct { *i } else { 0 });
            at[field.json] = match field.shape {
                Shape::Map => Map::from_iter(numbers.iter().map(|i| (format!("example.com/n{i}"), each(i)))).into(),
                _ => numbers.iter().map(each).collect(),
            };
        }
        object
    }

    /// Writes the long object. If it is accepted, changes it in two ways and prints it.
    async fn send(&self, admin: &User, kind: &alike::Kind, name: &str, length: usize) -> Vec<Answer> {
        let mut base = kind.object.clone();
        base["metadata"]["name"] = name.into();
        let mut numbers: Vec<usize> = (0..length).collect();
        let long = self.fill(base.clone(), &numbers);
        let (own, is_status) = (format!("{}/{name}", kind.path), self.title().starts_with("status"));
        let target = format!("{own}{}", if is_status { "/status" } else { "" });
        let first = if is_status { base.clone() } else { long.clone() };
        let mut answers = vec![admin.post(&kind.path, first).await];
        if is_status {
            answers.push(admin.patch(&target, "merge", json!({"status": long["status"]})).await);
        }
        if answers.iter().all(|answer| answer.code < 300) {
            numbers.reverse();
            let (reversed, dry) = (self.fill(base, &numbers), format!("{target}?dryRun=All&fieldManager=m"));
            answers.push(admin.patch(&dry, "strategic-merge", reversed.clone()).await);
            answers.push(admin.apply(&format!("{dry}&force=true"), &reversed).await);
            answers.push(admin.get_as(&own, TABLE).await);
        }
        admin.delete(&own).await;
        answers
    }
}

#[tokio::test]
async fn work_grows_with_the_length_of_every_list_and_not_faster() {
    let cluster = Cluster::start_with(tempfile::tempdir().unwrap(), Store::Embedded, |options| {
        options.features = Features::new(KubernetesVersion::NEWEST);
        // These optional plugins walk lists.
        let plugins = ["OwnerReferencesPermissionEnforcement", "PodTolerationRestriction"];
        options.access.admission.enabled_plugins = plugins.map(String::from).into();
    })
    .await;
    let admin = cluster.admin();
    let is_all = crate::is_full_run();
    let mut kinds = alike::kinds_in(&cluster.options.features);
    // Pods come first: their spec is checked in more ways than a template's.
    kinds.sort_by_key(|kind| kind.object["kind"] != "Pod");
    let (mut seen, mut count, mut accepted, mut wrong) = (HashSet::new(), 0, 0, Vec::new());
    for kind in &kinds {
        let served = kind.served();
        let mut cases = Vec::new();
        collect(served.type_id().unwrap(), &mut Vec::new(), &mut seen, &mut cases);
        for case in cases {
            count += 1;
            if !is_all && count % SAMPLE != 0 {
                continue;
            }
            let title = format!("{} {}", served.kind, case.title());
            let (mut taken, mut allowed) = (Vec::new(), STEPS_MIN);
            for length in LENGTHS {
                // The name of these follows from their spec.
                let name = match &*served.kind {
                    "CustomResourceDefinition" | "APIService" => {
                        kind.object["metadata"]["name"].as_str().unwrap().into()
                    }
                    _ => format!("long-{count}-{length}"),
                };
                // A definition outlives its deletion for a moment.
                admin.until_code(&format!("{}/{name}", kind.path), 404).await;
                let before = steps(&cluster).await;
                let answers = case.send(&admin, kind, &name, length).await;
                taken.push(steps(&cluster).await - before);
                accepted += usize::from(answers.len() > 2);
                for refusal in answers.iter().filter(|answer| answer.code >= 300) {
                    let text = refusal.text();
                    allowed += if text.contains("@@ -") { DIFF_STEPS } else { 0 };
                    if text.len() > REFUSAL_BYTES_MAX || text.contains("caused apiserver to panic") {
                        wrong.push(format!("{title}: {} bytes: {text:.300}", text.len()));
                    }
                }
            }
            if taken[1] > GROWTH_MAX * taken[0] + allowed {
                wrong.push(format!("{title}: {taken:?} steps for {LENGTHS:?} items"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(
        count >= CASES_MIN && accepted >= 10,
        "{count} cases, {accepted} accepted"
    );
}
