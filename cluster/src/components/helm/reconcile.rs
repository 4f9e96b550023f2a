//! Brings the release of one HelmChart into the state that the object describes.

use super::command::{self, HelmCommand};
use super::inputs::{self, Credentials, Values};
use super::relay::Relay;
use super::release::{Release, State};
use super::spec::{FailurePolicy, Spec};
use super::status::{self, Attempts, Outcome};
use super::user::ActingUser;
use crate::components::Context;
use crate::host::sandbox;
use crate::operations::helm::writers::{self, ANNOTATION, RecordKey, Writer};
use crate::operations::helm::{self, CHARTS, CONFIGS, GROUP, UNMANAGED};
use crate::state::Part;
use k8s_openapi::api::core::v1::ObjectReference;
use keelson_client::informer::split_key;
use keelson_client::{Client, EventRecorder, Transport, untyped};
use keelson_machinery::meta;
use keelson_machinery::tree::text;
use keelson_stdx::failure::{Failure, Result};
use keelson_stdx::secret;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const FINALIZER: &str = "keelson.io/helm-release";
/// How often Secrets with values, and whatever made a HelmChart refused, are read again.
const RECHECK: Duration = Duration::from_secs(10);
/// How long a restricted user's chart waits before it tries again to get its turn.
const TURN_WAIT: Duration = Duration::from_secs(2);
/// This is how often an uninstall may fail before its HelmChart is deleted anyway.
const UNINSTALL_ATTEMPTS_MAX: u32 = 5;
/// The value of `status.inputDigest` during a deletion.
const UNINSTALL: &str = "uninstall";

/// When a HelmChart is to be reconciled again, even if it does not change.
type Requeue = Option<Duration>;

pub struct Controller {
    pub ctx: Context,
    pub admin: Client,
    /// The API server, with an administrator's rights.
    pub server: Arc<dyn Transport>,
    pub events: EventRecorder,
    /// All restricted users share one run of `helm`, so that they cannot hold up an administrator's charts.
    pub restricted_turn: tokio::sync::Mutex<()>,
}

/// What one installation or upgrade is made from.
struct Installation {
    release: Release,
    spec: Spec,
    config: Spec,
    values: Values,
    user: ActingUser,
}

fn path_of(chart: &Value) -> String {
    helm::path(CHARTS, meta::namespace(chart), meta::name(chart))
}

/// Patches the metadata of the version of a HelmChart that was read.
async fn patch_metadata(admin: &Client, chart: &Value, mut metadata: Value) -> Result<()> {
    metadata["resourceVersion"] = meta::resource_version(chart).into();
    untyped::patch(admin, &path_of(chart), &json!({"metadata": metadata})).await
}

/// Lets a HelmChart be deleted without this controller.
pub async fn remove_finalizer(admin: &Client, chart: &Value) -> Result<()> {
    let mut finalizers = meta::finalizers(chart);
    if !finalizers.contains(&FINALIZER) {
        return Ok(());
    }
    finalizers.retain(|name| *name != FINALIZER);
    patch_metadata(admin, chart, json!({"finalizers": finalizers})).await
}

impl Controller {
    /// Handles the HelmChart `NAMESPACE/NAME`. It fails only if the API does.
    pub async fn reconcile(&self, key: &str) -> Result<Requeue> {
        let (namespace, name) = split_key(key);
        let chart = untyped::get(&self.admin, &helm::path(CHARTS, namespace, name)).await?;
        if chart.is_null() || helm::is_claimed(&chart) || meta::annotation(&chart, UNMANAGED).is_some() {
            return remove_finalizer(&self.admin, &chart).await.map(|()| None);
        }
        if meta::deletion_timestamp(&chart).is_some() {
            return self.finalize(&chart).await;
        }
        match self.install_if_due(&chart).await {
            Ok(requeue) => Ok(requeue),
            Err(refusal) => {
                self.report(&chart, Outcome::Refused, &refusal.to_string(), json!({}))
                    .await?;
                Ok(Some(RECHECK))
            }
        }
    }

