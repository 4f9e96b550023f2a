//! A program that was written against the released `keelson-client` compiles outside this workspace.
//!
//! Inside it, cargo would choose the version of `k8s-openapi`'s types for the program.

use std::path::Path;
use std::process::Command;

const MANIFEST: &str = r#"
[package]
name = "outside"
edition = "2024"

[lib]
path = "lib.rs"

[workspace]

[dependencies]
keelson-client = { path = "ROOT/machinery/client" }
k8s-openapi = { version = "0.29", features = ["v1_35"] }
futures = "0.3"
serde_json = "1"
tokio = { version = "1", features = ["macros", "rt", "sync", "time"] }
tokio-util = "0.7"
"#;

/// These fields have other types in `k8s-openapi`'s later versions of Kubernetes.
const SHAPES: &str = r#"
pub async fn shapes(client: Client) -> keelson_client::Result<bool> {
    let deployment = Api::<Deployment>::all(client.clone()).get("a").await?;
    let slice = Api::<k8s_openapi::api::discovery::v1::EndpointSlice>::all(client).get("a").await?;
    Ok(deployment.spec.is_some() && slice.endpoints.is_empty())
}
"#;

#[test]
fn a_released_program_compiles_outside_the_workspace() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let package = tempfile::tempdir().unwrap();
    let write = |name: &str, text: String| std::fs::write(package.path().join(name), text).unwrap();
    write("Cargo.toml", MANIFEST.replace("ROOT", root.to_str().unwrap()));
    write("lib.rs", [include_str!("client.rs"), SHAPES].concat());
    std::fs::copy(root.join("Cargo.lock"), package.path().join("Cargo.lock")).unwrap();
    let checked = Command::new(env!("CARGO"))
        .args(["check", "--offline", "--target-dir"])
        .arg(Path::new(env!("CARGO_TARGET_TMPDIR")).join("outside"))
        .current_dir(package.path())
        .output()
        .unwrap();
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stderr));
}
