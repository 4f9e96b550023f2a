//! Makes this machine the first control-plane node of a cluster that kubeadm or k3s has run.
//!
//! It reads the old files and changes none of them. Without confirmation it writes nothing. Objects keep their bytes
//! and resourceVersions. Only those change that waited for a controller of k3s, and Nodes are annotated, so that their
//! machines can join under their names.

mod keys;
pub mod report;
pub mod review;
mod settings;
pub mod source;

use super::up::{self, plan};
use super::{backup, helm};
use crate::host::{api, data_directory, lock, preflight};
use crate::state::config::{CommandLine, Config};
use crate::state::data::{delete, store};
use crate::state::layout::Layout;
use crate::state::pki::keyring::Keyring;
use crate::state::{State, pki};
use keelson_bolt::etcd::{self, Contents, FileSink, Lease, RevKey};
use keelson_print::println;
use keelson_stdx::failure::{Context, Failure, Result};
use keys::ImportedKeys;
use prost::Message;
use report::ImportReport;
use std::path::Path;

/// The annotation of an imported Node that Keelson has not run yet.
pub const IMPORTED: &str = "keelson.io/imported";
/// The lease of the imported Events. They all expire an hour after the import.
const EVENTS: Lease = Lease {
    id: 1,
    ttl: 3600,
    remaining_ttl: 0,
};

/// Reports what an import of the datastore in `file` would carry over, and does the import if `is_confirmed`. `pki` is
/// the directory of the old cluster's keys.
pub fn run(
    layout: &Layout,
    file: &Path,
    pki: Option<&Path>,
    command_line: &CommandLine,
    is_confirmed: bool,
) -> Result<()> {
    let mut report = ImportReport::default();
    source::read(file, |records| {
        for record in records {
            report.take(record?.1)?;
        }
        Ok(())
    })?;
    report.finish();
    if !report.counts.contains_key("namespaces") {
        return Err(Failure::new(format!(
            "{} has no objects of Kubernetes below /registry",
            file.display()
        )));
    }
    let keys = ImportedKeys::read(pki, file)?;
    let _lock = is_confirmed.then(|| lock::command(layout, "import")).transpose()?;
    let config = if is_confirmed {
        Config::load(layout, command_line, false)?
    } else {
        Config::resolve(layout, None, command_line, Default::default())?
    };
    if config.joins.is_some() {
        return Err(Failure::new(
            "`server` names another master: import there, or remove that setting",
        ));
    }
    let completed = settings::completed(&config.settings, &report, &keys)?;
    let node = config
        .settings
        .node_name
        .clone()
        .map_or_else(keelson_process::machine::hostname, Ok)?;
    review::print(layout, &mut report, &keys, &completed, &node);
    config.notes.iter().for_each(|note| println!("  - {note}"));
    review::check(&report, &keys, &config)?;
    if !is_confirmed {
        return Ok(());
    }
    preflight::machine(crate::host::runtime::is_external(layout, Some(&config)))?;
    if data_directory::load_state(layout)?.is_some() {
        return Err(Failure::new(format!(
            "cluster {:?} exists on this machine: import on one without it",
            layout.name
        )));
    }
    data_directory::check_new(layout)?;
    let is_k3s = keys.is_k3s;
    let state = settings::new_state(&completed, &config, &report)?;
    plan::settings(layout, &state)?;
    let attempt = delete::Attempt::begin(layout);
    if let Err(error) = write(layout, &state, file, keys) {
        return attempt.undo().and(Err(error));
    }
    println!("\nimported {} objects", report.counts.values().sum::<usize>());
    up::resume(layout, &state)?;
    up::merge_kubeconfigs(layout, &state, true);
    if is_k3s && !state.master.disable_helm_controller {
        let take_over = async { helm::take_over_imported(&api::local_client(layout, &state)?).await };
        if let Err(error) = api::block_on(take_over) {
            println!(
                "  the HelmCharts were not taken over ({error}): the manual's page on Helm charts has the commands"
            );
        }
    }
    Ok(())
}

/// Converts the records into the rows of a new snapshot.
struct Rows<'a>(source::Records<'a>, ImportReport);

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

/// Writes the datastore, the keys and the state. The state file is written last, because nothing starts without it.
fn write(layout: &Layout, state: &State, file: &Path, keys: ImportedKeys) -> Result<()> {
    layout.create()?;
    let writing = || "convert the datastore";
    let new = store::neighbour(&layout.store(), "restoring");
    let snapshot = tempfile::NamedTempFile::new_in(&layout.data).context(writing)?;
    let mut sink = FileSink::create(snapshot.reopen().context(writing)?).context(writing)?;
    let contents = Contents {
        leases: vec![EVENTS],
        ..Contents::default()
    };
    source::read(file, |records| {
        etcd::write(&mut sink, &contents, &mut Rows(records, ImportReport::default())).context(writing)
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