    async fn acting_user(&self, writers: &[Writer]) -> Result<ActingUser> {
        ActingUser::choose(&self.admin, &self.server, writers).await
    }

    /// Returns what to install with the digest of it, or `None` if the HelmChart had to be changed first.
    async fn prepare(&self, chart: &Value) -> Result<Option<(Installation, String)>> {
        let namespace = meta::namespace(chart);
        if helm::is_traefik_of_k3s(text(&chart["spec"]["chart"])) && self.ctx.state.cluster.is_enabled(Part::Ingress) {
            return Err(Failure::new(
                "this is the Traefik of k3s, which the built-in ingress replaces: delete the HelmChart and its file",
            ));
        }
        let spec = Spec::from_object(chart)?;
        spec.check()?;
        spec.source()?;
        let key = RecordKey::load(&self.ctx.keys)?;
        let recorded = inputs::writers_of(&key, CHARTS, chart)?;
        let mut all = recorded.clone();
        let config_object = untyped::get(&self.admin, &helm::path(CONFIGS, namespace, meta::name(chart))).await?;
        if !config_object.is_null() {
            writers::add(&mut all, inputs::writers_of(&key, CONFIGS, &config_object)?);
        }
        let config = Spec::from_object(&config_object)?;
        let user = self.acting_user(&all).await?;
        let mut values = Values::default();
        for spec in [&spec, &config] {
            values.read(&user.client(), &key, namespace, spec).await?;
        }
        writers::add(&mut all, values.writers.clone());
        command::find_helm(&self.ctx.state)?;

        // The writers of the values stay in the HelmChart's record. Otherwise one of them could delete their values, and
        // so start a run with more rights on a release that they have changed.
        let mut finalizers = meta::finalizers(chart);
        if all != recorded || !finalizers.contains(&FINALIZER) {
            let record = key.record(CHARTS, namespace, chart, all);
            let record = record.ok_or_else(|| Failure::new("the HelmChart and its values have too many writers"))?;
            finalizers.retain(|name| *name != FINALIZER);
            finalizers.push(FINALIZER);
            let metadata = json!({"finalizers": finalizers, "annotations": {(ANNOTATION): record}});
            if let Err(error) = patch_metadata(&self.admin, chart, metadata).await {
                // After a conflict, the newer version is reconciled anyway.
                let current = untyped::get(&self.admin, &path_of(chart)).await?;
                if meta::resource_version(&current) == meta::resource_version(chart) {
                    return Err(error);
                }
            }
            return Ok(None);
        }
        let names: BTreeSet<&str> = all.iter().map(|writer| writer.name.as_str()).collect();
        let digest = key.digest(json!([chart["spec"], config_object["spec"], values.watched, names]));
        let installation = Installation {
            release: Release::from_chart(chart, &spec)?,
            spec,
            config,
            values,
            user,
        };
        Ok(Some((installation, digest)))
    }

