//! `keelson undo`: an ordinary write by the user, so authorization and admission apply.

use super::print;
use super::session::{ClusterArgs, Session};
use http::Method;
use keelson_client::untyped::{get, send};
use keelson_insight::history::{for_reading, unified};
use keelson_machinery::meta;
use keelson_machinery::tree::{self, items, text};
use keelson_stdx::failure::{Failure, Result};
use serde_json::{Value, json};

/// Writes that lose a race against a change of the status.
const ATTEMPTS_MAX: usize = 10;
const ROLLOUT_REVISION: &str = "deployment.kubernetes.io/revision";

#[derive(clap::Args)]
pub struct UndoArgs {
    /// KIND/NAME, such as deploy/web. A deleted object is created again
    object: String,
    /// Version to restore, as `keelson history` lists it (default: the version before the last edit or deletion)
    #[arg(long, value_name = "REVISION", alias = "to-revision")]
    to: Option<u64>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    /// Show the diff without changing anything
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub async fn run(args: &UndoArgs) -> Result<()> {
    let (session, object) = (args.cluster.connect()?, &args.object);
    let version = Version::find(&session, args).await?;
    let (shown, result) = version.write(&session, None).await?;
    let diff = unified(&editable(&shown), &editable(&result));
    let is_wanted = !diff.is_empty() && !args.dry_run;
    if !session.is_json {
        diff.lines().for_each(print::line);
    }
    if is_wanted {
        if !args.yes {
            let question = format!("Put version {} of {object} back?", version.revision);
            session.confirm(&question, "nothing was changed; --yes puts it back without asking")?;
        }
        version.write(&session, Some(&shown)).await?;
    }
    match (session.is_json, is_wanted) {
        (true, _) => keelson_print::println!(
            "{:#}",
            json!({"revision": version.revision, "diff": diff, "applied": is_wanted})
        ),
        (_, true) => print::line(&format!("{object} is as in version {} again", version.revision)),
        _ if diff.is_empty() => print::line(&format!("{object} is as in version {} already", version.revision)),
        _ => {}
    }
    Ok(())
}

/// What a user decides of an object.
fn editable(object: &Value) -> Value {
    let mut object = for_reading(object.clone());
    tree::keep(&mut object, &Value::Null, "status");
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.retain(|key, _| matches!(&**key, "name" | "namespace" | "labels" | "annotations"));
    }
    object
}

/// A version from the history.
struct Version {
    revision: Value,
    object: Value,
    /// The path of its collection.
    collection: String,
}

impl Version {
    async fn find(session: &Session, UndoArgs { object, to, .. }: &UndoArgs) -> Result<Version> {
        let named = object
            .split_once('/')
            .filter(|(kind, name)| !kind.is_empty() && !name.is_empty());
        let (kind, name) = named.ok_or_else(|| Failure::new("name the object as KIND/NAME, such as deploy/web"))?;
        let to = to.map_or(String::new(), |revision| revision.to_string());
        let newest = async |show| {
            let list = session
                .list(
                    "changes",
                    &[
                        ("kind", kind),
                        ("name", name),
                        ("show", show),
                        ("to", &to),
                        ("content", "true"),
                    ],
                    1,
                )
                .await?;
            Result::<_>::Ok(items(&list["items"]).first().cloned())
        };
        // The garbage collector's deletions are undone too, but not a controller's reaction to an edit.
        let change = match newest("edits,controllers").await? {
            Some(change) if to.is_empty() && change["class"] != "edits" && change["action"] != "delete" => {
                newest("edits").await?
            }
            change => change,
        };
        let change = change.ok_or_else(|| {
            let namespace = &session.namespace;
            Failure::new(format!(
                "the history has no edit of {object}: see `keelson history {object} -n {namespace}`, or pass another namespace"
            ))
        })?;
        let (side, revision) = if to.is_empty() || change["after"].is_null() {
            ("before", "previousRevision")
        } else {
            ("after", "revision")
        };
        let [group, resource, namespace] =
            ["group", "resource", "namespace"].map(|field| text(&change["object"][field]));
        let refusal = match change[side]["apiVersion"].as_str() {
            _ if (group, resource) == ("", "secrets") => {
                "the history holds no values of Secrets; restore it from its source or a backup"
            }
            None if change[revision] == 0 => "its last edit created it; `kubectl delete` undoes that",
            None if change["erased"] == true => "its earlier content was erased from the history",
            None => "the history lacks its content, because it is encrypted at rest or too large",
            Some(api_version) => {
                let scope = if namespace.is_empty() {
                    String::new()
                } else {
                    format!("namespaces/{namespace}/")
                };
                let collection = format!(
                    "/{}/{api_version}/{scope}{resource}",
                    if group.is_empty() { "api" } else { "apis" }
                );
                return Ok(Version {
                    revision: change[revision].clone(),
                    object: change[side].clone(),
                    collection,
                });
            }
        };
        Err(Failure::new(format!("cannot undo {object}: {refusal}")))
    }

    /// This version as the successor of `current`, which is `null` for a deleted object.
    fn replacing(&self, current: &Value) -> Value {
        let mut wanted = editable(&self.object);
        for field in [
            "uid",
            "resourceVersion",
            "generateName",
            "finalizers",
            "ownerReferences",
        ] {
            tree::keep_in(&mut wanted, current, "metadata", field);
        }
        // Some kinds have no subresource for it.
        tree::keep(&mut wanted, current, "status");
        if let Some(metadata) = wanted.get_mut("metadata") {
            tree::keep_in(metadata, &current["metadata"], "annotations", ROLLOUT_REVISION);
        }
        if current.is_null()
            && wanted["apiVersion"] == "batch/v1"
            && wanted["kind"] == "Job"
            && wanted["spec"]["manualSelector"] != true
        {
            // They hold the uid of the Job that is gone.
            tree::remove(&mut wanted, "spec", "selector");
            for pointer in ["/metadata/labels", "/spec/template/metadata/labels"] {
                if let Some(labels) = wanted.pointer_mut(pointer).and_then(Value::as_object_mut) {
                    labels.retain(|key, _| !key.ends_with("controller-uid"));
                }
            }
        }
        wanted
    }

    /// Returns the object before and after. It is a dry run, unless the user has been `shown` the object.
    async fn write(&self, session: &Session, shown: Option<&Value>) -> Result<(Value, Value)> {
        let name = serde_urlencoded::to_string([("", meta::name(&self.object))]).unwrap_or_default();
        let path = format!(
            "{}/{}",
            self.collection,
            name.trim_start_matches('=').replace('+', "%20")
        );
        for _ in 0..ATTEMPTS_MAX {
            let current = get(&session.client, &path).await?;
            if meta::deletion_timestamp(&current).is_some() {
                return Err(Failure::new("the object is being deleted: try again when it is gone"));
            }
            if shown.is_some_and(|shown| editable(shown) != editable(&current)) {
                break;
            }
            let (method, target) = if current.is_null() {
                (Method::POST, &self.collection)
            } else {
                (Method::PUT, &path)
            };
            let target = format!(
                "{target}?fieldManager=keelson-undo{}",
                shown.map_or("&dryRun=All", |_| "")
            );
            match send(&session.client, method, &target, Some(&self.replacing(&current))).await {
                Err(error) if error.is_conflict() => {}
                Err(error) => return Err(Failure::new(print::plain(&format!("put the version back: {error}")))),
                Ok(written) => return Ok((current, written)),
            }
        }
        Err(Failure::new(
            "somebody has changed the object meanwhile, so nothing was changed: look again",
        ))
    }
}
