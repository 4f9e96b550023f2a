//! Decides on the certificate requests of machines: a token gets the client certificate of a node that does not exist
//! yet or whose machine asks, and a node gets a serving certificate for names that are nobody else's.
//!
//! Other requests are left to other approvers. Every master runs this, and the first decision stands.

mod address;
mod records;
mod rules;

pub use address::{greeting, greeting_for};
pub use rules::is_reserved;

use crate::common::untyped::gvr;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::Method;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{Node, NodeStatus};
use keelson_client::{Api, Client, Config, DynamicApi, Informer, ListParams, Store, WorkQueue};
use keelson_machinery::tree::{items, text};
use keelson_machinery::well_known::{REMOVED_NAMESPACE, SOURCE_ADDRESS, removed_node_record};
use keelson_stdx::failure::{Context, Failure, Result};
use rules::Request;
use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

const BY_ADDRESS: &str = "address";
const WORKERS: usize = 4;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// What the approver knows of its cluster and of the master that it runs on.
#[derive(Clone, Debug)]
pub struct Options {
    /// The master's node name.
    pub master: String,
    /// The master's addresses.
    pub master_ips: Vec<IpAddr>,
    /// The ranges of pods and of Services.
    pub ranges: Vec<IpNet>,
    /// The ranges of load balancers.
    pub load_balancer_ranges: Vec<IpNet>,
    /// The further names and addresses of the API.
    pub api_names: Vec<String>,
    /// The cluster's DNS domain.
    pub domain: String,
    /// The group of the tokens that may ask for a new node's certificate.
    pub joining_group: String,
    /// The longest lifetime of the certificates that the cluster issues.
    pub certificate_lifetime: Duration,
    /// The cluster's CA, and no credentials.
    pub trust: Config,
}

struct Approver {
    requests: DynamicApi,
    options: Options,
    /// Filled at the first request of a machine.
    nodes: OnceCell<Store<Node>>,
    stop: CancellationToken,
}

/// Runs until `stop`.
pub async fn run(admin: Client, options: Options, stop: CancellationToken) -> Result<()> {
    let resource = gvr("certificates.k8s.io", "v1", "certificatesigningrequests");
    let expiry = records::expire(admin.clone(), options.certificate_lifetime);
    let requests = DynamicApi::new(admin, resource, None);
    let queue = WorkQueue::<String>::new("node_approver");
    let informer = Informer::dynamic(requests.clone().metadata_only(), ListParams::default()).run(stop.clone());
    let added = queue.clone();
    informer.on_event(move |event| added.add(event.object().metadata.name.clone().unwrap_or_default()));
    let approver = Arc::new(Approver {
        requests,
        options,
        nodes: OnceCell::new(),
        stop: stop.clone(),
    });
    let work = queue.run(WORKERS, move |name| {
        let approver = approver.clone();
        async move { approver.reconcile(&name).await.map(|()| None) }
    });
    stop.run_until_cancelled(async { tokio::join!(work, expiry) }).await;
    Ok(())
}

/// The addresses and host names in a Node's status, each address in one spelling.
fn addresses(node: &Node) -> Vec<String> {
    let all = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
    all.map(|a| {
        a.address
            .parse()
            .map_or_else(|_| a.address.clone(), |ip: IpAddr| ip.to_canonical().to_string())
    })
    .collect()
}

fn keep_addresses(node: &mut Node) {
    node.metadata.managed_fields = None;
    node.status = node.status.take().map(|status| NodeStatus {
        addresses: status.addresses,
        ..Default::default()
    });
}

impl Approver {
    async fn reconcile(&self, name: &str) -> Result<()> {
        let mut object = self
            .send(Method::GET, &self.requests.path(Some(name), None), None)
            .await?;
        let spec = &object["spec"];
        let is_in = |group: &str| items(&spec["groups"]).iter().any(|g| g == group);
        let serving = match text(&spec["signerName"]) {
            _ if !items(&object["status"]["conditions"]).is_empty() => return Ok(()),
            "kubernetes.io/kubelet-serving" if is_in("system:nodes") => true,
            "kubernetes.io/kube-apiserver-client-kubelet" if is_in(&self.options.joining_group) => false,
            _ => return Ok(()),
        };
        let (kind, reason, message) = match self.objection(spec, serving).await? {
            Some(why) => ("Denied", "AutoDenied", why),
            None => ("Approved", "AutoApproved", "The names are the node's own.".into()),
        };
        object["status"] =
            json!({"conditions": [{"type": kind, "status": "True", "reason": reason, "message": message}]});
        let path = self.requests.path(Some(name), Some("approval"));
        self.send(Method::PUT, &path, Some(&object)).await.map(drop)
    }

