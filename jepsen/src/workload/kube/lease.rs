//! `kube-lease`: clients renew one node's Lease as its kubelet does, and add annotations to it. None may be lost.
use super::client::{Call, Client, Failed, Values};
use super::object::PatchForm;
use super::setup::{self, Patience, access};
use crate::workload::{Env, Profile, Worker, Workload};
use futures::future::BoxFuture;
use http::Method;
use rand::Rng;
use serde_json::{Value, json};

const NAME: &str = "kube-lease";
const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
const NODE: &str = "set";
/// A larger Lease would not be renewed the short way.
const ELEMENTS_MAX: u64 = 1_000;

#[derive(Default)]
pub struct KubeLease {
    values: Values,
}

impl Workload for KubeLease {
    fn profile(&self) -> Profile {
        Profile {
            name: NAME,
            about: "a node's Lease, renewed at both API servers while annotations are added",
            clients: 4,
            rate: 40.0,
        }
    }

    fn setup<'a>(&'a self, env: &'a Env) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let lease = json!({"metadata": {"name": NODE}, "spec": spec()});
            setup::create(&access(env)?, LEASES, &lease).await?;
            // The list loads the cache of the first server. The other reads the store.
            setup::get(&access(env)?, LEASES).await.map(drop)
        })
    }

    fn workers(&self, env: &Env) -> Vec<Worker> {
        let Ok(access) = access(env) else { return Vec::new() };
        let worker = |number| -> Worker { Box::pin(work(Client::new(env, &access, NAME, number, &self.values))) };
        (0..env.settings.clients).map(worker).collect()
    }

    fn finals<'a>(&'a self, env: &'a Env) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(async move {
            let mut client = Client::new(env, &access(env)?, NAME, usize::MAX, &self.values);
            let patience = Patience::new("the last read of kube-lease");
            while read(&mut client, "read-final").await.is_err() {
                patience.again().await?;
            }
            Ok(())
        })
    }
}

fn spec() -> Value {
    json!({"holderIdentity": NODE, "leaseDurationSeconds": 40, "renewTime": format!("{:.6}", jiff::Timestamp::now())})
}

async fn work(mut client: Client) {
    while client.next().await {
        let choice = client.rng.random_range(0..8);
        // The outcome is recorded.
        let _ = match (choice < 2)
            .then(|| client.fresh())
            .filter(|element| *element <= ELEMENTS_MAX)
        {
            Some(element) => {
                let annotation = json!({"metadata": {"annotations": {format!("e{element}"): ""}}});
                patch(&mut client, "add", element.into(), annotation).await
            }
            None if choice == 2 => read(&mut client, "read").await,
            None => patch(&mut client, "renew", Value::Null, json!({"spec": spec()})).await,
        };
    }
}

async fn patch(client: &mut Client, f: &str, value: Value, body: Value) -> Result<Value, Failed> {
    let (server, call) = (
        client.any(),
        Call::new(f, Some(NODE), value, Method::PATCH, format!("{LEASES}/{NODE}")),
    );
    client
        .act(server, call.sending(PatchForm::Merge.content_type(), body), |_| {
            Some((Value::Null, None))
        })
        .await
}

async fn read(client: &mut Client, f: &str) -> Result<Value, Failed> {
    let (server, call) = (
        client.any(),
        Call::new(f, Some(NODE), Value::Null, Method::GET, format!("{LEASES}/{NODE}")),
    );
    let elements = |lease: &Value| super::rv::elements_of(&json!({"data": lease["metadata"]["annotations"]}));
    client.act(server, call, |lease| Some((elements(lease)?, None))).await
}
