//! The binaries for envtest, started as it starts them. `outside` runs envtest itself.

use crate::harness::*;
use keelson_client::config::{Auth, Source};
use keelson_client::{Client, Config};
use serde_json::{Value, json};
use std::process::Stdio;

/// A script that starts both binaries, and then waits for its input to end.
const SUITE: &str = r#"
"$TEST_ASSET_ETCD" --help 2>&1 | grep -q '^ *--unsafe-no-fsync'
"$TEST_ASSET_ETCD" --data-dir=data --unsafe-no-fsync=true --listen-peer-urls=http://127.0.0.1:0 \
  --listen-client-urls=http://$ADDRESS:23790 --advertise-client-urls=http://$ADDRESS:23790 2>etcd.log &
until (: </dev/tcp/$ADDRESS/23790) 2>/dev/null; do sleep 0.05; done
"$TEST_ASSET_KUBE_APISERVER" --etcd-servers=http://$ADDRESS:23790 --bind-address=$ADDRESS --secure-port=26443 \
  --cert-dir=. --token-auth-file=tokens --authorization-mode=RBAC --disable-admission-plugins=ServiceAccount \
  --service-account-issuer=https://localhost --service-account-signing-key-file=absent --service-account-signing-key-file=key \
  --feature-gates=WatchList=true,SidecarContainers=true --enable-admission-plugins=OwnerReferencesPermissionEnforcement 2>server.log &
echo $$ >suite.pid
read -r || kill $(jobs -p)
"#;

/// Returns the start of a command line that gives a suite the production servers, by links to the binary.
fn production_binaries() -> String {
    format!(
        "ln -s '{KEELSON}' etcd; ln -s etcd kube-apiserver; TEST_ASSET_ETCD=./etcd TEST_ASSET_KUBE_APISERVER=./kube-apiserver exec"
    )
}

/// A running suite. Dropping it closes its input.
struct Suite {
    command: std::process::Child,
    shell: Shell,
    api: Api,
}

impl Suite {
    /// Runs the script behind this start of a command line.
    async fn start(command_line: &str) -> Suite {
        let shell = Shell::new();
        let [second, third] = rand::random::<[u8; 2]>();
        let address = format!("127.{second}.{third}.61");
        shell.write("suite", SUITE);
        shell.write("key", keelson_pki::PrivateKey::generate_pkcs8().unwrap());
        shell.write("tokens", "secret,admin,1,system:masters");
        let command = shell
            .command(&format!("{command_line} bash -e suite"))
            .env("ADDRESS", &address)
            .stdin(Stdio::piped())
            .spawn()
            .unwrap();
        let mut config = Config::new(format!("https://{address}:26443"));
        config.insecure_skip_tls_verify = true;
        config.auth = Auth::Token(Source::Bytes("secret".into()));
        let api = Api(Client::from_config(config, "test").unwrap());
        poll_until("the API server", async || {
            api.code("GET", "/version", &Value::Null).await == 200
        })
        .await;
        Suite { command, shell, api }
    }
}

#[tokio::test]
async fn no_controller_runs_by_default_and_the_binaries_end_with_the_suite() {
    let assets = "1.36.0-linux-amd64";
    let suite = Suite::start(&format!(
        "export KUBEBUILDER_ASSETS=$(keelson test envtest --dir {assets}); \
         TEST_ASSET_ETCD={assets}/etcd TEST_ASSET_KUBE_APISERVER={assets}/kube-apiserver exec"
    ))
    .await;
    assert_eq!(suite.api.get("/version").await["minor"], "36");
    for collection in [
        NODES,
        CONFIG_MAPS,
        "/api/v1/serviceaccounts",
        "/apis/storage.k8s.io/v1/storageclasses",
    ] {
        assert_eq!(suite.api.get(collection).await["items"], json!([]), "{collection}");
    }
    suite.shell.run(0, "kill -KILL $(cat suite.pid)");
    suite.shell.wait_until_idle().await;
}

#[test]
fn the_scripts_print_the_help_of_the_servers_without_the_binary() {
    let shell = Shell::new();
    shell.run(
        0,
        "keelson test envtest --dir . && for name in etcd kube-apiserver; do
           ./$name --help --help >expected && sed '$d' $name >alone && sh alone --help | diff expected - || exit 1
         done",
    );
}

