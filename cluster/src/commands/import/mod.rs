//! `keelson import`: makes this machine the first master of a cluster that kubeadm or k3s has run.
//!
//! It reads the old files and changes none. Without `--yes` it writes nothing. Objects keep their bytes and resourceVersions;
//! only Nodes are marked, so that their machines can join under their names.

mod keys;
mod source;
mod survey;

use super::{NameArgs, backup, up};
use crate::host::{kubeconfig, lock, preflight};
use crate::state::config::{Config, Given};
use crate::state::data::{self, delete, store};
use crate::state::layout::Layout;
use crate::state::pki::keyring::Keyring;
use crate::state::{ClusterFlags, State, comma_separated, nth, overlap, pki};
use ipnet::IpNet;
use keelson_bolt::etcd::{self, Contents, FileSink, Lease, RevKey};
use keelson_machinery::tree::text;
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use keys::Keys;
use prost::Message;
use std::path::{Path, PathBuf};
use survey::Survey;

/// On a Node that no machine of ours has run yet.
pub const IMPORTED: &str = "keelson.io/imported";
/// Events expire. They all get a new hour.
const EVENTS: Lease = Lease {
    id: 1,
    ttl: 3600,
    remaining_ttl: 0,
};
const EXAMPLES_MAX: usize = 20;

#[derive(clap::Args)]
pub struct ImportArgs {
    /// A snapshot of etcd, or k3s' server/db/state.db with its state.db-wal beside it
    #[arg(value_parser = |text: &str| std::path::absolute(text))]
    file: PathBuf,
    /// The old cluster's CA and ServiceAccount key (default: k3s' server/tls above FILE, else /etc/kubernetes/pki)
    #[arg(long, value_name = "DIR")]
    pki: Option<PathBuf>,
    /// Import the cluster and start it; without this flag, only report what would carry over
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    name: NameArgs,
    #[command(flatten)]
    settings: Given,
}

pub fn run(args: &ImportArgs) -> Result<()> {
    let (layout, mut survey) = (Layout::new(&args.name.name)?, Survey::default());
    source::read(&args.file, |records| {
        for record in records {
            survey.take(record?.1)?;
        }
        Ok(())
    })?;
    survey.finish();
    if !survey.counts.contains_key("namespaces") {
        return Err(Failure::new(format!(
            "{} has no objects of Kubernetes below /registry",
            args.file.display()
        )));
    }
    let keys = Keys::read(args.pki.as_deref(), &args.file)?;
    let _lock = args.yes.then(|| lock::command(&layout, "import")).transpose()?;
    let config = match args.yes {
        true => Config::load(&layout, &args.settings, false)?,
        false => Config::resolve(&layout, None, &args.settings, Default::default())?,
    };
    if config.joins.is_some() {
        return Err(Failure::new(
            "`server` names another master: import there, or remove that setting",
        ));
    }
    let flags = cluster_flags(&config.keys.cluster, &survey, &keys)?;
    let node = config
        .keys
        .machine
        .node_name
        .clone()
        .map_or_else(keelson_process::machine::hostname, Ok)?;
    report(&mut survey, &keys, &flags, &node);
    check(&survey, &keys, &config)?;
    if !args.yes {
        println!("\nNothing was changed. Stop the old cluster on this machine, then run this with --yes.");
        return Ok(());
    }
    preflight::machine()?;
    if data::survey::state(&layout)?.is_some() {
        return Err(Failure::new(format!(
            "cluster {:?} exists on this machine: import on one without it",
            layout.name
        )));
    }
    data::survey::check_new(&layout)?;
    let state = new_state(&flags, &config, &survey)?;
    up::plan::settings(&layout, &state)?;
    let attempt = delete::Attempt::begin(&layout);
    if let Err(error) = write(&layout, &state, &args.file, keys) {
        return attempt.undo().and(Err(error));
    }
    println!("\nimported {} objects", survey.counts.values().sum::<usize>());
    up::resume(&layout, &state)?;
    kubeconfig::targets::merge(&layout, &state, true)
        .iter()
        .for_each(|line| println!("  {line}"));
    println!(
        "cluster {:?} is up; `keelson token create` prints the line for the other machines",
        layout.name
    );
    Ok(())
}

