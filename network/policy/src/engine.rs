//! Feeds the planner from the API and the kubelet, and writes its plans.

use crate::peers::Peers;
use crate::plan::Planner;
use crate::policy::Policy;
use crate::render::{Renderer, skeleton};
use crate::watch::Watched;
use crate::{Error, Gate, Options};
use k8s_openapi::api::core::v1::Namespace;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use keelson_client::events::object_ref;
use keelson_client::informer::split_key;
use keelson_client::{Api, Client, EventRecorder, Informer, ListParams, node};
use keelson_nftables::{Table, UnusedChains};
use keelson_stdx::Backoff;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

const RETRY: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(10));

/// Runs until the future is dropped.
pub async fn run(options: Options, client: Client, gate: Arc<Gate>) -> Result<(), Error> {
    // Not in batches: a pod could start before the policy that was created ahead of it.
    let policies = Watched::start(
        Informer::new(Api::all(client.clone()), ListParams::default()),
        &gate.wake,
    )
    .await;
    gate.set_policies(policies.store.clone());
    let table = Table::new(&options.table);
    let mut may_exist = true;
    loop {
        let generation = gate.generation();
        if !policies.is_empty() {
            may_exist = true;
            enforce(&options, &client, &gate, &policies, &table).await?;
            continue;
        }
        if std::mem::take(&mut may_exist) && table.exists()? {
            table.remove().await?;
        }
        gate.set_written(generation, HashMap::new());
        gate.wake.notified().await;
    }
}

/// Returns when the last policy is gone.
async fn enforce(
    options: &Options,
    client: &Client,
    gate: &Arc<Gate>,
    policies: &Watched<NetworkPolicy>,
    table: &Table,
) -> Result<(), Error> {
    let namespaces = Informer::<Namespace>::new(Api::all(client.clone()), ListParams::default());
    let (mut pods, namespaces) = tokio::join!(
        Peers::start(client, &gate.wake, &options.node_name),
        Watched::start(namespaces.batched(node::NAMESPACE_FIELDS), &gate.wake),
    );
    policies.mark_all();
    let events = EventRecorder::new(client.clone(), "network-policy", &options.node_name);
    let foreign = table.watch().map_err(Error::Watch)?;
    let (mut planner, mut writer) = (Planner::new(options.dns.clone()), Writer::new(table));
    let (mut planned, mut retry) = (None, RETRY);
    while !policies.is_empty() {
        let generation = gate.generation();
        if planned.replace(generation) != Some(generation) {
            planner.set_sandboxes(gate.sandboxes());
        }
        for (key, _) in policies.take_changed() {
            // The mark first: an object that becomes readable is stored before its mark goes.
            let (unreadable, policy) = (policies.store.get_unreadable(&key).is_some(), policies.store.get(&key));
            let (namespace, name) = split_key(&key);
            // Its last readable version may allow what the user has since forbidden.
            let closed = unreadable.then(Policy::deny_all);
            planner.set_policy(namespace, name, closed.or_else(|| policy.as_deref().map(Policy::parse)));
        }
        for (key, why) in planner.check_limits() {
            tracing::warn!(key, why, "a NetworkPolicy is past a limit and allows nothing");
            if let Some(policy) = policies.store.get(&key) {
                let message =
                    format!("This policy isolates its pods and allows nothing: {why}. Merge or remove rules.");
                events.event(&object_ref(&*policy), "Warning", "PolicyTooLarge", message);
            }
        }
        for (name, namespace) in namespaces.take_changed() {
            planner.set_namespace(&name, namespace.map(|n| n.metadata.labels.clone().unwrap_or_default()));
        }
        pods.take_local()
            .into_iter()
            .for_each(|(key, pod)| planner.set_pod(&key, pod));
        if let Some(namespaces) = planner.peer_namespaces() {
            pods.follow(namespaces).await;
        }
        pods.take_others()
            .into_iter()
            .for_each(|(key, pod)| planner.set_pod(&key, pod));
        if let Err(error) = writer.write(&mut planner).await {
            tracing::warn!(%error, "write the rules of network policies; replacing the table");
            writer = Writer::new(table);
            tokio::time::sleep(retry.next_pause()).await;
            continue;
        }
        retry.reset();
        gate.set_written(generation, planner.local_owners());
        tokio::select! {
            biased;
            changed = foreign.changed_by_others() => {
                changed.map_err(Error::Watch)?;
                tracing::warn!("another program changed the table of network policies; replacing it");
                writer = Writer::new(table);
            }
            () = writer.unused.due() => writer.unused.delete(table).await,
            () = gate.wake.notified() => {}
        }
    }
    Ok(())
}

/// Replaces the table with its first write, and writes differences after that.
struct Writer<'a> {
    table: &'a Table,
    first: bool,
    renderer: Renderer,
    unused: UnusedChains,
}

impl Writer<'_> {
    fn new(table: &Table) -> Writer<'_> {
        Writer {
            table,
            first: true,
            renderer: Renderer::new(table.name()),
            unused: UnusedChains::default(),
        }
    }

    async fn write(&mut self, planner: &mut Planner) -> Result<(), Error> {
        let mut script = String::new();
        if std::mem::take(&mut self.first) {
            planner.reset();
            script = self.table.replace_script() + &skeleton(self.table.name());
        }
        let transaction = self.renderer.render(planner.plan());
        script += &transaction.script;
        if !script.is_empty() {
            self.table
                .apply(&(script + &transaction.elements.script(self.table.name())))
                .await?;
        } else if !transaction.elements.is_empty() {
            self.table.write(&transaction.elements).await?;
        }
        transaction
            .unused
            .into_iter()
            .for_each(|chain| self.unused.retire(chain));
        Ok(())
    }
}
