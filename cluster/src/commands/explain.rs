//! `keelson explain pod`: runs the scheduler's plugins on a copy of the cluster, and prints their answers node by node.

use crate::commands::Output;
use clap::{Args, Subcommand};
use keelson_client::{Client, Kubeconfig};
use keelson_machinery::names::dns_subdomain;
use keelson_print::println;
use keelson_scheduler::offline::{Explanation, NodeReport, Simulator};
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::path::PathBuf;
use std::time::Duration;

const GET_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Subcommand)]
pub enum Subject {
    /// Evaluate a pod on every node: filters, scores and preemption
    #[command(alias = "pods", alias = "po")]
    Pod(PodArgs),
}

#[derive(Args)]
pub struct PodArgs {
    /// Name of the pod
    #[arg(value_parser = object_name)]
    name: String,
    /// Namespace of the pod (default: that of the context)
    #[arg(short, long, value_parser = object_name)]
    namespace: Option<String>,
    /// Form of the answer
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    output: Output,
    /// Kubeconfig of the cluster (default: $KUBECONFIG, else ~/.kube/config)
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<PathBuf>,
    /// Context in the kubeconfig (default: the current one)
    #[arg(long)]
    context: Option<String>,
    /// The KubeSchedulerConfiguration that the cluster's scheduler runs with, if any
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

fn object_name(name: &str) -> Result<String, String> {
    dns_subdomain(name).pop().map_or_else(|| Ok(name.to_owned()), Err)
}

pub fn run(Subject::Pod(args): Subject) -> Result<()> {
    crate::commands::join::api::block_on(explain(args))
}

async fn explain(args: PodArgs) -> Result<()> {
    let file = args.kubeconfig.unwrap_or_else(crate::host::kubeconfig::default_path);
    let using = || format!("use the kubeconfig {}", file.display());
    let connection = Kubeconfig::read(&file)
        .and_then(|file| file.connection(args.context.as_deref()))
        .context(using)?;
    let namespace = args.namespace.unwrap_or_else(|| connection.config.namespace.clone());
    let client = Client::from_connection(connection, "keelson-explain").context(using)?;

    let key = format!("{namespace}/{}", args.name);
    let path = format!("/api/v1/namespaces/{namespace}/pods/{}", args.name);
    let getting = || format!("get the pod {key}");
    let answer = tokio::time::timeout(GET_TIMEOUT, client.json(http::Method::GET, &path, None)).await;
    let mut pod: Value = answer.context(getting)?.context(getting)?;
    let spec = pod.get_mut("spec").and_then(Value::as_object_mut);
    let node = spec
        .ok_or_else(|| Failure::new("the server's answer is no pod"))?
        .remove("nodeName")
        .unwrap_or_default();
    let nominated = &pod["status"]["nominatedNodeName"];
    let mut cluster = Simulator::of_cluster(&client, args.config.as_deref())
        .await
        .context(|| "read the cluster")?;
    let explanation = cluster.explain(&pod.to_string()).context(|| "evaluate the pod")?;

    if let Output::Json = args.output {
        let mut all = json!(explanation);
        all["pod"] = json!({"namespace": namespace, "name": args.name, "node": node, "nominatedNode": nominated});
        println!("{all:#}");
        return Ok(());
    }
    match (node.as_str(), nominated.as_str()) {
        (Some(node), _) => println!("Pod {key} is bound to {node}. If it were scheduled again now:"),
        (_, Some(node)) => println!("Pod {key} is pending, and nominated for {node}."),
        _ => println!("Pod {key} is pending."),
    }
    print(explanation);
    Ok(())
}

fn print(mut explanation: Explanation) {
    let nodes = &mut explanation.nodes;
    if let Some(gate) = explanation.gated {
        println!("It is held back: {gate}");
    }
    let feasible = nodes.iter().filter(|node| node.rejection.is_none()).count();
    match explanation.message {
        Some(message) => println!("{message}"),
        None => println!("{feasible}/{} nodes are available.", nodes.len()),
    }
    if let Some(preemption) = explanation.preemption {
        println!(
            "It would preempt on {}: {}",
            preemption.node,
            preemption.victims.join(", ")
        );
    }
    nodes.sort_by_key(|node| (node.rejection.is_some(), Reverse(node.total)));
    let width = nodes.iter().map(|node| node.name.len()).fold("NODE".len(), usize::max);
    println!("\n{:width$}  RESULT", "NODE");
    for node in nodes {
        println!("{:width$}  {}", node.name, result(node));
    }
}

fn result(node: &NodeReport) -> String {
    if let Some(rejection) = &node.rejection {
        return format!("{}: {}", rejection.plugin, rejection.reasons.join(", "));
    }
    let scores = node.scores.iter().filter(|(_, score)| **score != 0);
    let scores: Vec<_> = scores.map(|(plugin, score)| format!("{plugin} {score}")).collect();
    format!("fits, score {} ({})", node.total, scores.join(", "))
}
