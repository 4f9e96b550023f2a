//! `keelson version`: prints the versions of Keelson and Kubernetes, and the commit.

use super::Output;
use crate::state::version;
use keelson_print::println;
use keelson_upstream::KubernetesVersion;
use serde_json::json;

/// Prints the versions as text or as JSON.
pub fn print(output: Output) {
    let keelson = env!("CARGO_PKG_VERSION");
    let commit = env!("KEELSON_BUILT_FROM");
    let kubernetes = KubernetesVersion::NEWEST.release();
    let supported: Vec<String> = KubernetesVersion::all().map(String::from).collect();
    let is_optimized = version::is_optimized();
    match output {
        Output::Text => {
            println!("keelson {keelson}\nkubernetes {kubernetes}\ncommit {commit}");
            println!("supports Kubernetes {}", supported.join(", "));
            if !is_optimized {
                println!("{}", version::UNOPTIMIZED);
            }
        }
        Output::Json => println!(
            "{:#}",
            json!({"keelson": keelson, "kubernetes": kubernetes, "kubernetesVersions": supported,
                "commit": commit, "optimized": is_optimized})
        ),
    }
}
