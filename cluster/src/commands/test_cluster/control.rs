//! The commands that change a running test cluster. They use only its API, as any client can.

use crate::commands::insight::session::{KubeconfigArgs, object_name};
use crate::host::api::NODES;
use crate::host::{kubeconfig, test_clusters};
use crate::operations::test_cluster::directory;
use crate::operations::test_cluster::snapshot::Snapshot;
use clap::{Args, ValueEnum};
use http::Method;
use keelson_client::{Client, Kubeconfig, ListParams, await_condition, untyped};
use keelson_machinery::meta;
use keelson_machinery::tree::items;
use keelson_print::println;
use keelson_simulation::POWER_ANNOTATION;
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_test_cluster::{FIRST_SAVE, collection, object};
use serde::Serialize;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::Duration;

const NODE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args)]
struct Target {
    /// Name of the test cluster (default: the cluster of KUBECONFIG)
    #[arg(long, value_parser = object_name, conflicts_with_all = ["kubeconfig", "context"])]
    name: Option<String>,
    #[command(flatten)]
    kubeconfig: KubeconfigArgs,
}

impl Target {
    /// Returns a client of the cluster, unless that is not a test cluster.
    async fn connect(&self) -> Result<Client> {
        let step = || "find the test cluster (set KUBECONFIG or --name; `keelson test list` shows both)";
        // The file of a cluster that has stopped is gone, while the variable still names it.
        let name = self.name.clone().or_else(|| {
            test_clusters::name_in_environment()
                .filter(|_| !kubeconfig::default_path().exists() && self.kubeconfig.read().is_err())
        });
        let connection = match &name {
            Some(name) => {
                let cluster = directory::list()?.into_iter().find(|cluster| cluster.name == *name);
                let cluster = cluster.ok_or_else(|| format!("{name:?} is not up")).context(step)?;
                Kubeconfig::read(&cluster.kubeconfig)
                    .and_then(|file| file.connection(None))
                    .context(step)?
            }
            None => self.kubeconfig.read().context(step)?.1,
        };
        let server = connection.config.server.clone();
        let client = Client::from_connection(connection, "keelson").context(step)?;
        if untyped::get(&client, collection("").trim_end_matches('/'))
            .await
            .context(step)?
            .is_null()
        {
            return Err(format!("{server} is not a test cluster")).context(step);
        }
        Ok(client)
    }
}

/// Sends a request. Its failure is the server's own message.
async fn send(client: &Client, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
    untyped::send(client, method, path, body)
        .await
        .map_err(|error| Failure::new(error.to_string()))
}

#[derive(Args)]
pub struct SaveArgs {
    /// Name of the save. An earlier save of that name is replaced
    #[arg(value_parser = object_name)]
    save: String,
    /// Also write it to this file, for --from. The file holds all Secrets
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    #[command(flatten)]
    target: Target,
}

pub async fn save(args: &SaveArgs) -> Result<()> {
    let client = args.target.connect().await?;
    let saves = collection("saves");
    let name = &args.save;
    let save = object("Save", name);
    match untyped::send(&client, Method::POST, &saves, Some(&save)).await {
        Err(error) if error.is_already_exists() => {
            untyped::delete(&client, &format!("{saves}/{name}")).await?;
            send(&client, Method::POST, &saves, Some(&save)).await?
        }
        outcome => outcome.context(|| "save the cluster")?,
    };
    if let Some(path) = &args.to {
        let written = Snapshot::download(&client, name).await?.write(path);
        written.context(|| format!("the cluster has the save {name}, but --to has failed"))?;
    }
    println!("saved the test cluster and its simulated nodes as {name}");
    Ok(())
}

#[derive(Args)]
pub struct ResetArgs {
    /// Name of the save. Every cluster has the save `start`
    #[arg(default_value = FIRST_SAVE, value_parser = object_name)]
    save: String,
    #[command(flatten)]
    target: Target,
}

