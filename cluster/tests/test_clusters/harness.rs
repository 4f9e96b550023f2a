//! A test cluster with a client, and the command line in a temporary directory of its own.

use futures::StreamExt;
use futures::stream::BoxStream;
use http::Method;
use keelson_client::{Client, Config, Error, Lines, ListParams, await_condition, untyped};
use keelson_machinery::meta;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub const KEELSON: &str = env!("CARGO_BIN_EXE_keelson");
pub const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
pub const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
pub const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/default/deployments";
pub const NAMESPACES: &str = "/api/v1/namespaces";
pub const NODES: &str = "/api/v1/nodes";
pub const PODS: &str = "/api/v1/namespaces/default/pods";
pub const SERVICES: &str = "/api/v1/namespaces/default/services";
pub const WIDGETS: &str = "/apis/example.com/v1/namespaces/default/widgets";

/// Fails if the work takes longer than anything may here.
pub async fn in_time<T>(what: &str, work: impl Future<Output = T>) -> T {
    let outcome = tokio::time::timeout(Duration::from_secs(90), work).await;
    outcome.unwrap_or_else(|_| panic!("waited too long for {what}"))
}

/// Waits for something that no watch can report.
pub async fn poll_until(what: &str, holds: impl AsyncFn() -> bool) {
    let mut clock = tokio::time::interval(Duration::from_millis(20));
    in_time(what, async {
        while !holds().await {
            clock.tick().await;
        }
    })
    .await;
}

/// Starts a cluster through the helper for Rust.
pub fn start(flags: &str) -> (keelson_test::Cluster, Api) {
    let cluster = keelson_test::Cluster::start_binary(KEELSON, &words(flags)).unwrap();
    let api = Api::from_kubeconfig(cluster.kubeconfig());
    (cluster, api)
}

pub fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

/// A client whose requests must succeed, unless their method says otherwise.
pub struct Api(pub Client);

impl Api {
    pub fn from_kubeconfig(path: &Path) -> Api {
        Api(Client::from_config(Config::from_kubeconfig_file(path).unwrap(), "test").unwrap())
    }

    /// Sends `METHOD PATH`, with a body unless that is null.
    pub async fn try_send(&self, method: &str, path: &str, body: &Value) -> Result<Value, Error> {
        untyped::send(
            &self.0,
            method.parse::<Method>().unwrap(),
            path,
            Some(body).filter(|body| !body.is_null()),
        )
        .await
    }

    /// Returns the status code of a refusal, or 200 for any success.
    pub async fn code(&self, method: &str, path: &str, body: &Value) -> u16 {
        self.try_send(method, path, body)
            .await
            .map_or_else(|error| error.code(), |_| 200)
    }

    /// Returns an object or a list, or null if there is none.
    pub async fn get(&self, path: &str) -> Value {
        untyped::get(&self.0, path).await.unwrap()
    }

    pub async fn create(&self, collection: &str, object: Value) -> Value {
        self.try_send("POST", collection, &object).await.unwrap()
    }

    pub async fn patch(&self, collection: &str, name: &str, patch: Value) {
        self.try_send("PATCH", &format!("{collection}/{name}"), &patch)
            .await
            .unwrap();
    }

    pub async fn delete(&self, collection: &str, name: &str) {
        assert!(untyped::delete(&self.0, &format!("{collection}/{name}")).await.unwrap());
    }

    /// Waits until the objects of a collection meet a condition, and returns them.
    pub async fn wait_for_all(&self, collection: &str, holds: impl Fn(&[&Value]) -> bool) -> Vec<Value> {
        let objects = await_condition(&self.0, collection, ListParams::default(), |objects| {
            holds(objects).then(|| objects.iter().copied().cloned().collect())
        });
        in_time(collection, objects).await
    }

    /// Waits until one object meets a condition. It is null while it does not exist.
    pub async fn wait_for(&self, collection: &str, name: &str, holds: impl Fn(&Value) -> bool) {
        let by_name = ListParams::fields(format!("metadata.name={name}"));
        let met = await_condition(&self.0, collection, by_name, |found| {
            holds(found.first().unwrap_or(&&Value::Null)).then_some(())
        });
        in_time(&format!("{collection}/{name}"), met).await;
    }

    pub async fn define_widgets(&self) {
        let definition = self.create(DEFINITIONS, definition("example.com")).await;
        let is_established = |definition: &Value| keelson_kinds::crd::is_true(definition, "Established");
        self.wait_for(DEFINITIONS, meta::name(&definition), is_established)
            .await;
    }

    /// Opens a single watch from now on, which does not resume.
    pub async fn watch(&self, collection: &str) -> Watch {
        let path = format!(
            "{collection}?watch=1&resourceVersion={}",
            meta::resource_version(&self.get(collection).await)
        );
        let lines = Lines::new(self.0.stream(&path, "application/json").await.unwrap());
        let events = futures::stream::unfold(lines, |mut lines| async {
            Some((serde_json::from_slice(&lines.next().await.unwrap()?).unwrap(), lines))
        });
        Watch(events.boxed())
    }
}

pub struct Watch(BoxStream<'static, Value>);

impl Watch {
    /// Returns the next event, or null at the end.
    pub async fn next(&mut self) -> Value {
        in_time("an event", self.0.next()).await.unwrap_or_default()
    }
}

pub fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

pub fn pod(name: &str) -> Value {
    json!({"metadata": {"name": name, "labels": {"app": name}}, "spec": {"containers": [{"name": "main", "image": "web:1"}]}})
}

pub fn deployment(name: &str, replicas: usize) -> Value {
    json!({"metadata": {"name": name},
        "spec": {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": pod(name)}})
}

pub fn definition(group: &str) -> Value {
    let schema = json!({"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true}});
    json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("widgets.{group}")},
        "spec": {"group": group, "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}]}})
}

pub fn widget(name: &str) -> Value {
    json!({"apiVersion": "example.com/v1", "kind": "Widget", "metadata": {"name": name, "finalizers": ["example.com/hold"]}})
}

/// A directory that is a shell's home, working directory and TMPDIR. Dropping it stops the clusters in it.
pub struct Shell(tempfile::TempDir);

impl Shell {
    pub fn new() -> Shell {
        Shell(tempfile::Builder::new().prefix("it's a test").tempdir().unwrap())
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        std::fs::write(self.path(name), content).unwrap();
    }

    pub fn command(&self, script: &str) -> Command {
        let mut command = Command::new("bash");
        let path = format!("{}:/usr/bin:/bin", Path::new(KEELSON).parent().unwrap().display());
        command
            .args(["-ec", script])
            .current_dir(&self.0)
            .env_clear()
            .env("PATH", path);
        command.env("HOME", self.0.path()).env("TMPDIR", self.0.path());
        command
    }

    /// Runs a script that must end with this code, and returns all its output.
    #[track_caller]
    pub fn run(&self, code: i32, script: &str) -> String {
        let output = self.command(script).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{script}\n{text}");
        text
    }

    /// Waits until no process is left that was started from here.
    pub async fn wait_until_idle(&self) {
        let is_ours = |process: std::fs::DirEntry| {
            process
                .path()
                .join("cwd")
                .read_link()
                .is_ok_and(|path| path == self.0.path())
        };
        poll_until("all processes to end", async || {
            !std::fs::read_dir("/proc").unwrap().flatten().any(is_ours)
        })
        .await;
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        self.command("keelson test down --all").output().unwrap();
    }
}

#[track_caller]
pub fn assert_has(text: impl std::fmt::Display, expected: &str) {
    assert!(text.to_string().contains(expected), "{expected:?} is not in: {text}");
}
