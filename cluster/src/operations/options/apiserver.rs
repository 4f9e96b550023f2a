//! The options of the API server under `keelson up`. They are parsed from the flags that `up` sets itself, and those of
//! `--kube-apiserver-arg`.

use crate::operations::helm;
use crate::state::config::arguments::{self, name_of};
use crate::state::layout::Layout;
use crate::state::pki::keyring::{self, Keyring};
use crate::state::pki::{FRONT_PROXY_CLIENT, Pki};
use crate::state::{Part, State};
use clap::ValueEnum;
use keelson_admission::workers::Workers;
use keelson_apiserver::Options;
use keelson_auth::modes::Mode;
use keelson_machinery::tree::items;
use keelson_standalone::apiserver::ApiserverArgs;
use keelson_stdx::failure::{Context, Failure, Result};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const ANONYMOUS_WARNING: &str = "with anonymous-auth=false no machine can join: a join first reads the ConfigMap \
    kube-public/cluster-info without credentials. Remove the flag for a join, or allow that one path in an \
    authentication-config";

/// Flags that `up` does not pass, and that cannot have their effect under it.
const NOT_APPLICABLE: [&str; 9] = [
    "console",
    "insight",
    "endpoint-reconciler-type",
    "etcd-servers",
    "etcd-cafile",
    "etcd-certfile",
    "etcd-keyfile",
    "etcd-prefix",
    "cert-dir",
];

/// By default, the history uses at most the quota divided by this.
const HISTORY_QUOTA_DIVISOR: u64 = 16;

const CONFIGURATION_BYTES_MAX: u64 = 1 << 20;

fn own_flags(layout: &Layout, state: &State) -> Vec<(&'static str, String)> {
    let keys = Pki::of(layout);
    let [serving, kubelet, proxy] =
        ["apiserver", "apiserver-kubelet-client", FRONT_PROXY_CLIENT].map(|name| keys.pair(name));
    let path = |path: PathBuf| path.display().to_string();
    vec![
        ("emulated-version", state.cluster.kubernetes().to_string()),
        ("data-dir", path(layout.store())),
        ("bind-address", state.bound_ip().unwrap_or(state.any_ip()).to_string()),
        ("secure-port", state.api_port.to_string()),
        ("advertise-address", state.advertised().ip().to_string()),
        (
            "service-cluster-ip-range",
            crate::state::comma_separated(&state.cluster.service_cidrs),
        ),
        ("tls-cert-file", path(serving.cert)),
        ("tls-private-key-file", path(serving.key)),
        ("client-ca-file", path(keys.ca())),
        ("service-account-signing-key-file", path(keys.service_account_key())),
        ("kubelet-client-certificate", path(kubelet.cert)),
        ("kubelet-client-key", path(kubelet.key)),
        ("kubelet-certificate-authority", path(keys.ca())),
        ("proxy-client-cert-file", path(proxy.cert)),
        ("proxy-client-key-file", path(proxy.key)),
        ("requestheader-client-ca-file", path(keys.front_proxy_ca())),
        ("requestheader-allowed-names", FRONT_PROXY_CLIENT.into()),
        ("requestheader-username-headers", "X-Remote-User".into()),
        ("requestheader-uid-headers", "X-Remote-Uid".into()),
        ("requestheader-group-headers", "X-Remote-Group".into()),
        ("requestheader-extra-headers-prefix", "X-Remote-Extra-".into()),
    ]
}