#[tokio::test]
async fn cleanup_and_resets_work_on_etcd_and_the_binaries_end_with_the_command() {
    let mut suite = Suite::start("exec keelson test envtest --controllers cleanup --").await;
    let api = &suite.api;
    let owner = api.create(DEPLOYMENTS, deployment("web", 1)).await;
    let reference =
        json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": owner["metadata"]["uid"]});
    api.create(
        CONFIG_MAPS,
        json!({"metadata": {"name": "owned", "ownerReferences": [reference]}}),
    )
    .await;
    api.create(NAMESPACES, named("brief")).await;
    api.delete(NAMESPACES, "brief").await;
    api.wait_for(NAMESPACES, "brief", Value::is_null).await;
    assert_eq!(api.get(PODS).await["items"], json!([]));
    api.delete(DEPLOYMENTS, "web").await;
    api.wait_for(CONFIG_MAPS, "owned", Value::is_null).await;

    api.create(PODS, pod("left")).await;
    let mut reset = keelson_test_cluster::object("Reset", "a");
    reset["spec"] = json!({"save": "start"});
    api.create(&keelson_test_cluster::collection("resets"), reset).await;
    assert_eq!(api.get(PODS).await["items"], json!([]));
    suite.command.kill().unwrap();
    suite.shell.wait_until_idle().await;
}

/// Creates a privileged pod, applies three Scales to a custom object, and returns the status codes.
async fn codes_of_requests_that_upstream_refuses(api: &Api) -> Vec<u16> {
    let mut privileged = pod("privileged");
    privileged["spec"]["containers"][0]["securityContext"] = json!({"privileged": true});
    let mut codes = vec![api.code("POST", PODS, &privileged).await];

    let mut scalable = definition("example.com");
    scalable["spec"]["versions"][0]["subresources"] =
        json!({"scale": {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}});
    api.create(DEFINITIONS, scalable).await;
    poll_until("widgets", async || api.code("GET", WIDGETS, &Value::Null).await == 200).await;
    let mut object = widget("a");
    object["spec"] = json!({"replicas": 1});
    api.create(WIDGETS, object).await;
    for (replicas, force) in [(1, false), (2, false), (2, true)] {
        let scale = json!({"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": {"name": "a"}, "spec": {"replicas": replicas}});
        let path = format!("{WIDGETS}/a/scale?fieldManager=scaler&force={force}");
        let response = api.0.exchange(
            http::Method::PATCH,
            &path,
            "application/apply-patch+yaml",
            "application/json",
            Some(scale.to_string().into()),
        );
        codes.push(response.await.map_or_else(|error| error.code(), |_| 200));
    }
    codes
}

#[tokio::test]
async fn a_suite_meets_upstreams_refusals_and_a_production_server_accepts_what_its_releases_did() {
    for (command_line, expected) in [
        ("exec keelson test envtest --", [422, 200, 409, 500]),
        (&production_binaries(), [200, 200, 409, 200]),
    ] {
        let Suite { command, shell, api } = Suite::start(command_line).await;
        assert_eq!(codes_of_requests_that_upstream_refuses(&api).await, expected);
        command.wait_with_output().unwrap();
        shell.wait_until_idle().await;
    }
}

#[tokio::test]
async fn a_production_server_cannot_be_made_to_serve_the_test_group() {
    let suite = Suite::start(&production_binaries()).await;
    let Suite { command, shell, api } = suite;
    assert_has(shell.run(0, "./kube-apiserver --version"), "Kubernetes v1.35.");
    let spec = json!({"group": "test.keelson.io", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1});
    for (collection, claim) in [
        (DEFINITIONS, definition("test.keelson.io")),
        (
            "/apis/apiregistration.k8s.io/v1/apiservices",
            json!({"metadata": {"name": "v1.test.keelson.io"}, "spec": spec}),
        ),
    ] {
        assert_has(
            api.try_send("POST", collection, &claim).await.unwrap_err(),
            "reserved for test clusters",
        );
    }
    for path in ["", "faults", "resets", "saves", "saves/start/content"] {
        assert_eq!(
            api.code("GET", &keelson_test_cluster::collection(path), &Value::Null)
                .await,
            404,
            "{path}"
        );
    }
    command.wait_with_output().unwrap();
    shell.wait_until_idle().await;
}

#[test]
fn the_command_prints_what_envtest_would_hide() {
    let shell = Shell::new();
    let flags = "--etcd-servers=http://127.0.0.1:1 --service-account-issuer=a --service-account-signing-key-file=a";
    for (bad_flag, expected) in [("--feature-gates=Absent=true", "Absent"), ("--absent", "--absent")] {
        let script = format!(
            "keelson test envtest -- sh -c '\"$TEST_ASSET_KUBE_APISERVER\" {flags} {bad_flag} 2>/dev/null; exit 4'"
        );
        assert_has(shell.run(4, &script), expected);
    }
    assert_has(
        shell.run(0, "keelson test envtest -- true"),
        "has started no API server",
    );
    shell.write("stock/etcd", "a real etcd");
    assert_has(
        shell.run(1, "keelson test envtest --dir stock"),
        "choose an empty directory",
    );
    let moved = "keelson test envtest --kubernetes 1.36 --dir a; PATH=$PWD/a:$PATH; kube-apiserver --version";
    assert_has(shell.run(0, moved), "Kubernetes v1.36.");
}