    async fn install_if_due(&self, chart: &Value) -> Result<Requeue> {
        let Some((installation, digest)) = self.prepare(chart).await? else {
            return Ok(None);
        };
        let Installation {
            release,
            spec,
            config,
            user,
            ..
        } = &installation;
        let has_secrets = !spec.values_secrets.is_empty() || !config.values_secrets.is_empty();
        let recheck = has_secrets.then_some(RECHECK);
        let installed = format!(
            "release {} is installed in namespace {}",
            release.name, release.namespace
        );
        let as_user = format!("helm, as user {:?}", user.name);
        let attempts = Attempts::from_chart(chart, &digest);
        let is_current = match attempts {
            Attempts::Succeeded => true,
            Attempts::Failed { count, .. } if count > spec.retries() => return Ok(recheck),
            Attempts::Failed { wait, .. } if !wait.is_zero() => return Ok(Some(wait.min(recheck.unwrap_or(wait)))),
            Attempts::Failed { .. } => false,
            // An import must not upgrade a chart that names no version.
            Attempts::None => status::is_from_k3s(chart) && release.state(&user.client()).await? == State::Deployed,
        };
        if is_current {
            self.report(chart, Outcome::Installed, &installed, status::attempt(&digest, 0))
                .await?;
            return Ok(recheck);
        }
        let Some(_turn) = self.take_turn(user) else {
            return Ok(Some(TURN_WAIT));
        };
        let mut chart = chart.clone();
        if attempts == Attempts::None {
            // If the run is interrupted, not even the earlier inputs may count as installed.
            let forgotten = json!({"inputDigest": null, "jobName": null});
            self.report(&chart, Outcome::Running, &as_user, forgotten).await?;
            chart["status"] = Value::Null;
        }
        match self.install(meta::namespace(&chart), installation).await {
            Ok(()) => {
                self.report(&chart, Outcome::Installed, &installed, status::attempt(&digest, 0))
                    .await?
            }
            Err(error) => {
                let attempt = status::attempt(&digest, attempts.failures().saturating_add(1));
                self.report(&chart, Outcome::HelmFailed, &format!("{as_user}: {error}"), attempt)
                    .await?;
            }
        }
        // The new status brings the HelmChart back, and then says when it is due.
        Ok(None)
    }