/// Returns the server's options, and warnings about flags without effect.
pub fn options(layout: &Layout, state: &State) -> Result<(Options, Vec<String>)> {
    let mut own = own_flags(layout, state);
    own.extend(
        state
            .master
            .service_node_port_range
            .clone()
            .map(|range| ("service-node-port-range", range)),
    );
    let is_owned = |name: &&str| NOT_APPLICABLE.contains(name) || own.iter().any(|(owned, _)| owned == name);
    if let Some(name) = state.apiserver_args.iter().map(|arg| name_of(arg)).find(is_owned) {
        return Err(Failure::new(format!(
            "--kube-apiserver-arg: `keelson up` owns --{name}"
        )));
    }
    if state.apiserver_args.iter().any(|arg| arg == "logging-format=json") {
        return Err(Failure::new(
            "--kube-apiserver-arg: all components share one log; use `keelson up --logging-format json`",
        ));
    }
    let mut warnings = Vec::new();
    let mut line = Vec::new();
    for arg in &state.apiserver_args {
        match name_of(arg) {
            "v" => warnings.push(format!("--kube-apiserver-arg v has no effect: {}", arguments::ONE_LOG)),
            _ => line.push(format!("--{arg}")),
        }
    }
    line.extend(own.iter().map(|(name, value)| format!("--{name}={value}")));
    if state.console {
        line.push("--console".into());
    }

    let cluster = &state.cluster;
    let is_on = |name: &&str| Part::from_str(name, false).is_ok_and(|part| cluster.is_enabled(part));
    line.extend(
        keelson_insight::Part::ALL
            .map(|(name, _)| name)
            .into_iter()
            .filter(is_on)
            .map(|name| format!("--insight={name}")),
    );
    let history_bytes = (crate::operations::options::datastore::quota_bytes(layout, state) / HISTORY_QUOTA_DIVISOR)
        .clamp(1 << 20, 64 << 20);
    for (name, value) in [
        ("enable-bootstrap-token-auth", "true"),
        ("history-size", &history_bytes.to_string()),
        ("tls-min-version", &cluster.tls_min_version),
        ("tls-cipher-suites", &cluster.tls_cipher_suites.join(",")),
    ] {
        if state.apiserver_args.iter().all(|arg| name_of(arg) != name) {
            line.push(format!("--{name}={value}"));
        }
    }
    // This issuer comes last, so that the user's issuer signs and the tokens that pods hold stay valid.
    line.push(format!(
        "--service-account-issuer=https://kubernetes.default.svc.{}",
        cluster.domain()
    ));
    let args: ApiserverArgs = arguments::from_line(line).context(|| "--kube-apiserver-arg")?;
    let (mut options, _) = args.options(&mut warnings)?;
    let has = |mode| options.access.authorization.contains(&mode);
    if !(has(Mode::AlwaysAllow) || (has(Mode::Node) && has(Mode::Rbac))) {
        return Err(Failure::new(
            "--authorization-mode: the cluster's components need Node and RBAC",
        ));
    }
    let authorization_config = options.access.identity.authorization_config.as_deref();
    warnings.extend(authorization_config.and_then(missing_authorizer_warning));
    options.kubelet.serves_resource_metrics = cluster.is_enabled(Part::MetricsServer);
    // The built-in network assigns only such addresses, and another Service proxy has its own ranges.
    if !cluster.has_own_cni() && cluster.is_enabled(Part::Proxy) {
        options.insight.pod_ranges = cluster.pod_ranges();
    }
    if cluster.options.secrets_encryption && options.encryption.config.is_some() {
        return Err(Failure::new(
            "--secrets-encryption: Secrets are under your own encryption-provider-config; use only one of them",
        ));
    }
    if cluster.options.secrets_encryption || !Keyring::load(layout)?.secret_keys.is_empty() {
        options
            .encryption
            .config
            .get_or_insert(keyring::encryption_file(layout));
    }
    if !state.master.disable_helm_controller {
        options.access.final_plugin = Some(Arc::new(helm::admission::Factory(layout.clone())));
    }
    if state.apiserver_args.iter().any(|arg| arg == "anonymous-auth=false") {
        warnings.push(ANONYMOUS_WARNING.into());
    }
    options.access.administrators = Some(crate::state::pki::ADMINISTRATORS.into());
    options.access.workers = Some(Workers {
        own_node: state.node_name.clone(),
        without_renewal: Keyring::load(layout)?.nodes_without_renewal(),
        pod_ranges: cluster.pod_ranges(),
        has_foreign_cni: !cluster.has_own_cni(),
        service_ranges: [
            &cluster.service_cidrs[..],
            &cluster.load_balancer_ranges,
            cluster.options.virtual_ip.map(Into::into).as_slice(),
        ]
        .concat(),
    });
    Ok((options, warnings))
}

/// Returns a warning if an AuthorizationConfiguration lacks an authorizer that the components rely on. That is no error,
/// because a webhook or a binding may grant the same. The server reports a file that it cannot parse.
fn missing_authorizer_warning(path: &Path) -> Option<String> {
    let configuration = keelson_yaml::parse(&keelson_stdx::read_limited(path, CONFIGURATION_BYTES_MAX).ok()?).ok()?;
    let has = |name: &str| {
        items(&configuration["authorizers"])
            .iter()
            .any(|authorizer| authorizer["type"] == name)
    };
    let missing = ["Node", "RBAC"]
        .into_iter()
        .find(|name| !has(name) && !has("AlwaysAllow"))?;
    Some(format!(
        "{} has no authorizer of the type {missing}: add one, or nodes may not become Ready",
        path.display()
    ))
}

/// Fails if a server with these options would refuse one of the user's files.
pub fn dry_run(layout: &Layout, mut options: Options) -> Result<()> {
    // A start creates or repairs these files before it reads them.
    options.kubelet.identity = None;
    options.aggregation.identity = None;
    options
        .encryption
        .config
        .take_if(|path| *path == keyring::encryption_file(layout));
    keelson_apiserver::dry_run(options).map_err(|error| Failure::new(error.message))
}

/// Adds the remembered flags to the failure of a start, since the user may not see them on the command line.
pub fn explain(failure: Failure, state: &State) -> Failure {
    if state.apiserver_args.is_empty() {
        return failure;
    }
    let flags = crate::state::config::arguments::shown(&state.apiserver_args);
    Failure::new(format!(
        "{failure} (flags of the API server: {flags}; --kube-apiserver-arg=NAME- removes one)"
    ))
}