/// The user's settings, and for the others those that the old cluster had.
fn cluster_flags(given: &ClusterFlags, survey: &Survey, keys: &Keys) -> Result<ClusterFlags> {
    let mut flags = given.clone();
    let of_kubeadm = |key: &str| Vec::from_iter(text(&survey.kubeadm[key]).split(',').flat_map(str::parse::<IpNet>));
    let first = |all: [Vec<IpNet>; 3]| all.into_iter().find(|ranges| !ranges.is_empty()).unwrap_or_default();
    let used = Vec::from_iter(survey.nodes.values().flatten());
    // The usual size, or as much more as holds all nodes.
    let around = |one: &IpNet| {
        let usual = if one.addr().is_ipv4() { 16 } else { 56 };
        let mut wider = (0..=usual)
            .rev()
            .flat_map(|prefix| IpNet::new(one.addr(), prefix))
            .map(|net| net.trunc());
        wider.find(|net| {
            used.iter()
                .all(|other| other.addr().is_ipv4() != one.addr().is_ipv4() || net.contains(*other))
        })
    };
    let of_nodes = survey
        .nodes
        .values()
        .max_by_key(|ranges| ranges.len())
        .into_iter()
        .flatten()
        .filter_map(around);
    flags.cluster_cidr = first([flags.cluster_cidr, of_kubeadm("podSubnet"), of_nodes.collect()]);
    flags.service_cidr = first([
        flags.service_cidr,
        of_kubeadm("serviceSubnet"),
        survey.service_cidrs.clone(),
    ]);
    if let Some(ip) = survey.api_ips.first().filter(|ip| {
        flags
            .service_cidr
            .first()
            .is_none_or(|net| nth(net, 1).to_string() != **ip)
    }) {
        return Err(Failure::new(format!(
            "pass the old cluster's --service-cidr, whose first address is {ip}"
        )));
    }
    if let Some(range) = used
        .iter()
        .find(|range| !flags.cluster_cidr.iter().any(|net| net.contains(**range)))
    {
        return Err(Failure::new(format!(
            "pass the old cluster's --cluster-cidr: a Node has {range}"
        )));
    }
    let (options, names) = (&mut flags.options, || keys.names.iter().chain(&survey.names));
    let domain = survey.kubeadm["dnsDomain"]
        .as_str()
        .or_else(|| names().find_map(|name| name.strip_prefix("kubernetes.default.svc.")));
    options.cluster_domain.get_or_insert(domain.map(str::to_owned));
    options
        .cluster_dns
        .get_or_insert(survey.dns_ips.iter().flat_map(|ip| ip.parse()).collect());
    options.role_label_value.get_or_insert(survey.role_label_value.clone());
    options.secrets_encryption.get_or_insert(!keys.providers.is_empty());
    // Each master names itself, and no machine could join under a name of the API.
    let is_usual = |name: &String| {
        ["kubernetes", "localhost", "127.0.0.1", "::1"].contains(&&**name)
            || name.starts_with("kubernetes.default")
            || survey.api_ips.contains(name)
            || survey.nodes.contains_key(name)
            || survey.node_addresses.contains(name)
    };
    flags
        .tls_san
        .get_or_insert_default()
        .extend(names().filter(|name| !is_usual(name)).cloned());
    Ok(flags)
}

fn report(survey: &mut Survey, keys: &Keys, flags: &ClusterFlags, node: &str) {
    println!("These objects carry over, with their uids:");
    survey
        .counts
        .iter()
        .for_each(|(resource, count)| println!("  {count:>7}  {resource}"));
    println!(
        "\nSo do kubeconfigs and ServiceAccount tokens, by the keys in {}, and these settings:",
        keys.dir.display()
    );
    for (key, value) in [
        ("cluster-cidr", comma_separated(&flags.cluster_cidr)),
        ("service-cidr", comma_separated(&flags.service_cidr)),
        (
            "cluster-domain",
            flags.options.cluster_domain.clone().flatten().unwrap_or_default(),
        ),
        ("tls-san", flags.tls_san.clone().unwrap_or_default().join(",")),
    ]
    .iter()
    .filter(|(_, value)| !value.is_empty())
    {
        println!("  {key}: {value}");
    }
    println!(
        "This machine {} Node {node:?}.",
        if survey.nodes.contains_key(node) {
            "takes over"
        } else {
            "becomes the new"
        }
    );
    for name in survey.nodes.clone().into_keys().filter(|name| name != node) {
        survey.advise(
            "join these machines under their names, or delete their Nodes; after five minutes their pods move",
            name,
        );
    }
    println!("\nThis needs a hand:\n  - images are pulled again, and containers start again");
    let settings = if keys.is_k3s {
        "copy config.yaml and registries.yaml to /etc/keelson"
    } else {
        "pass your own, a service-account-issuer too, with --kube-apiserver-arg and its like"
    };
    println!("  - the components' flags are not in the datastore: {settings}");
    for (advice, subjects) in &survey.advice {
        println!("  - {advice}");
        subjects
            .iter()
            .take(EXAMPLES_MAX)
            .for_each(|subject| println!("      {}", subject.escape_debug()));
        if subjects.len() > EXAMPLES_MAX {
            println!("      and {} more", subjects.len() - EXAMPLES_MAX);
        }
    }
}