    /// Returns `None` if the user has to wait for another restricted user's run.
    fn take_turn(&self, user: &ActingUser) -> Option<Option<tokio::sync::MutexGuard<'_, ()>>> {
        if user.is_administrator {
            return Some(None);
        }
        self.restricted_turn.try_lock().ok().map(Some)
    }

    async fn install(&self, namespace: &str, installation: Installation) -> Result<()> {
        let Installation {
            release,
            spec,
            config,
            values,
            user,
        } = installation;
        let client = user.client();
        let credentials = Credentials::read(&client, namespace, &spec).await?;
        let state = release.state(&client).await?;
        let policy = config.failure_policy.or(spec.failure_policy).unwrap_or_default();
        if let State::Pending(record) = &state {
            untyped::delete(&client, record).await?;
        }
        if state == State::Failed && policy == FailurePolicy::Abort {
            return Err(Failure::new(
                "the release has failed, and the failurePolicy is abort: roll it back or uninstall it with helm",
            ));
        }
        let relay = Relay::start(user.transport).await?;
        let server = relay.url.clone();
        let build = move |layout: &_, machine: &_| {
            let mut command = HelmCommand::new(command::find_helm(machine)?, release, spec.timeout()?, &server);
            let chart = command.prepare_source(layout, machine, &spec, credentials)?;
            if state == State::Failed && policy == FailurePolicy::Reinstall {
                command.uninstall();
            }
            command.install(chart, &spec, &config, values.files);
            command.secrets.extend(values.secrets);
            Ok(command)
        };
        self.run(self.ctx.unblock(build).await?).await
    }

    async fn run(&self, command: HelmCommand) -> Result<()> {
        let mount_point = self.ctx.layout.run.join("helm");
        crate::state::layout::private_dir(&mount_point)?;
        let Err(error) = sandbox::run(command.job, mount_point).await else {
            return Ok(());
        };
        let mut secrets = command.secrets;
        let hide = move |_: &_, _: &_| {
            // One secret may be a part of another.
            secrets.sort_by(|first, second| (second.len(), second).cmp(&(first.len(), first)));
            secrets.dedup();
            let output = error.to_string();
            let present = secrets.iter().map(String::as_str);
            // Warnings precede Helm's error.
            let start = output.find("Error: ").unwrap_or_default();
            Err(Failure::new(secret::hide(&output[start..], present)))
        };
        self.ctx.unblock(hide).await
    }

    /// Uninstalls the release of a deleted HelmChart, and then lets the object go.
    async fn finalize(&self, chart: &Value) -> Result<Requeue> {
        if !meta::finalizers(chart).contains(&FINALIZER) {
            return Ok(None);
        }
        let attempts = Attempts::from_chart(chart, UNINSTALL);
        if let Attempts::Failed { wait, .. } = attempts
            && !wait.is_zero()
        {
            return Ok(Some(wait));
        }
        // Whoever deletes a namespace must not act as the writers of the HelmCharts in it. k3s leaves their releases too.
        let namespace = untyped::get(&self.admin, &format!("/api/v1/namespaces/{}", meta::namespace(chart))).await?;
        if meta::deletion_timestamp(&namespace).is_none() {
            let failures = attempts.failures().saturating_add(1);
            match self.uninstall(chart).await {
                Ok(Some(wait)) => return Ok(Some(wait)),
                Ok(None) => self.event(chart, "Normal", "Uninstalled", "the release is uninstalled"),
                Err(error) if failures < UNINSTALL_ATTEMPTS_MAX => {
                    let attempt = status::attempt(UNINSTALL, failures);
                    self.report(chart, Outcome::HelmFailed, &format!("uninstall: {error}"), attempt)
                        .await?;
                    return Ok(None);
                }
                Err(_) => self.event(
                    chart,
                    "Warning",
                    "ReleaseRemains",
                    "the release could not be uninstalled: if it exists, remove it with `helm uninstall`",
                ),
            }
        }
        let current = untyped::get(&self.admin, &path_of(chart)).await?;
        if meta::uid(&current) == meta::uid(chart) {
            remove_finalizer(&self.admin, &current).await?;
        }
        Ok(None)
    }

    /// Returns how long to wait, if it is not the user's turn.
    async fn uninstall(&self, chart: &Value) -> Result<Requeue> {
        let spec = Spec::from_object(chart)?;
        let release = Release::from_chart(chart, &spec)?;
        let key = RecordKey::load(&self.ctx.keys)?;
        let user = self.acting_user(&inputs::writers_of(&key, CHARTS, chart)?).await?;
        if release.state(&user.client()).await? == State::Missing {
            return Ok(None);
        }
        let Some(_turn) = self.take_turn(&user) else {
            return Ok(Some(TURN_WAIT));
        };
        let relay = Relay::start(user.transport.clone()).await?;
        let mut command = HelmCommand::new(
            command::find_helm(&self.ctx.state)?,
            release,
            spec.timeout()?,
            &relay.url,
        );
        command.uninstall();
        self.run(command).await.map(|()| None)
    }

    /// Writes the conditions and further `fields` of the status, if they differ, and an Event for new conditions.
    async fn report(&self, chart: &Value, outcome: Outcome, message: &str, mut fields: Value) -> Result<()> {
        fields["conditions"] = status::conditions(chart, outcome, message);
        let is_stored = |(field, value): (&String, &Value)| chart["status"][field] == *value;
        if keelson_machinery::tree::entries(&fields).all(is_stored) {
            return Ok(());
        }
        if chart["status"]["conditions"] != fields["conditions"] {
            let reason = format!("{outcome:?}");
            match outcome {
                Outcome::Running => {}
                Outcome::Installed => self.event(chart, "Normal", &reason, message),
                Outcome::Refused => self.event(chart, "Warning", &reason, message),
                // Helm's output may quote values, and more users can read an Event than the HelmChart.
                Outcome::HelmFailed => self.event(chart, "Warning", &reason, "helm has failed: the status says why"),
            }
        }
        let patch = json!({"metadata": {"uid": meta::uid(chart)}, "status": fields});
        untyped::patch(&self.admin, &format!("{}/status", path_of(chart)), &patch).await
    }

    fn event(&self, chart: &Value, kind: &str, reason: &str, message: &str) {
        let about = ObjectReference {
            api_version: Some(format!("{GROUP}/v1")),
            kind: Some("HelmChart".into()),
            namespace: Some(meta::namespace(chart).into()),
            name: Some(meta::name(chart).into()),
            uid: Some(meta::uid(chart).into()),
            ..ObjectReference::default()
        };
        self.events.event(&about, kind, reason, message.into());
    }
}
