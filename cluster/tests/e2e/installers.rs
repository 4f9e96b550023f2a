//! Helm, Flux's apply engine and an operator on controller-runtime, all built from `cluster/tests/installers`.

use crate::harness::{Cluster, Flow, cluster_flow};

const MODULE: &str = "installers";

pub fn flows() -> Vec<Flow> {
    vec![
        cluster_flow("installers: an operator serves a kind of two versions", |c| {
            scenario(c, "operator")
        }),
        cluster_flow("installers: Flux finds drift, and only drift", |c| scenario(c, "flux")),
        cluster_flow(
            "installers: Helm installs, upgrades and rolls back a chart with a definition",
            helm,
        ),
    ]
}

fn scenario(c: &Cluster, name: &str) {
    c.go_run(MODULE, ".", &[name]).success(name);
}

fn helm(c: &Cluster) {
    let try_helm = |args: &[&str]| {
        let args = [args, &["--namespace=helm", "--wait", "--timeout=90s"]].concat();
        c.go_run(MODULE, "helm.sh/helm/v4/cmd/helm", &args)
    };
    let helm = |args: &[&str]| try_helm(args).success(&format!("helm {args:?}"));
    let greeting = || c.get("-n helm greeting one --show-managed-fields");

    helm(&["install", "one", "./chart", "--create-namespace"]);
    assert_eq!(greeting()["metadata"]["managedFields"][0]["operation"], "Apply");
    assert_eq!(c.get("-n helm deployment one")["status"]["readyReplicas"], 1);
    helm(&["upgrade", "one", "./chart", "--set=to=crew"]);
    assert_eq!(greeting()["spec"]["to"], "crew");
    helm(&["rollback", "one", "1"]);
    assert_eq!(greeting()["spec"]["to"], "world");

    c.kubectl(r#"-n helm patch greeting one --type=merge -p={"spec":{"to":"me"}}"#);
    let refused = try_helm(&["upgrade", "one", "./chart"]);
    assert!(!refused.ok && refused.err.contains("kubectl-patch"), "{}", refused.err);
    helm(&["upgrade", "one", "./chart", "--force-conflicts"]);
    assert_eq!(greeting()["spec"]["to"], "world");

    helm(&["uninstall", "one"]);
    assert_eq!(c.kubectl("-n helm get greetings,deployments -o name"), "");
    c.kubectl("delete --timeout=60s namespace/helm crd/greetings.tests.keelson.dev");
}