    /// `null` for an object that does not exist, or that another approver has changed.
    async fn send(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        let doing = format!("{method} {path}");
        let response = self
            .requests
            .client
            .json(method, path, body.map(|body| body.to_string().into_bytes()));
        match tokio::time::timeout(REQUEST_TIMEOUT, response)
            .await
            .context(|| &doing)?
        {
            Err(error) if error.is_outdated() => Ok(Value::Null),
            response => response.context(|| &doing),
        }
    }

    async fn nodes(&self) -> &Store<Node> {
        let start = || async {
            let informer = Informer::new(Api::<Node>::all(self.requests.client.clone()), ListParams::default());
            let nodes = informer
                .with_transform(keep_addresses)
                .with_index(BY_ADDRESS, addresses)
                .run(self.stop.clone());
            nodes.wait_synced().await;
            nodes.store()
        };
        self.nodes.get_or_init(start).await
    }

    /// Why the request is denied. An error means that it cannot be decided yet.
    async fn objection(&self, spec: &Value, serving: bool) -> Result<Option<String>> {
        let pem = BASE64_STANDARD.decode(text(&spec["request"])).ok();
        let Some(request) = pem.as_deref().and_then(Request::parse) else {
            return Ok(Some("this is not the request of one node".into()));
        };
        let (name, nodes) = (&request.node, self.nodes().await);
        let owners = |address: &str| {
            nodes
                .by_index(BY_ADDRESS, address)
                .iter()
                .filter_map(|node| node.metadata.name.clone())
                .collect()
        };
        if let Some(why) = rules::objection(&request, &self.options, &owners) {
            return Ok(Some(why));
        }
        let node = self.send(Method::GET, &format!("/api/v1/nodes/{name}"), None).await?;
        if !serving {
            if !node.is_null() {
                return Ok(objection_to_replacement(name, &node, text(&spec["request"])).await);
            }
            // A token makes a new node, which inherits nothing from an earlier one of its name.
            let record = removed_node_record(name);
            let record = format!("/api/v1/namespaces/{REMOVED_NAMESPACE}/configmaps/{record}");
            return self.send(Method::DELETE, &record, None).await.map(|_| None);
        }
        if spec["username"] != format!("system:node:{name}") {
            return Ok(Some(format!("only node {name} may ask for its certificate")));
        }
        // A node that is reached through its tunnel claims nothing but its name.
        if request.ips.is_empty() && !node.is_null() {
            return Ok(None);
        }
        let Some(endpoint) = endpoint(&node["status"], &request.ips) else {
            return Err(Failure::new(format!(
                "node {name} does not list the requested addresses yet"
            )));
        };
        let claim = address::Claim {
            node: name,
            ips: &request.ips,
            endpoint,
            source: text(&spec["extra"][SOURCE_ADDRESS][0]).parse().ok(),
        };
        Ok(claim.objection(&self.options.master, &self.options.trust).await)
    }
}

/// A token replaces the certificate of a node that exists only for the machine that answers at the Node's address.
async fn objection_to_replacement(name: &str, node: &Value, request: &str) -> Option<String> {
    let first = items(&node["status"]["addresses"])
        .iter()
        .find_map(|a| text(&a["address"]).parse().ok());
    if let Some(endpoint) = first.and_then(|ip| endpoint(&node["status"], &[ip]))
        && address::has_made(endpoint, name, request).await
    {
        return None;
    }
    Some(format!(
        "node {name} exists, and the machine at its address has not made this request: choose another name, or run `kubectl delete node {name}`"
    ))
}

/// Where the API server will connect for logs and exec, if the Node's status lists all of `requested`.
fn endpoint(status: &Value, requested: &[IpAddr]) -> Option<SocketAddr> {
    let listed: Vec<IpAddr> = items(&status["addresses"])
        .iter()
        .filter_map(|a| text(&a["address"]).parse().ok())
        .collect();
    let ip = listed.iter().find(|ip| requested.contains(ip))?;
    let port = status["daemonEndpoints"]["kubeletEndpoint"]["Port"]
        .as_u64()?
        .try_into()
        .ok()?;
    requested
        .iter()
        .all(|ip| listed.contains(ip))
        .then_some(SocketAddr::new(*ip, port))
}
