//! The fields that the configuration has, so that a misspelt one is said and not passed over.
use keelson_machinery::{schema, strict};
use serde_json::Value;

/// What may stand at a place.
enum Shape {
    /// Anything that has no fields of its own.
    Plain,
    Object(&'static [(&'static str, Shape)]),
    List(&'static Shape),
    /// A type of the API, by its name in the field table.
    Api(&'static str),
}
use Shape::{Api, List, Object, Plain};

const WEIGHTED: Shape = List(&Object(&[("name", Plain), ("weight", Plain)]));
const PLUGINS: Shape = Object(&[("enabled", WEIGHTED), ("disabled", WEIGHTED)]);
const POINTS: Shape = List(&Object(&[("utilization", Plain), ("score", Plain)]));

static CONFIGURATION: Shape = Object(&[
    ("apiVersion", Plain),
    ("kind", Plain),
    ("parallelism", Plain),
    (
        "leaderElection",
        Object(&[
            ("leaderElect", Plain),
            ("leaseDuration", Plain),
            ("renewDeadline", Plain),
            ("retryPeriod", Plain),
            ("resourceLock", Plain),
            ("resourceName", Plain),
            ("resourceNamespace", Plain),
        ]),
    ),
    (
        "clientConnection",
        Object(&[
            ("kubeconfig", Plain),
            ("acceptContentTypes", Plain),
            ("contentType", Plain),
            ("qps", Plain),
            ("burst", Plain),
        ]),
    ),
    ("enableProfiling", Plain),
    ("enableContentionProfiling", Plain),
    ("percentageOfNodesToScore", Plain),
    ("podInitialBackoffSeconds", Plain),
    ("podMaxBackoffSeconds", Plain),
    ("delayCacheUntilActive", Plain),
    (
        "profiles",
        List(&Object(&[
            ("schedulerName", Plain),
            ("percentageOfNodesToScore", Plain),
            (
                "plugins",
                Object(&[
                    ("preEnqueue", PLUGINS),
                    ("queueSort", PLUGINS),
                    ("preFilter", PLUGINS),
                    ("filter", PLUGINS),
                    ("postFilter", PLUGINS),
                    ("preScore", PLUGINS),
                    ("score", PLUGINS),
                    ("reserve", PLUGINS),
                    ("permit", PLUGINS),
                    ("preBind", PLUGINS),
                    ("bind", PLUGINS),
                    ("postBind", PLUGINS),
                    ("multiPoint", PLUGINS),
                ]),
            ),
            // What stands in `args` depends on the plugin.
            ("pluginConfig", List(&Object(&[("name", Plain), ("args", Plain)]))),
        ])),
    ),
    (
        "extenders",
        List(&Object(&[
            ("urlPrefix", Plain),
            ("filterVerb", Plain),
            ("preemptVerb", Plain),
            ("prioritizeVerb", Plain),
            ("weight", Plain),
            ("bindVerb", Plain),
            ("enableHTTPS", Plain),
            (
                "tlsConfig",
                Object(&[
                    ("insecure", Plain),
                    ("serverName", Plain),
                    ("certFile", Plain),
                    ("keyFile", Plain),
                    ("caFile", Plain),
                    ("certData", Plain),
                    ("keyData", Plain),
                    ("caData", Plain),
                ]),
            ),
            ("httpTimeout", Plain),
            ("nodeCacheCapable", Plain),
            (
                "managedResources",
                List(&Object(&[("name", Plain), ("ignoredByScheduler", Plain)])),
            ),
            ("ignorable", Plain),
        ])),
    ),
]);

/// The arguments of the plugins that have any. Those of others are theirs to read.
static ARGS: &[(&str, Shape)] = &[
    (
        "DefaultPreemption",
        Object(&[
            ("minCandidateNodesPercentage", Plain),
            ("minCandidateNodesAbsolute", Plain),
        ]),
    ),
    (
        "DynamicResources",
        Object(&[("filterTimeout", Plain), ("bindingTimeout", Plain)]),
    ),
    (
        "InterPodAffinity",
        Object(&[
            ("hardPodAffinityWeight", Plain),
            ("ignorePreferredTermsOfExistingPods", Plain),
        ]),
    ),
    (
        "NodeAffinity",
        Object(&[("addedAffinity", Api("io.k8s.api.core.v1.NodeAffinity"))]),
    ),
    ("NodeResourcesBalancedAllocation", Object(&[("resources", WEIGHTED)])),
    (
        "NodeResourcesFit",
        Object(&[
            ("ignoredResources", Plain),
            ("ignoredResourceGroups", Plain),
            (
                "scoringStrategy",
                Object(&[
                    ("type", Plain),
                    ("resources", WEIGHTED),
                    ("requestedToCapacityRatio", Object(&[("shape", POINTS)])),
                ]),
            ),
        ]),
    ),
    (
        "PodTopologySpread",
        Object(&[
            (
                "defaultConstraints",
                List(&Api("io.k8s.api.core.v1.TopologySpreadConstraint")),
            ),
            ("defaultingType", Plain),
        ]),
    ),
    (
        "VolumeBinding",
        Object(&[("bindTimeoutSeconds", Plain), ("shape", POINTS)]),
    ),
];

fn join(path: &str, name: &str) -> String {
    if path.is_empty() {
        name.to_owned()
    } else {
        format!("{path}.{name}")
    }
}

fn find(shape: &Shape, value: &Value, path: &str, unknown: &mut Vec<String>) {
    match (shape, value) {
        (Object(fields), Value::Object(map)) => {
            for (name, value) in map {
                let path = join(path, name);
                match fields.iter().find(|(f, _)| f == name) {
                    Some((_, shape)) => find(shape, value, &path, unknown),
                    None => unknown.push(format!("unknown field {path:?}")),
                }
            }
        }
        (List(shape), Value::Array(items)) => {
            for (i, item) in items.iter().enumerate() {
                find(shape, item, &format!("{path}[{i}]"), unknown);
            }
        }
        (Api(name), Value::Object(_)) => {
            let id = schema::by_name(name);
            // A value of the wrong type is said where the value is read.
            let errors = id.and_then(|id| strict::prune_unknown(id, &mut value.clone()).ok());
            let told = "unknown field \"";
            unknown.extend(
                errors
                    .into_iter()
                    .flatten()
                    .map(|e| e.replacen(told, &format!("{told}{path}."), 1)),
            );
        }
        _ => {}
    }
}

fn error(unknown: &[String]) -> Option<String> {
    (!unknown.is_empty()).then(|| format!("strict decoding error: {}", unknown.join(", ")))
}

/// Says which fields of a configuration there are not, in upstream's words.
pub fn check(configuration: &Value) -> Result<(), String> {
    let mut unknown = Vec::new();
    find(&CONFIGURATION, configuration, "", &mut unknown);
    let profiles = configuration["profiles"].as_array();
    for (i, profile) in profiles.into_iter().flatten().enumerate() {
        for (j, config) in profile["pluginConfig"].as_array().into_iter().flatten().enumerate() {
            let plugin = config["name"].as_str().unwrap_or_default();
            let Some((_, shape)) = ARGS.iter().find(|(name, _)| *name == plugin) else {
                continue;
            };
            let mut args = config["args"].clone();
            if let Some(fields) = args.as_object_mut() {
                // The arguments of every plugin may name their own type.
                fields.retain(|name, _| name != "apiVersion" && name != "kind");
            }
            let mut inner = Vec::new();
            find(shape, &args, "", &mut inner);
            unknown.extend(error(&inner).map(|e| {
                format!(
                    "decoding .profiles[{i}].pluginConfig[{j}]: strict decoding error: decoding args for plugin {plugin}: {e}"
                )
            }));
        }
    }
    error(&unknown).map_or(Ok(()), Err)
}
