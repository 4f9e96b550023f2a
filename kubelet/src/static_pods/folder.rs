//! Reads the folder of manifests.
use super::manifest;
use crate::pod::PodExt;
use k8s_openapi::api::core::v1::Pod;
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FILE_BYTES_MAX: u64 = 10 << 20;

#[derive(Default)]
struct File {
    text: Option<String>,
    /// From the last valid text: a typo or a half-written file must not stop the control plane.
    pod: Option<Arc<Pod>>,
    error: Option<String>,
}

/// The manifests as last read.
#[derive(Default)]
pub struct Folder(BTreeMap<PathBuf, File>);

impl Folder {
    /// Returns the pods to run, and a sentence for each file that is ignored. Only changed files are parsed.
    pub fn read(&mut self, path: &Path, node_name: &str) -> (Vec<Arc<Pod>>, Vec<String>) {
        let mut problems = Vec::new();
        match list(path) {
            Ok(paths) => {
                self.0.retain(|known, _| paths.contains(known));
                for path in paths {
                    self.0.entry(path.clone()).or_default().refresh(&path, node_name);
                }
            }
            Err(error) => problems.push(format!("{}: {error}", path.display())),
        }
        let mut pods: Vec<Arc<Pod>> = Vec::new();
        for (path, file) in &self.0 {
            problems.extend(file.error.as_ref().map(|error| format!("{}: {error}", path.display())));
            let Some(pod) = &file.pod else { continue };
            match pods.iter().any(|other| super::name(other) == super::name(pod)) {
                true => problems.push(format!("{}: duplicate pod name {:?}", path.display(), pod.name())),
                false => pods.push(pod.clone()),
            }
        }
        (pods, problems)
    }
}

impl File {
    fn refresh(&mut self, path: &Path, node_name: &str) {
        match keelson_stdx::read_text(path, FILE_BYTES_MAX) {
            Ok(text) if self.text.as_ref() == Some(&text) => {}
            Ok(text) => {
                match manifest::parse(&text, node_name) {
                    Ok(pod) => (self.pod, self.error) = (Some(Arc::new(pod)), None),
                    Err(error) => self.error = Some(error),
                }
                self.text = Some(text);
            }
            Err(error) => (self.text, self.error) = (None, Some(error)),
        }
    }
}

/// The regular files at `path` whose names do not start with a dot.
fn list(path: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = match std::fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?,
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => vec![path.to_owned()],
        Err(error) => return Err(error),
    };
    paths.retain(|path| {
        path.is_file()
            && path
                .file_name()
                .is_some_and(|name| !name.as_encoded_bytes().starts_with(b"."))
    });
    Ok(paths)
}
