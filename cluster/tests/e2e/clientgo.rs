//! A Go program on client-go 0.35 sees what kubectl sees: its scenarios, each a flow. What they check, and how, is
//! in `cluster/tests/clientgo`; every one of them passes against upstream's own API server too.

use crate::harness::{Cluster, Flow, WAIT, cluster_flow, eventually, tool};

pub fn flows() -> Vec<Flow> {
    vec![
        cluster_flow("client-go: informers sync by WatchList over protobuf", |c| {
            scenario(c, "informers")
        }),
        cluster_flow("client-go: informers tell every write, once and in order", |c| {
            scenario(c, "events")
        }),
        cluster_flow("client-go: informers see what kubectl sees", names),
        cluster_flow("client-go: metadata and dynamic informers", |c| scenario(c, "metadata")),
        cluster_flow("client-go: pages are one list", |c| scenario(c, "paging")),
        cluster_flow("client-go: what was compacted is Expired", |c| scenario(c, "expired")),
        cluster_flow("client-go: conflicts, and writers who lose nothing", |c| {
            scenario(c, "concurrency")
        }),
        cluster_flow("client-go: leader election", |c| scenario(c, "leader")),
        cluster_flow("client-go: patches", |c| scenario(c, "patches")),
        cluster_flow("client-go: dry run", |c| scenario(c, "dryrun")),
        cluster_flow("client-go: selectors", |c| scenario(c, "selectors")),
        cluster_flow("client-go: collections and finalizers", |c| scenario(c, "collections")),
        cluster_flow("client-go: watches, bookmarks and timeouts", |c| scenario(c, "watches")),
        cluster_flow("client-go: resource versions", |c| scenario(c, "versions")),
        cluster_flow("client-go: discovery and RESTMapper", |c| scenario(c, "discovery")),
        cluster_flow("client-go: OpenAPI v3 and v2", |c| scenario(c, "openapi")),
        cluster_flow("client-go: tokens of ServiceAccounts", |c| scenario(c, "tokens")),
    ]
}

/// The command that compacts the cluster's store, without the revision.
fn compact(c: &Cluster) -> String {
    let access = crate::store::access(c).join(" ");
    format!("{} {access} compact", tool("ETCDCTL", "etcdctl").display())
}

fn run(c: &Cluster, name: &str) -> String {
    c.go_run("clientgo", ".", &["--scenario", name, "--compact", &compact(c)])
        .success(name)
}

fn scenario(c: &Cluster, name: &str) {
    run(c, name);
}

/// Both are looked at until they agree: the cluster goes on while they look.
fn names(c: &Cluster) {
    eventually("informers and kubectl agree", WAIT, || {
        let (seen, listed) = (run(c, "names").trim().to_owned(), by_kubectl(c));
        match seen == listed {
            true => Ok(()),
            false => Err(format!("client-go:\n{seen}\nkubectl:\n{listed}")),
        }
    });
}

/// `resource namespace/name` lines in order. Namespaces of other scenarios, which are on their way out, are left out.
fn by_kubectl(c: &Cluster) -> String {
    let mut lines = Vec::new();
    for resource in ["pods", "configmaps", "services", "events", "nodes", "deployments"] {
        let list = c.get(&format!("{resource} --all-namespaces"));
        for item in list["items"].as_array().unwrap() {
            let meta = &item["metadata"];
            let name = meta["name"].as_str().unwrap();
            match meta["namespace"].as_str() {
                Some(ns) if ns.starts_with("clientgo-") => {}
                Some(ns) => lines.push(format!("{resource} {ns}/{name}")),
                None => lines.push(format!("{resource} {name}")),
            }
        }
    }
    lines.sort();
    lines.join("\n")
}
