//! The controller: writes the built-in classes, statuses, Events, the Services of Gateways, and the Roles by which
//! proxies read Secrets and ConfigMaps.

mod addresses;
pub mod audit;
mod writer;

use crate::kinds::{Kind, ROLES};
use crate::serve::egress::is_routable;
use crate::sources::{Reader, Sources, Watch};
use crate::translate::{PROXY_NAME_LABEL, Plan};
use crate::warnings::Warnings;
use crate::{CLASS, COMPONENT, CONTROLLER, Options, ROLE};
use addresses::NodeAddresses;
use audit::{Audit, Subjects};
use keelson_client::informer::split_key;
use keelson_client::{Client, ListParams};
use keelson_stdx::Backoff;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use writer::Writer;

const BINDINGS: Kind = Kind(ROLES.0, "v1", "rolebindings", "RoleBinding");
const SERVICES: Kind = Kind("", "v1", "services", "Service");
const RETRY: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(30));

/// Runs the controller until `stop`. A cluster needs one.
pub async fn run_controller(options: Options, client: Client, stop: CancellationToken) {
    stop.run_until_cancelled(control(options, client)).await;
}

async fn control(options: Options, client: Client) {
    let mut sources = Sources::new(options.clone(), client.clone(), Reader::Controller);
    let mut warnings = Warnings::new(client.clone(), &options.node_name);
    let [roles, bindings] = [ROLES, BINDINGS].map(|kind| sources.watcher.watch_roles(kind));
    let (mut nodes, mut services) = (None, None);
    let mut retry = RETRY;
    let subjects = watch::Sender::default();
    let mut audit = None;
    loop {
        let (mut plan, complete) = sources
            .plan(&nodes.as_ref().map(NodeAddresses::list).unwrap_or_default())
            .await;
        if plan.in_use && nodes.is_none() {
            nodes = Some(NodeAddresses::follow(&sources.watcher).await);
            continue;
        }
        subjects.send_replace(Arc::new(Subjects::take_from(&mut plan, sources.ingresses())));
        if let Some(all_services) = sources.services() {
            // It waits for DNS, which must not hold up the statuses.
            audit.get_or_insert_with(|| {
                let audit = Audit::new(options.clone(), client.clone(), all_services, is_routable);
                AbortOnDropHandle::new(tokio::spawn(audit.run(subjects.subscribe())))
            });
        }
        let mut writer = Writer {
            client: &client,
            may_remove: complete,
            failed: false,
        };
        let class = |field: &str| json!({"metadata": {"name": CLASS}, "spec": {field: CONTROLLER}});
        writer
            .create_if_missing(&sources.ingress_classes, &class("controller"))
            .await;
        bindings.informer.wait_synced().await;
        let (wanted_roles, wanted_bindings) = secret_grants(&plan, &options.proxy_user, &bindings);
        writer.keep(&roles, &wanted_roles).await;
        writer.keep(&bindings, &wanted_bindings).await;
        if let Some(classes) = sources.gateway_classes() {
            writer.create_if_missing(classes, &class("controllerName")).await;
            let ours = || {
                sources
                    .watcher
                    .watch(SERVICES, ListParams::labels(format!("{PROXY_NAME_LABEL}={COMPONENT}")))
            };
            writer
                .keep(services.get_or_insert_with(ours), &plan.load_balancers)
                .await;
        }
        for (object, status) in &plan.statuses {
            writer.write_status(object, status).await;
        }
        warnings.update(&plan.warnings);
        drop(plan);
        tokio::select! {
            () = sources.watcher.wait() => {}
            () = tokio::time::sleep(retry.next_pause()), if writer.failed => {}
        }
        if !writer.failed {
            retry.reset();
        }
    }
}

/// A Role and a RoleBinding for each namespace that has Secrets or ConfigMaps for the proxies.
fn secret_grants(plan: &Plan, user: &str, bindings: &Watch) -> (Vec<Value>, Vec<Value>) {
    let mut by_namespace = BTreeMap::<_, [Vec<_>; 2]>::new();
    for (index, keys) in [&plan.valid_secrets, &plan.valid_config_maps].into_iter().enumerate() {
        for (namespace, name) in keys.iter().map(|key| split_key(key)) {
            by_namespace.entry(namespace).or_default()[index].push(name);
        }
    }
    let grants = by_namespace.into_iter().map(|(namespace, names)| {
        // A proxy asks for a Secret as soon as the Role names it, so the binding has to be there first.
        let is_bound = bindings.informer.store().contains(&format!("{namespace}/{ROLE}"));
        // A rule without names would grant all objects.
        let named = ["secrets", "configmaps"]
            .into_iter()
            .zip(names)
            .filter(|(_, names)| is_bound && !names.is_empty());
        let rules = Vec::from_iter(named.map(|(resource, names)| {
json!({"apiGroups": [""], "resources": [resource], "resourceNames": names, "verbs": ["list", "watch"]}) }));
        let metadata = json!({"name": ROLE, "namespace": namespace});
        let role = json!({"metadata": metadata, "rules": rules});
        let binding = json!({
            "metadata": metadata,
            "roleRef": {"apiGroup": ROLES.0, "kind": "Role", "name": ROLE},
            "subjects": [{"apiGroup": ROLES.0, "kind": "User", "name": user}],
        });
        (role, binding)
    });
    grants.unzip()
}
