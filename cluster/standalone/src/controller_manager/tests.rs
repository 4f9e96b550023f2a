use super::accounts::Account;
use super::*;
use crate::throttle::Throttled;
use clap::Parser;
use http::{Request, Response};
use keelson_client::transport::{BoxError, full};
use keelson_client::{Body, Client, Transport};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    args: ControllerManagerArgs,
}

fn parse(line: &str) -> Result<ControllerManagerArgs, String> {
    let words = [MANAGER].into_iter().chain(line.split_whitespace());
    let line = crate::command_line(words.map(Into::into).collect());
    Line::try_parse_from(&line[1..])
        .map(|l| l.args)
        .map_err(|e| e.to_string())
}

fn options(line: &str) -> Result<Options, String> {
    parse(line)?
        .options(KubernetesVersion::DEFAULT, &mut Vec::new())
        .map_err(|e| e.to_string())
}

#[test]
fn the_flags_default_to_what_a_cluster_runs_with() {
    assert_eq!(
        format!("{:?}", options("--leader-elect=false").unwrap()),
        format!("{:?}", Options::default())
    );
}

#[test]
fn flags_reach_the_options() {
    let o = options(
        "--controllers -job,* --enable-garbage-collector=false --concurrent_rc_syncs=7 --concurrent-gc-syncs=1 \
         --concurrent-gc-syncs 3 --allocate-node-cidrs --cluster-cidr=10.0.0.0/16 --node-cidr-mask-size=26 \
         --leader-elect-resource-name=a_b --terminated-pod-gc-threshold -1 --root-ca-file= -v=2",
    )
    .unwrap();
    assert_eq!(o.controllers, ["-garbage-collector-controller", "-job", "*"]);
    assert_eq!(
        o.workers,
        [
            ("garbage-collector-controller", 3),
            ("replicationcontroller-controller", 7)
        ]
        .into()
    );
    assert_eq!((o.node_ranges.ipv4_mask_size, o.terminated_pod_gc_threshold), (26, -1));
    assert_eq!(o.leader_election.unwrap().name, "a_b");
    assert_eq!(options("--cluster-cidr=10.0.0.0/16").unwrap().cluster_cidr, None);
}

#[test]
fn signers_have_a_common_authority_or_their_own() {
    let files = |flag: &str| {
        let ca = "../../controllers/testdata/p256";
        format!("--{flag}-cert-file={ca}.crt --{flag}-key-file={ca}.key ")
    };
    let (common, own) = (files("cluster-signing"), files("cluster-signing-kubelet-client"));
    let signers =
        |line: &str| options(line).map(|o| (o.signing.kubelet_client.is_some(), o.signing.kubelet_serving.is_some()));
    assert_eq!(signers(&common), Ok((true, true)));
    assert_eq!(signers(&own), Ok((true, false)));
    assert_eq!(
        signers("--cluster-signing-cert-file= --cluster-signing-key-file="),
        Ok((false, false))
    );
    assert!(signers(&(common + &own)).unwrap_err().contains("at the same time"));
}

#[test]
fn a_flag_without_effect_says_why() {
    let warnings = parse("--profiling --cloud-provider=external").unwrap().common.warnings;
    assert_eq!(warnings, ["--profiling has no effect: there are no Go profiles"]);
}

#[test]
fn mistakes_end_the_start() {
    for (line, said) in [
        ("--controllers=jobs", "not in the list of known controllers"),
        ("--concurrent-job-syncs=0", "not in 1.."),
        ("--allocate-node-cidrs", "needs --cluster-cidr"),
        ("--allocate-node-cidrs --cluster-cidr=10.0.0.0/25", "mask size"),
        ("--horizontal-pod-autoscaler-sync-period=0s", "greater than 0"),
        ("--horizontal-pod-autoscaler-tolerance=NaN", "at least 0"),
        ("--cloud-provider=aws", "cloud-controller-manager"),
        ("--cluster-signing-key-file=a", "must be given together"),
        (
            "--service-account-private-key-file=/dev/null",
            "/dev/null: failed to find any PEM data",
        ),
        ("--root-ca-file=/dev/null", "no certificate"),
        ("--node-monitor-grace-period=9999999999h", "invalid duration"),
    ] {
        let error = options(line).unwrap_err();
        assert!(error.contains(said), "{line}: {error}");
    }
}

/// Answers with the scripted codes and then with 200. Each answer holds a new token.
#[derive(Default)]
struct Scripted {
    codes: Vec<u16>,
    seen: Mutex<Vec<String>>,
}

#[async_trait::async_trait]
impl Transport for Scripted {
    async fn send(&self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let mut seen = self.seen.lock();
        let turn = seen.len();
        let token = request.headers().get("authorization").and_then(|v| v.to_str().ok());
        seen.extend(token.or(request.uri().path().rsplit('/').next()).map(str::to_owned));
        let body = serde_json::json!({"status": {"token": turn.to_string()}}).to_string();
        Ok(Response::builder()
            .status(*self.codes.get(turn).unwrap_or(&200))
            .body(full(body))?)
    }
}

#[tokio::test(start_paused = true)]
async fn an_account_is_created_and_its_token_renewed_when_old_or_refused() {
    let server = Arc::new(Scripted {
        codes: vec![404, 201, 201, 200, 401],
        ..Default::default()
    });
    let account = Account::new("a", Client::new(server.clone(), "test"), server.clone());
    for minutes in [0, 47, 0, 49] {
        tokio::time::advance(Duration::from_secs(minutes * 60)).await;
        account.send(Request::new(full(""))).await.unwrap();
    }
    assert_eq!(
        server.seen.lock().join(", "),
        "token, serviceaccounts, token, Bearer 2, Bearer 2, token, Bearer 5, token, Bearer 7"
    );
}

#[tokio::test(start_paused = true)]
async fn requests_beyond_the_burst_follow_the_rate() {
    let throttled = Throttled::new(Arc::new(Scripted::default()), 0.5, 2.0);
    let began = tokio::time::Instant::now();
    for (uri, second) in [("/", 0), ("/", 0), ("/", 2), ("/?watch=true", 2), ("/", 4)] {
        throttled.send(Request::get(uri).body(full("")).unwrap()).await.unwrap();
        assert_eq!(began.elapsed().as_secs(), second);
    }
}
