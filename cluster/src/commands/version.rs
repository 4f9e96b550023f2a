//! `keelson version`: prints the versions of Keelson and Kubernetes, and the commit.

use super::Output;
use keelson_print::println;

/// Prints the versions as text or as JSON.
pub fn print(output: Output) {
    let keelson = env!("CARGO_PKG_VERSION");
    let commit = env!("KEELSON_BUILT_FROM");
    let kubernetes = keelson_apiserver::endpoints::GIT_VERSION
        .split('+')
        .next()
        .unwrap_or_default();
    match output {
        Output::Text => println!("keelson {keelson}\nkubernetes {kubernetes}\ncommit {commit}"),
        Output::Json => println!(
            "{:#}",
            serde_json::json!({"keelson": keelson, "kubernetes": kubernetes, "commit": commit})
        ),
    }
}
