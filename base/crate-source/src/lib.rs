//! For build scripts: finds the source of crates that a lock file names, without compiling them.
//!
//! Cargo downloads only what the target compiles, so a crate whose source alone is wanted may be missing on a fresh
//! machine. A probe package that depends on nothing but the wanted crates is therefore asked about: first offline, then
//! online, where cargo downloads what is missing. Vendored and replaced registries work, since cargo itself answers.
#![expect(clippy::print_stdout, reason = "a build script talks to cargo so")]
use std::path::{Path, PathBuf};
use std::process::Command;

/// A crate to find: its name, and its requirement as a value of a manifest's `[dependencies]`, such as `"=0.9.0"`
/// with its quotes, or a table.
pub struct Wanted<'a> {
    pub name: &'a str,
    pub requirement: &'a str,
}

/// Returns the folders of crates that the workspace's lock file names, in their order. It may only be called by a build
/// script: it reads the variables that cargo sets for one, and writes the probe package to `OUT_DIR`.
pub fn find(wanted: &[Wanted]) -> Result<Vec<PathBuf>, String> {
    let manifest_dir = variable("CARGO_MANIFEST_DIR")?;
    let probe = variable("OUT_DIR")?.join("probe");
    let write = |name: &str, text: &[u8]| {
        std::fs::write(probe.join(name), text).map_err(|e| format!("write probe file {name}: {e}"))
    };
    std::fs::create_dir_all(&probe).map_err(|e| format!("create {}: {e}", probe.display()))?;
    write("Cargo.toml", manifest(wanted).as_bytes())?;
    write("lib.rs", b"")?;
    // Versions and checksums are to be those of the workspace.
    match manifest_dir
        .ancestors()
        .map(|d| d.join("Cargo.lock"))
        .find(|p| p.is_file())
    {
        Some(lock) => write(
            "Cargo.lock",
            &std::fs::read(&lock).map_err(|e| format!("read {}: {e}", lock.display()))?,
        )?,
        None => println!("cargo::warning=no Cargo.lock found: cargo picks the versions of the crates that are read"),
    }
    let names: Vec<&str> = wanted.iter().map(|w| w.name).collect();
    folders(&probe, &names)
}

/// Returns the folders of crates on which the package in the folder `probe` depends, in their order.
pub fn folders(probe: &Path, names: &[&str]) -> Result<Vec<PathBuf>, String> {
    metadata(probe, names, true).or_else(|offline| {
        metadata(probe, names, false).map_err(|online| {
            format!(
                "cargo cannot find or download {} (offline: {offline}; online: {online})",
                names.join(" and ")
            )
        })
    })
}

fn variable(name: &str) -> Result<PathBuf, String> {
    std::env::var_os(name)
        .map(PathBuf::from)
        .ok_or_else(|| format!("{name} is not set"))
}

fn manifest(wanted: &[Wanted]) -> String {
    let mut text = String::from(
        "[package]\nname = \"keelson-probe\"\nversion = \"0.0.0\"\nedition = \"2024\"\npublish = false\n\n\
         [lib]\npath = \"lib.rs\"\n\n[workspace]\n\n[dependencies]\n",
    );
    for crate_ in wanted {
        text.push_str(&format!("{} = {}\n", crate_.name, crate_.requirement));
    }
    text
}

fn metadata(probe: &Path, names: &[&str], offline: bool) -> Result<Vec<PathBuf>, String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    // The calling package is the working directory, since cargo looks there for its configuration.
    command
        .current_dir(variable("CARGO_MANIFEST_DIR")?)
        .args(["metadata", "--format-version", "1", "--manifest-path"])
        .arg(probe.join("Cargo.toml"));
    if let Ok(target) = std::env::var("TARGET") {
        command.args(["--filter-platform", &target]);
    }
    if offline {
        command.arg("--offline");
    }
    let output = command.output().map_err(|e| format!("run cargo metadata: {e}"))?;
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).trim().to_owned());
    }
    let tree: serde_json::Value =
        serde_json::from_slice(&output.stdout).map_err(|e| format!("read cargo metadata: {e}"))?;
    names.iter().map(|name| folder(&tree, name)).collect()
}

/// The folder of a package in the answer of `cargo metadata`.
fn folder(tree: &serde_json::Value, name: &str) -> Result<PathBuf, String> {
    let packages = tree["packages"].as_array().ok_or("cargo metadata has no packages")?;
    let package = packages
        .iter()
        .find(|p| p["name"] == name)
        .ok_or_else(|| format!("no package {name}"))?;
    let manifest = package["manifest_path"].as_str().ok_or("no manifest_path")?;
    let folder = Path::new(manifest).parent().ok_or("manifest_path has no parent")?;
    if folder.is_dir() {
        Ok(folder.to_owned())
    } else {
        Err(format!("{}, which cargo names, is not there", folder.display()))
    }
}
