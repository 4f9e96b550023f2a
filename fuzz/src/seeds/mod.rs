//! The inputs from which each target starts.

#[cfg(feature = "api")]
mod api;
#[cfg(feature = "datastore")]
mod datastore;

#[cfg(feature = "api")]
pub use api::DEPLOYMENT;
use std::path::Path;

/// A target's name, its function and its seeds.
pub type Target = (&'static str, fn(&[u8]), Vec<Vec<u8>>);

/// Returns one seed for each line.
#[cfg(feature = "api")]
fn lines(text: &str) -> Vec<Vec<u8>> {
    text.lines().map(Vec::from).collect()
}

/// Returns every target of the enabled features.
pub fn targets() -> Vec<Target> {
    let groups = [
        #[cfg(feature = "api")]
        api::targets(),
        #[cfg(feature = "batches")]
        vec![crate::batches::target()],
        #[cfg(feature = "connections")]
        vec![crate::certificates::target(), crate::request_lines::target()],
        #[cfg(feature = "datastore")]
        datastore::targets(),
        #[cfg(feature = "files")]
        vec![crate::backups::target(), crate::imports::target()],
        #[cfg(feature = "ingress")]
        vec![
            crate::ingress::objects::target(),
            crate::ingress::patterns::target(),
            crate::ingress::proxy_header::target(),
        ],
    ];
    groups.concat()
}

/// Writes each target's seeds into a directory of its name below `corpus`.
pub fn write(corpus: &Path) {
    for (name, _, seeds) in targets() {
        let directory = corpus.join(name);
        std::fs::create_dir_all(&directory).unwrap();
        for (number, seed) in seeds.iter().enumerate() {
            std::fs::write(directory.join(format!("seed-{number}")), seed).unwrap();
        }
    }
}
