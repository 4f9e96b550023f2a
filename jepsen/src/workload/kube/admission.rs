//! The workload `kube-admission` changes what admission decides from, and submits a pod right after each change.
//!
//! Each client has a namespace with three settings, and writes a rising version into them. A pod that is submitted as a
//! dry run shows the version by which it was admitted. A subject such as `kube-admission-0/account` names one setting.
//!
//! - `configure` `{"subject", "version"}` → null.
//! - `admit` `{"subject"}` → the version that the response shows, or 0 if it shows none.

use super::api::{Access, Answer, Api};
use super::client::{Call, Client, JSON, Values, refusal};
use super::object::PatchForm;
use super::setup::{self, access};
use crate::history::Kind;
use crate::workload::{Env, Profile, Worker, Workload};
use futures::future::BoxFuture;
use http::{Method, StatusCode};
use rand::Rng;
use serde_json::{Value, json};

/// The name of the workload.
pub const NAME: &str = "kube-admission";

/// Something that admission reads for each pod.
#[derive(Clone, Copy, PartialEq)]
enum Setting {
    /// The ServiceAccount names a pull secret, which the pod inherits.
    Account,
    /// The LimitRange has a default limit, which the pod's container gets.
    Limits,
    /// The namespace enforces a version of the baseline standard, which the refusal of a pod names.
    PodSecurity,
}

impl Setting {
    const ALL: [Setting; 3] = [Setting::Account, Setting::Limits, Setting::PodSecurity];

    fn subject(self, namespace: &str) -> String {
        match self {
            Setting::Account => format!("{namespace}/account"),
            Setting::Limits => format!("{namespace}/limits"),
            Setting::PodSecurity => format!("{namespace}/pod-security"),
        }
    }

    fn path(self, namespace: &str) -> String {
        match self {
            Setting::Account => format!("/api/v1/namespaces/{namespace}/serviceaccounts/default"),
            Setting::Limits => format!("/api/v1/namespaces/{namespace}/limitranges/default"),
            Setting::PodSecurity => format!("/api/v1/namespaces/{namespace}"),
        }
    }

    /// Returns the merge patch that writes a version.
    fn patch(self, version: u64) -> Value {
        match self {
            Setting::Account => json!({"imagePullSecrets": [{"name": format!("version-{version}")}]}),
            // The last digit keeps the server from shortening the quantity with a suffix.
            Setting::Limits => {
                let limit = json!({"type": "Container", "default": {"ephemeral-storage": format!("{version}1")}});
                json!({"spec": {"limits": [limit]}})
            }
            Setting::PodSecurity => json!({"metadata": {"labels": {
                "pod-security.kubernetes.io/enforce": "baseline",
                "pod-security.kubernetes.io/enforce-version": format!("v1.{version}"),
            }}}),
        }
    }

    /// Returns the version that the response to a pod shows, or `None` if the pod has failed for another reason.
    fn version_in(self, response: &Answer) -> Option<u64> {
        let spec = &response.body["spec"];
        let digits = match self {
            Setting::PodSecurity if response.code == StatusCode::FORBIDDEN => {
                let (_, rest) = response.body["message"].as_str()?.split_once("\"baseline:v1.")?;
                rest.split('"').next()
            }
            _ if !response.code.is_success() => return None,
            Setting::PodSecurity => None,
            Setting::Account => {
                let secret = spec["imagePullSecrets"][0]["name"].as_str();
                secret.and_then(|name| name.strip_prefix("version-"))
            }
            Setting::Limits => {
                let limit = spec["containers"][0]["resources"]["limits"]["ephemeral-storage"].as_str();
                limit.and_then(|quantity| quantity.strip_suffix('1'))
            }
        };
        digits.map_or(Some(0), |digits| digits.parse().ok())
    }
}

/// The workload `kube-admission`.
#[derive(Default)]
pub struct KubeAdmission {
    versions: Values,
}

impl Workload for KubeAdmission {
    fn profile(&self) -> Profile {
        Profile {
            name: NAME,
            about: "accounts, LimitRanges and Pod Security labels change, and a pod follows each change",
            clients: 3,
            rate: 10.0,
        }
    }

    fn setup<'a>(&'a self, env: &'a Env) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let access = access(env)?;
            for namespace in (0..env.settings.clients).map(namespace_of_client) {
                setup::namespace(&access, &namespace).await?;
                let limit_range = json!({"metadata": {"name": "default"}, "spec": {"limits": []}});
                let path = format!("/api/v1/namespaces/{namespace}/limitranges");
                setup::create(&access, &path, &limit_range).await?;
            }
            Ok(())
        })
    }

    fn workers(&self, env: &Env) -> Vec<Worker> {
        let Ok(access) = access(env) else { return Vec::new() };
        let worker = |number| -> Worker {
            let client = Client::new(env, &access, NAME, number, &self.versions);
            Box::pin(work(client, access.clone(), namespace_of_client(number)))
        };
        (0..env.settings.clients).map(worker).collect()
    }
}

fn namespace_of_client(number: usize) -> String {
    format!("{NAME}-{number}")
}

async fn work(mut client: Client, access: Access, namespace: String) {
    let mut connections: Vec<Api> = access.numbers().map(|server| Api::new(&access, server)).collect();
    while client.next().await {
        let setting = Setting::ALL[client.rng.random_range(0..Setting::ALL.len())];
        let server = client.any();
        // Without a change, the pod checks a server that may have been restarted or cut off since its last one.
        if !client.one_in(4) {
            configure(&mut client, server, &namespace, setting).await;
        }
        admit(&mut client, server, &mut connections[server - 1], &namespace, setting).await;
    }
}

async fn configure(client: &mut Client, server: usize, namespace: &str, setting: Setting) {
    let version = client.fresh();
    let arguments = json!({"subject": setting.subject(namespace), "version": version});
    let call = Call::new("configure", None, arguments, Method::PATCH, setting.path(namespace));
    let call = call.sending(PatchForm::Merge.content_type(), setting.patch(version));
    // The outcome is recorded.
    let _ = client.act(server, call, |_| Some((Value::Null, None))).await;
}

/// Submits a pod. It does not use [`Client::act`], because here a refusal is a result.
async fn admit(client: &mut Client, server: usize, connection: &mut Api, namespace: &str, setting: Setting) {
    let pod = json!({
        "metadata": {"name": "probe"},
        "spec": {"hostNetwork": setting == Setting::PodSecurity, "containers": [{"name": "main", "image": "none"}]},
    });
    let path = format!("/api/v1/namespaces/{namespace}/pods?dryRun=All");
    let arguments = json!({"subject": setting.subject(namespace)});
    client.line(Kind::Invoke, server, "admit", arguments, None);
    let response = connection.call(Method::POST, &path, JSON, Some(&pod)).await;
    let version = response.map_err(|error| error.to_string()).and_then(|response| {
        let version = setting.version_in(&response);
        version.ok_or_else(|| refusal(response.code, &response.body))
    });
    match version {
        Ok(version) => client.line(Kind::Ok, server, "admit", version.into(), None),
        Err(error) => client.line(Kind::Fail, server, "admit", Value::Null, Some(error)),
    }
}
