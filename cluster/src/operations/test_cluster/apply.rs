//! The manifests of `--apply`.

use crate::operations::manifests::{self, FILE_ENDINGS};
use keelson_client::{Client, ListParams, await_condition};
use keelson_kinds::crd::is_true;
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;

const DEFINITION: &str = "CustomResourceDefinition";
const ESTABLISH_TIMEOUT: Duration = Duration::from_secs(30);

/// Objects in the order in which they are applied, each with its file.
pub struct Manifests(Vec<(PathBuf, Value)>);

impl Manifests {
    pub fn read(paths: &[PathBuf]) -> Result<Manifests> {
        let mut manifests = Manifests(Vec::new());
        for path in paths {
            let count = manifests.0.len();
            manifests.add(path)?;
            if manifests.0.len() == count {
                return Err(Failure::new(format!("{} holds no object", path.display())));
            }
        }
        manifests.0.sort_by_key(|(_, object)| match text(&object["kind"]) {
            DEFINITION => 0,
            "Namespace" => 1,
            "ServiceAccount" | "PriorityClass" | "RuntimeClass" | "LimitRange" => 2,
            // Their servers do not run before the test does.
            "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration" => 4,
            _ => 3,
        });
        Ok(manifests)
    }

    fn add(&mut self, path: &Path) -> Result<()> {
        let shown = || path.display().to_string();
        if !path.is_dir() {
            let objects = manifests::read(path).context(shown)?;
            self.0
                .extend(objects.into_iter().map(|object| (path.to_owned(), object)));
            return Ok(());
        }
        for (file, tool) in [
            ("kustomization.yaml", "kubectl kustomize"),
            ("Chart.yaml", "helm template"),
        ] {
            if path.join(file).exists() {
                return Err(Failure::new(format!(
                    "{0} has a {file}: write the output of `{tool} {0}` to a file, and apply that",
                    shown()
                )));
            }
        }
        let mut entries: Vec<_> = path.read_dir().and_then(Iterator::collect).context(shown)?;
        entries.sort_by_key(std::fs::DirEntry::file_name);
        for entry in entries {
            let name = entry.file_name().to_string_lossy().to_lowercase();
            let path = entry.path();
            // A link to a directory could lead in a circle.
            let is_wanted = if path.is_dir() {
                !path.is_symlink()
            } else {
                FILE_ENDINGS.iter().any(|ending| name.ends_with(ending))
            };
            if is_wanted && !name.starts_with('.') {
                self.add(&path)?;
            }
        }
        Ok(())
    }

    pub async fn apply(&self, admin: &Client) -> Result<()> {
        for (path, object) in &self.0 {
            let origin = || format!("{}: {}", path.display(), manifests::describe(object));
            manifests::apply(admin, object).await.context(origin)?;
            if object["kind"] == DEFINITION {
                wait_until_established(admin, meta::name(object))
                    .await
                    .context(origin)?;
            }
        }
        Ok(())
    }
}

async fn wait_until_established(admin: &Client, name: &str) -> Result<()> {
    let by_name = ListParams::fields(format!("metadata.name={name}"));
    let verdict = await_condition(
        admin,
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        by_name,
        |found| {
            let definition = found.first()?;
            if is_true(definition, "Established") {
                return Some(Ok(()));
            }
            let refusal = items(&definition["status"]["conditions"])
                .iter()
                .find(|condition| condition["status"] == "False")?;
            Some(Err(Failure::new(text(&refusal["message"]))))
        },
    );
    tokio::time::timeout(ESTABLISH_TIMEOUT, verdict)
        .await
        .context(|| "wait until it is established")?
}
