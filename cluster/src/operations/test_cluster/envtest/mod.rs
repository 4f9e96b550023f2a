//! Stands in for the binaries that controller-runtime's envtest starts.
//!
//! Each is a script that runs `keelson test envtest --as NAME`. So a binary that is merely named `kube-apiserver`
//! stays a production server, and an archive needs no links, which setup-envtest would not unpack.

pub mod roles;

use super::directory::{self, OwnDirectory};
use super::settings::Settings;
use super::shell_word;
use crate::host::child;
use keelson_print::eprintln;
use keelson_process::program::own_binary;
use keelson_stdx::failure::{Context, Failure, Result};
use keelson_test_cluster::parse_server_flags;
use std::collections::HashSet;
use std::ffi::OsString;
use std::path::Path;

/// The file in the command's directory to which the binaries append their errors, because envtest hides their output.
const MESSAGES_FILE: &str = "messages";

/// Writes a directory for `KUBEBUILDER_ASSETS`. With `has_owner`, it is that of a running [`run`].
pub fn write_assets(directory: &Path, settings: &Settings, has_owner: bool) -> Result<()> {
    let step = || format!("write to {}", directory.display());
    if settings.plan()?.simulates_nodes() {
        eprintln!("keelson: the nodes are simulated, and their pods run no process");
    }
    std::fs::create_dir_all(directory).map_err(|error| Failure::of_file(step(), &error))?;
    let binary = own_binary()?;
    // A directory that holds the binary can be moved, as a release's archive is.
    let binary = match binary.strip_prefix(directory.canonicalize().context(step)?) {
        Ok(inside) => format!("\"${{0%/*}}\"/{}", shell_word(&inside.to_string_lossy())),
        Err(_) => shell_word(&binary.to_string_lossy()),
    };
    let mut flags = settings.to_flags()?;
    if has_owner {
        flags.push(format!("--owner={}", directory.display()));
    }
    let flags: String = flags.iter().map(|flag| shell_word(flag) + " ").collect();
    let server_help = parse_server_flags(["kube-apiserver", "--help"].map(OsString::from).into()).err();
    for (name, help) in [
        ("etcd", Some(keelson_kvstore_cli::flag_help())),
        ("kube-apiserver", server_help.map(|help| help.to_string())),
        ("kubectl", None),
    ] {
        let path = directory.join(name);
        if path.exists() && !is_own_script(&path) {
            if name == "kubectl" {
                continue;
            }
            return Err(format!("it has another {name}, which stays: choose an empty directory")).context(step);
        }
        let help = help.as_deref().map(line_that_prints_help).unwrap_or_default();
        let script = format!("{SCRIPT_HEAD}{help}exec {binary} test envtest --as={name} {flags}-- \"$@\"\n");
        keelson_stdx::atomic::write_unsynced(&path, script.as_bytes(), 0o755).context(step)?;
    }
    Ok(())
}

/// envtest reads the help of both servers before each start, and the shell prints it faster than the binary loads.
fn line_that_prints_help(help: &str) -> String {
    format!("[ \"$*\" != --help ] || {{ printf %s {}; exit; }}\n", shell_word(help))
}

const SCRIPT_HEAD: &str = "#!/bin/sh\n# Written by `keelson test envtest`.\n";

fn is_own_script(path: &Path) -> bool {
    let mut head = [0; SCRIPT_HEAD.len()];
    let read = std::fs::File::open(path).and_then(|mut file| std::io::Read::read_exact(&mut file, &mut head));
    read.is_ok() && head == SCRIPT_HEAD.as_bytes()
}

/// Runs a command whose envtest starts Keelson, and returns its exit code.
pub fn run(settings: &Settings, command_line: &[OsString]) -> Result<i32> {
    let directory = OwnDirectory::create(&directory::unique_name("envtest"))?;
    write_assets(&directory.path, settings, true)?;
    let mut variables = vec![
        ("TEST_ASSET_ETCD", directory.path.join("etcd")),
        ("TEST_ASSET_KUBE_APISERVER", directory.path.join("kube-apiserver")),
    ];
    // Some suites skip themselves without this variable, and envtest looks for kubectl there.
    if std::env::var_os("KUBEBUILDER_ASSETS").is_none_or(|value| value.is_empty()) {
        variables.push(("KUBEBUILDER_ASSETS", directory.path.clone()));
    }
    let code = child::run(command_line, &variables)?;
    let messages = std::fs::read_to_string(directory.path.join(MESSAGES_FILE)).unwrap_or_else(|_| {
        "the command has started no API server of Keelson: its results may be cached (use GOFLAGS=-count=1), or it chooses its own binaries".into()
    });
    let mut printed = HashSet::new();
    for message in messages.lines().filter(|message| printed.insert(*message)) {
        eprintln!("keelson: {message}");
    }
    Ok(code)
}