pub async fn reset(args: &ResetArgs) -> Result<()> {
    let client = args.target.connect().await?;
    let mut reset = object("Reset", &args.save);
    reset["spec"] = json!({"save": args.save});
    let status = match untyped::send(&client, Method::POST, &collection("resets"), Some(&reset)).await {
        Err(error) if error.is_not_found() => {
            return Err(Failure::new(format!("{error}: `kubectl get saves` lists the saves")));
        }
        outcome => outcome.context(|| "reset the cluster")?["status"].take(),
    };
    println!(
        "reset the test cluster and its simulated nodes to {}: {} objects deleted, {} restored",
        args.save, status["deleted"], status["restored"]
    );
    Ok(())
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum NodeAction {
    Add,
    Remove,
    Off,
    On,
}

#[derive(Args)]
pub struct NodeArgs {
    /// What to do: add, remove, off or on. A node that is off has the status Unknown, as after a loss of power
    action: NodeAction,
    /// Name of the node
    #[arg(value_parser = object_name)]
    node: String,
    /// Zone of the node that is added
    #[arg(long)]
    zone: Option<String>,
    #[command(flatten)]
    target: Target,
}

pub async fn node(args: &NodeArgs) -> Result<()> {
    if args.zone.is_some() && args.action != NodeAction::Add {
        return Err(Failure::new("--zone goes only with `add`"));
    }
    let client = args.target.connect().await?;
    let name = &args.node;
    let path = format!("{NODES}/{name}");
    let power = |value: Option<&str>| Some(json!({"metadata": {"annotations": {POWER_ANNOTATION: value}}}));
    let (method, path, body, result) = match args.action {
        NodeAction::Add => (
            Method::POST,
            NODES,
            Some(keelson_test_cluster::node(name, args.zone.as_deref())),
            "added",
        ),
        NodeAction::Remove => (Method::DELETE, &*path, None, "removed"),
        NodeAction::Off => (Method::PATCH, &*path, power(Some("off")), "off"),
        NodeAction::On => (Method::PATCH, &*path, power(None), "on"),
    };
    send(&client, method, path, body.as_ref()).await?;
    if args.action != NodeAction::Remove {
        let reported = await_condition(
            &client,
            NODES,
            ListParams::fields(format!("metadata.name={name}")),
            |nodes| {
                let ready = items(&nodes.first()?["status"]["conditions"])
                    .iter()
                    .find(|condition| condition["type"] == "Ready")?;
                ((ready["status"] == "Unknown") == (args.action == NodeAction::Off)).then_some(())
            },
        );
        let outcome = tokio::time::timeout(NODE_TIMEOUT, reported).await;
        outcome.context(|| format!("wait for {name}, which may be manual, or in a cluster that simulates no nodes"))?;
    }
    println!("the simulated node {name} is {result}");
    Ok(())
}

/// The flags that are the spec of a Fault.
#[derive(Args, Serialize)]
struct FaultSpec {
    /// Verbs to select: get, list, watch, create, update, patch, delete or deletecollection (default: all)
    #[arg(long = "verb", value_name = "VERB", value_delimiter = ',')]
    verbs: Vec<String>,
    /// Resources to select, such as pods, deployments.apps or deployments/status (default: all)
    #[arg(long = "resource", value_name = "RESOURCE", value_delimiter = ',')]
    resources: Vec<String>,
    /// User to select. It can be repeated (default: all but the cluster's own components)
    #[arg(long = "user", value_name = "USER")]
    users: Vec<String>,
    /// Select only requests in this namespace
    #[arg(short, long, value_parser = object_name)]
    namespace: Option<String>,
    /// Select only requests for the object with this name
    #[arg(long, value_name = "NAME")]
    object: Option<String>,
    /// Fail with this status code. 410 also ends open watches. With `lost`, a request is carried out and then gets 504
    #[arg(long, value_name = "CODE")]
    answer: Option<String>,
    /// Wait this long before handling a request, such as 2s
    #[arg(long, value_name = "DURATION")]
    delay: Option<String>,
    /// Deliver each event of a watch this much later
    #[arg(long, value_name = "DURATION")]
    lag: Option<String>,
    /// Stop after this many requests or events (default: never)
    #[arg(long, value_name = "COUNT")]
    times: Option<std::num::NonZeroU32>,
}

#[derive(Args)]
pub struct FaultArgs {
    #[command(flatten)]
    spec: FaultSpec,
    /// Remove all faults. `kubectl get faults` lists them
    #[arg(long, conflicts_with = "FaultSpec")]
    clear: bool,
    #[command(flatten)]
    target: Target,
}

pub async fn fault(args: &FaultArgs) -> Result<()> {
    let client = args.target.connect().await?;
    if args.clear {
        send(&client, Method::DELETE, &collection("faults"), None).await?;
        println!("removed all faults of the test cluster with simulated nodes");
        return Ok(());
    }
    // Of several faults that select a request, the first by name applies.
    let mut fault = object("Fault", &format!("fault-{:x}", jiff::Timestamp::now().as_microsecond()));
    fault["spec"] = json!(args.spec);
    let created = send(&client, Method::POST, &collection("faults"), Some(&fault)).await?;
    println!(
        "created {} in the test cluster with simulated nodes",
        meta::name(&created)
    );
    Ok(())
}
