//! User namespaces of pods with `hostUsers: false` (KEP-127; upstream: pkg/kubelet/userns).
//!
//! Such a pod gets a range of the host's ids that no other pod has. The file `userns` in the pod's folder says which, so
//! that the range outlives the agent and ends with the folder.
use crate::volumes::{pod_dir, pods_on_disk};
use crate::{Error, Result};
use keelson_proto::cri as pb;
use keelson_stdx::atomic;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;

const FILE: &str = "userns";
/// The unit in which ids are given to pods. The first range is the host's own.
pub const IDS: u32 = 65_536;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Mapping {
    host_id: u32,
    container_id: u32,
    length: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Kept {
    uid_mappings: Vec<Mapping>,
    gid_mappings: Vec<Mapping>,
}

/// One pod at a time looks for a free range.
#[derive(Default)]
pub struct UserNamespaces(Mutex<()>);

impl UserNamespaces {
    /// The pod's range, made now if it has none. The pod's folder must exist.
    pub fn ensure(&self, root: &Path, uid: &str, length: u32) -> Result<()> {
        let _turn = self.0.lock();
        if id_range(root, uid)?.is_some() {
            return Ok(());
        }
        let mut used = Vec::new();
        for other in pods_on_disk(root) {
            // A range that cannot be read may be any.
            used.extend(id_range(root, &other)?);
        }
        // Older pods may have ranges of another length.
        let is_free = |first: &u32| {
            used.iter()
                .all(|range| range.end <= *first || first + length <= range.start)
        };
        let free = (1..u32::MAX / length).map(|index| index * length).find(is_free);
        let host_id = free.ok_or_else(|| Error::Config("no range of ids is free for a user namespace".into()))?;
        let mapping = || {
            vec![Mapping {
                host_id,
                container_id: 0,
                length,
            }]
        };
        let kept = Kept {
            uid_mappings: mapping(),
            gid_mappings: mapping(),
        };
        let text = serde_json::to_vec(&kept).map_err(|e| Error::Config(format!("encode a user namespace: {e}")))?;
        let path = pod_dir(root, uid).join(FILE);
        atomic::write(&path, &text, atomic::PUBLIC).map_err(Error::io(format!("write {}", path.display())))
    }
}

fn id_range(root: &Path, uid: &str) -> Result<Option<Range<u32>>> {
    let path = pod_dir(root, uid).join(FILE);
    let text = match std::fs::read(&path) {
        Ok(t) => t,
        Err(e) if e.kind() == ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(Error::io(format!("read {}", path.display()))(e)),
    };
    let kept: Option<Kept> = serde_json::from_slice(&text).ok();
    let found = kept.and_then(|k| {
        k.uid_mappings
            .first()
            .map(|m| m.host_id..m.host_id.saturating_add(m.length))
    });
    match found.filter(|ids| ids.start >= IDS && ids.start % IDS == 0 && !ids.is_empty()) {
        Some(ids) => Ok(Some(ids)),
        None => Err(Error::Config(format!(
            "{} does not say which ids the pod has",
            path.display()
        ))),
    }
}

/// What the runtime is told; `None` for a pod that has no range.
pub fn of(root: &Path, uid: &str) -> Result<Option<pb::UserNamespace>> {
    let mapping = |ids: &Range<u32>| pb::IdMapping {
        host_id: ids.start,
        container_id: 0,
        length: ids.end - ids.start,
    };
    Ok(id_range(root, uid)?.map(|ids| pb::UserNamespace {
        mode: pb::NamespaceMode::Pod as i32,
        uids: vec![mapping(&ids)],
        gids: vec![mapping(&ids)],
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_pods_share_ids() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let all = UserNamespaces::default();
        let make = |uid: &str| {
            std::fs::create_dir_all(pod_dir(root, uid)).unwrap();
            all.ensure(root, uid, if uid == "wide" { 3 * IDS } else { IDS })
                .unwrap();
            of(root, uid).unwrap().unwrap().uids[0].host_id
        };
        assert_eq!((make("a"), make("b"), make("a")), (65_536, 131_072, 65_536));
        std::fs::remove_dir_all(pod_dir(root, "a")).unwrap();
        assert_eq!((make("c"), make("d")), (65_536, 196_608), "what is free is given again");
        assert_eq!(["wide", "x", "y", "z"].map(|uid| make(uid) / IDS), [6, 4, 5, 9]);
        assert_eq!(of(root, "none").unwrap(), None);
        std::fs::write(pod_dir(root, "b").join(FILE), "{}").unwrap();
        std::fs::create_dir_all(pod_dir(root, "e")).unwrap();
        assert!(all.ensure(root, "e", IDS).is_err(), "its ids may be anybody's");
    }
}
