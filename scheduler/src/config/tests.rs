use super::*;
use expect_test::{Expect, expect};

const HEAD: &str = "apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\n";

fn parse(text: &str) -> Result<Config, Error> {
    Config::parse(&format!("{HEAD}{text}"), "default-scheduler", &Features::default())
}
fn refused(text: &str, want: Expect) {
    want.assert_eq(&parse(text).err().unwrap().to_string());
}

#[test]
fn profiles_change_the_defaults() {
    let c = parse(
        "podMaxBackoffSeconds: 20\nprofiles:\n- schedulerName: a\n  plugins:\n    score:\n      disabled: [{name: TaintToleration}]\n      enabled: [{name: NodeAffinity, weight: 7}]\n- schedulerName: b\n",
    )
    .unwrap();
    assert_eq!(c.profiles.len(), 2);
    let plugins = c.profiles[0].1.document();
    assert!(!plugins["score"].to_string().contains("TaintToleration"));
    assert!(plugins["filter"].to_string().contains("TaintToleration"));
    assert_eq!(
        plugins["score"]["enabled"][0],
        json!({"name": "NodeAffinity", "weight": 7})
    );
    let again = Config::parse(&c.document.to_string(), "x", &Features::default()).unwrap();
    assert_eq!(again.document, c.document);
    assert_eq!((c.backoff_initial_s, c.backoff_max_s), (1, 20));
}

