//! `keelson import`: makes this machine the first master of a cluster that kubeadm or k3s has run.
//!
//! It reads the old files and changes none. Without `--yes` it writes nothing. Objects keep their bytes and resourceVersions;
//! only Nodes are marked, so that their machines can join under their names.

mod keys;
pub mod report;
pub mod review;
mod settings;
mod source;

use super::backup;
use super::up::{self, plan};
use crate::commands::NameArgs;
use crate::host::kubeconfig::targets;
use crate::host::{lock, preflight};
use crate::state::config::{Config, Given};
use crate::state::data::{delete, store, survey};
use crate::state::layout::Layout;
use crate::state::pki::keyring::Keyring;
use crate::state::{State, pki};
use keelson_bolt::etcd::{self, Contents, FileSink, Lease, RevKey};
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use keys::Keys;
use prost::Message;
use report::Survey;
use std::path::{Path, PathBuf};

/// On a Node that no machine of ours has run yet.
pub const IMPORTED: &str = "keelson.io/imported";
/// Events expire. They all get a new hour.
const EVENTS: Lease = Lease {
    id: 1,
    ttl: 3600,
    remaining_ttl: 0,
};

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
    let flags = settings::cluster_flags(&config.keys.cluster, &survey, &keys)?;
    let node = config
        .keys
        .machine
        .node_name
        .clone()
        .map_or_else(keelson_process::machine::hostname, Ok)?;
    review::print(&mut survey, &keys, &flags, &node);
    review::check(&survey, &keys, &config)?;
    if !args.yes {
        println!("\nNothing was changed. Stop the old cluster on this machine, then run this with --yes.");
        return Ok(());
    }
    preflight::machine()?;
    if survey::state(&layout)?.is_some() {
        return Err(Failure::new(format!(
            "cluster {:?} exists on this machine: import on one without it",
            layout.name
        )));
    }
    survey::check_new(&layout)?;
    let state = settings::new_state(&flags, &config, &survey)?;
    plan::settings(&layout, &state)?;
    let attempt = delete::Attempt::begin(&layout);
    if let Err(error) = write(&layout, &state, &args.file, keys) {
        return attempt.undo().and(Err(error));
    }
    println!("\nimported {} objects", survey.counts.values().sum::<usize>());
    up::resume(&layout, &state)?;
    targets::merge(&layout, &state, true)
        .iter()
        .for_each(|line| println!("  {line}"));
    println!(
        "cluster {:?} is up; `keelson token create` prints the line for the other machines",
        layout.name
    );
    Ok(())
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
