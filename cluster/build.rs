//! Records the commit and the profile for `keelson version`. A build outside a clone takes it from `KEELSON_COMMIT`.

use std::process::Command;

fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").args(args).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn main() {
    // Cargo says "debug" for the profile `dev` and those that inherit from it, and "release" for the others.
    let is_optimized = std::env::var("PROFILE").is_ok_and(|profile| profile != "debug");
    println!("cargo::rustc-env=KEELSON_OPTIMIZED={is_optimized}");
    println!("cargo::rerun-if-env-changed=KEELSON_COMMIT");
    // An archive may have been unpacked inside another project's clone.
    let is_clone = git(&["ls-files", "--error-unmatch", "Cargo.toml"]).is_some();
    for file in ["HEAD", "logs/HEAD"].into_iter().filter(|_| is_clone) {
        if let Some(path) = git(&["rev-parse", "--git-path", file]).filter(|path| std::path::Path::new(path).exists()) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    let given = std::env::var("KEELSON_COMMIT").ok();
    let commit = given.or_else(|| is_clone.then(|| git(&["rev-parse", "--short=12", "HEAD"]))?);
    println!(
        "cargo::rustc-env=KEELSON_BUILT_FROM={}",
        commit.as_deref().unwrap_or("unknown")
    );
}