#[test]
fn what_is_wrong_is_said() {
    assert!(Config::parse("kind: Pod", "x", &Features::default()).is_err());
    refused(
        "podMaxBackoffSecond: 3\nprofiles: [{plugins: {filters: {}}, pluginConfig: [{name: NodeResourcesFit, args: {scoringStrategy: {typ: x}}}, {name: NodeAffinity, args: {addedAffinity: {required: {}}}}, {name: Mine, args: {any: thing}}]}]",
        expect![[
            r#"configuration: strict decoding error: unknown field "podMaxBackoffSecond", unknown field "profiles[0].plugins.filters", decoding .profiles[0].pluginConfig[0]: strict decoding error: decoding args for plugin NodeResourcesFit: strict decoding error: unknown field "scoringStrategy.typ", decoding .profiles[0].pluginConfig[1]: strict decoding error: decoding args for plugin NodeAffinity: strict decoding error: unknown field "addedAffinity.required""#
        ]],
    );
    refused(
        "profiles: [{}, {}]",
        expect![[r#"configuration: profiles[1].schedulerName: Duplicate value: "profiles[0].schedulerName""#]],
    );
    refused(
        "profiles: [{plugins: {filter: {enabled: [{name: Nope}]}}}]",
        expect![[r#"configuration: plugin "Nope" does not exist"#]],
    );
    refused(
        "extenders: [{urlPrefix: 'http://127.0.0.1:1', prioritizeVerb: p}]\nparallelism: 0",
        expect![
            "configuration: [parallelism: Invalid value: 0: should be an integer value greater than zero, extenders[0].weight: Invalid value: 0: must have a positive weight applied to it]"
        ],
    );
    refused(
        "podInitialBackoffSeconds: 0\npodMaxBackoffSeconds: -1",
        expect![
            "configuration: [podInitialBackoffSeconds: Invalid value: 0: must be greater than 0, podMaxBackoffSeconds: Invalid value: -1: must be greater than or equal to PodInitialBackoffSeconds]"
        ],
    );
    refused(
        "profiles: [{percentageOfNodesToScore: 101, pluginConfig: [{name: NodeResourcesFit, args: {scoringStrategy: {type: Best, resources: [{name: cpu, weight: 200}]}}}]}]",
        expect![[
            r#"configuration: [profiles[0].pluginConfig[0].args.scoringStrategy.resources[0].weight: Invalid value: 200: resource weight of cpu not in valid range (0, 100], profiles[0].pluginConfig[0].args.scoringStrategy.type: Unsupported value: "Best": supported values: "LeastAllocated", "MostAllocated", "RequestedToCapacityRatio", profiles[0].percentageOfNodesToScore: Invalid value: 101: not in valid range [0-100]]"#
        ]],
    );
    refused(
        "leaderElection: {leaseDuration: 5s, resourceLock: endpoints}",
        expect![[
            r#"configuration: leaderElection.resourceLock: Invalid value: "endpoints": resourceLock value must be "leases""#
        ]],
    );
}

/// As in the documentation of clusters that run several schedulers, or pack nodes full.
#[test]
fn usual_files_are_taken() {
    let c = parse(
        r#"
clientConnection:
  kubeconfig: /etc/kubernetes/scheduler.conf
  qps: 50
leaderElection:
  leaderElect: false
parallelism: 16
percentageOfNodesToScore: 50
profiles:
- schedulerName: packing
  plugins:
    queueSort: {enabled: [{name: PrioritySort}]}
    multiPoint: {enabled: [{name: PodTopologySpread, weight: 5}]}
  pluginConfig:
  - name: NodeResourcesFit
    args:
      apiVersion: kubescheduler.config.k8s.io/v1
      kind: NodeResourcesFitArgs
      scoringStrategy:
        type: MostAllocated
        resources: [{name: cpu, weight: 3}, {name: nvidia.com/gpu}]
  - name: PodTopologySpread
    args:
      defaultConstraints: [{maxSkew: 1, topologyKey: zone, whenUnsatisfiable: ScheduleAnyway}]
      defaultingType: List
- schedulerName: default-scheduler
  percentageOfNodesToScore: 0
  plugins:
extenders: []
"#,
    )
    .unwrap();
    let [packing, default] = c.profiles.as_slice() else {
        panic!("two profiles");
    };
    assert_eq!(packing.1.args.fit.strategy, args::Strategy::MostAllocated);
    let weights: Vec<i64> = packing.1.args.fit.resources.iter().map(|r| r.weight).collect();
    assert_eq!(weights, [3, 1]);
    assert_eq!((packing.1.percentage_of_nodes, default.1.percentage_of_nodes), (50, 0));
    assert_eq!(default.1.args, args::Args::default());
    assert!(c.election.apply(Some(election::tests::by_default())).unwrap().is_none());
    assert_eq!(c.idle, ["parallelism"]);
    assert_eq!((c.connection.qps, packing.1.args.spread.system), (50.0, false));
}

#[test]
fn plugins_and_their_arguments_are_checked() {
    let args = |name: &str, args: &str| format!("pluginConfig: [{{name: {name}, args: {{{args}}}}}]");
    for (profile, complaint) in [
        (
            "plugins: {bind: {disabled: [{name: '*'}]}}".into(),
            "at least one bind plugin",
        ),
        (
            "plugins: {score: {enabled: [{name: NodePorts}]}}".into(),
            "does not extend ScorePlugin",
        ),
        ("schedulerName: ''".into(), "schedulerName: Required value"),
        (
            args("InterPodAffinity", "hardPodAffinityWeight: 101"),
            "not in valid range [0, 100]",
        ),
        (
            args("DefaultPreemption", "minCandidateNodesAbsolute: -1"),
            "not in valid range [0, inf)",
        ),
        (
            args("PodTopologySpread", "defaultConstraints: [{}]"),
            "when .defaultConstraints are not empty",
        ),
        (
            args("PodTopologySpread", "defaultingType: List, defaultConstraints: [{}]"),
            "maxSkew: Invalid value: 0",
        ),
        (
            args("VolumeBinding", "bindTimeoutSeconds: -1"),
            "should not be a negative value",
        ),
        (
            args("DynamicResources", "filterTimeout: -1s"),
            "must be zero or positive",
        ),
    ] {
        let error = parse(&format!("profiles: [{{{profile}}}]")).err().unwrap().to_string();
        assert!(error.contains(complaint), "{profile}: {error}");
    }
    assert!(
        Config::parse(
            &format!("\u{feff}{}", HEAD.replace('\n', "\r\n")),
            "x",
            &Features::default()
        )
        .is_ok()
    );
}