/// Fails if credentials or Secrets would be lost.
fn check(survey: &Survey, keys: &Keys, config: &Config) -> Result<()> {
    if survey
        .root_ca
        .as_ref()
        .is_some_and(|bundle| !bundle.is_empty() && !keys.is_in(bundle))
    {
        return Err(Failure::new(format!(
            "the CA in {} is not that of this datastore: pass the right --pki",
            keys.dir.display()
        )));
    }
    let file = config
        .keys
        .kube_apiserver_arg
        .iter()
        .find_map(|arg| arg.strip_prefix("encryption-provider-config="));
    let providers = file.map_or_else(
        || Ok(comma_separated(&keys.providers)),
        |file| crate::state::config::read_text(file.as_ref()),
    )?;
    match survey
        .encryption
        .iter()
        .find(|used| !providers.contains(used.rsplit(':').next().unwrap_or_default()))
    {
        Some(used) => Err(Failure::new(format!(
            "objects are encrypted with {used}: pass the old cluster's file with `--kube-apiserver-arg encryption-provider-config=FILE`"
        ))),
        None => Ok(()),
    }
}

fn new_state(flags: &ClusterFlags, config: &Config, survey: &Survey) -> Result<State> {
    let mut machine = config.keys.machine.clone();
    // Kubeconfigs name this port, so the next free one will not do.
    if machine.api_port == 0 {
        machine.api_port = 6443;
    }
    let mut state = up::plan::complete(State::choose(flags, &machine)?, config, false)?;
    let (first, used) = (state.link_ips(), Vec::from_iter(survey.nodes.values().flatten()));
    let free = |(all, first): (&IpNet, &IpNet)| {
        all.subnets(first.prefix_len())
            .ok()?
            .find(|net| !used.iter().any(|other| overlap(net, other)))
    };
    let own = survey
        .nodes
        .get(&state.node_name)
        .filter(|ranges| !ranges.is_empty())
        .cloned();
    let ranges = own.or_else(|| {
        state
            .cluster
            .pod_cidrs
            .iter()
            .zip(&state.node_cidrs)
            .map(free)
            .collect()
    });
    state.node_cidrs = ranges
        .ok_or_else(|| Failure::new("no pod range is free for this machine: take over a Node with --node-name"))?;
    // A machine without a route uses its addresses in the pod ranges.
    state.node_ips = state
        .node_ips
        .iter()
        .zip(state.link_ips())
        .map(|(ip, link)| if first.contains(ip) { link } else { *ip })
        .collect();
    Ok(state)
}

/// The records as the rows of a new snapshot.
struct Rows<'a>(source::Records<'a>, Survey);

impl etcd::Versions for Rows<'_> {
    type Error = Box<dyn std::error::Error>;

    fn next(&mut self) -> Result<Option<(RevKey, bytes::Bytes)>, Self::Error> {
        while let Some((at, record)) = self.0.next().transpose()? {
            if let Some(mut record) = self.1.take(record)? {
                record.lease = if record.lease == 0 { 0 } else { EVENTS.id };
                return Ok(Some((at, record.encode_to_vec().into())));
            }
        }
        Ok(None)
    }
}

/// The state file comes last. Without it nothing starts.
fn write(layout: &Layout, state: &State, file: &Path, keys: Keys) -> Result<()> {
    layout.create()?;
    let (writing, new) = (
        || "convert the datastore",
        store::neighbour(&layout.store(), "restoring"),
    );
    let snapshot = tempfile::NamedTempFile::new_in(&layout.data).context(writing)?;
    let mut sink = FileSink::create(snapshot.reopen().context(writing)?).context(writing)?;
    let contents = Contents {
        leases: vec![EVENTS],
        ..Contents::default()
    };
    source::read(file, |records| {
        etcd::write(&mut sink, &contents, &mut Rows(records, Survey::default())).context(writing)
    })?;
    sink.finish().context(writing)?;
    let written = backup::create_store(snapshot.path(), false, &new, state).and_then(|()| {
        keys.install(layout)?;
        Keyring {
            imported: keys.providers,
            ..Keyring::default()
        }
        .save(layout)?;
        pki::prepare(layout, state)?;
        store::replace(
            &layout.store(),
            &new,
            &store::neighbour(&layout.store(), "before-import"),
        )?;
        state.save(layout)
    });
    written.and(delete::scratch(&new))
}
