//! Backup files: their encryption, and the manifest and snapshot behind it.

use crate::operations::backup::encryption::{Decryptor, encrypt};
use crate::operations::backup::manifest::Manifest;
use crate::seeds::Target;
use crate::state::snapshots;
use ring::digest::{SHA256, digest};
use std::io::{self, BufReader, Read};
use std::path::Path;

const PASSPHRASE: &[u8] = b"passphrase";
/// The size of an encrypted chunk's content.
const CHUNK_BYTES: usize = 64 << 10;
/// The directories into which a manifest may write.
const DIRECTORIES: [&str; 3] = ["apiserver-files", "manifests", "pki"];

/// Four bytes that choose a damage, and the content of a backup.
///
/// The content comes back from its encryption. A damaged file is refused, and gives only a start of the content before
/// that. A manifest writes only files with its content, directly in its three directories. A snapshot is accepted only
/// with its checksum.
pub fn backup(input: &[u8]) {
    let Some((damage, content)) = input.split_first_chunk() else {
        return;
    };
    let file = encrypted(content);
    check_damage(content, file.clone(), *damage);
    // The content, as a file of its own, was not encrypted under this passphrase.
    assert!(decrypt(content, &mut Vec::new()).is_err());

    let mut plain = BufReader::new(Decryptor::new(PASSPHRASE, &file[..]).unwrap());
    let Ok(manifest) = Manifest::read(&mut plain) else {
        return;
    };
    let mut snapshot = Vec::new();
    manifest.snapshot(&mut plain).read_to_end(&mut snapshot).unwrap();
    let (database, checksum) = snapshot.split_at(snapshot.len().saturating_sub(SHA256.output_len()));
    let expected_size = (digest(&SHA256, database).as_ref() == checksum).then_some(snapshot.len() as u64);
    assert_eq!(snapshots::verify(&mut &snapshot[..]).ok(), expected_size);
    check_written_files(&manifest);
}

fn encrypted(mut content: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    encrypt(PASSPHRASE, &mut content, &mut file).unwrap();
    file
}

fn decrypt(file: &[u8], content: &mut Vec<u8>) -> io::Result<usize> {
    Decryptor::new(PASSPHRASE, file)?.read_to_end(content)
}

fn check_damage(content: &[u8], mut file: Vec<u8>, [kind, padding, high, low]: [u8; 4]) {
    let mut content = content.to_vec();
    // Few inputs are padded to the edge of a chunk, because that takes long.
    if padding >= 250 {
        content.resize(2 * CHUNK_BYTES + usize::from(padding) - 252, 0);
        file = encrypted(&content);
    }
    let mut decrypted = Vec::new();
    decrypt(&file, &mut decrypted).unwrap();
    assert!(decrypted == content);

    let distance = usize::from(u16::from_be_bytes([high, low])) % file.len();
    let position = if kind < 128 {
        distance
    } else {
        file.len() - 1 - distance
    };
    match kind % 4 {
        0 => file[position] ^= 1,
        1 => file.truncate(position),
        2 => file.extend_from_within(position..),
        _ => drop(file.remove(position)),
    }
    decrypted.clear();
    assert!(decrypt(&file, &mut decrypted).is_err());
    assert!(content.starts_with(&decrypted));
}

fn check_written_files(manifest: &Manifest) {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    std::fs::create_dir(&data).unwrap();
    // The check comes before the write, so that a finding damages no file of the machine.
    let is_inside = |name: &str| {
        let parts: Vec<&str> = name.split('/').collect();
        assert!(
            matches!(parts[..], [directory, _] if DIRECTORIES.contains(&directory)),
            "{name}"
        );
        true
    };
    let _ = manifest.write_files(&data, is_inside);
    assert_eq!(names_in(root.path()), ["data"]);
    for directory in names_in(&data) {
        for file in names_in(&data.join(&directory)) {
            let name = format!("{directory}/{file}");
            assert_eq!(std::fs::read(data.join(&name)).ok(), manifest.file(&name), "{name}");
        }
    }
    assert_eq!(
        manifest.apiserver_args(&data).len(),
        manifest.state.apiserver_args.len()
    );
}

fn names_in(directory: &Path) -> Vec<String> {
    let entries = directory.read_dir().unwrap();
    entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect()
}

pub(crate) fn target() -> Target {
    let manifest = r#"{"version":"0.3.0","created":"2026-01-01T00:00:00Z",
"state":{"cluster":{},"apiserverArgs":["audit-policy-file=/etc/audit.yaml","v=2"]},
"files":{"pki/ca.key":"6b6579","manifests/a.yaml":"","apiserver-files/0-audit-policy-file":"7b7d"}"#
        .replace('\n', "");
    let snapshot = [b"database", digest(&SHA256, b"database").as_ref()].concat();
    let with_volumes = b",\"volumes\":{\"count\":1,\"snapshotBytes\":40}}\n";
    let seeds = vec![
        [&[0, 0, 0, 60], manifest.as_bytes(), b"}\n", &snapshot].concat(),
        [&[2, 0, 0, 0], manifest.as_bytes(), with_volumes, &snapshot, b"tar"].concat(),
        [&[129, 252, 0, 15], &b"keelson-backup/1\n"[..], &[7; 64]].concat(),
    ];
    ("backup", backup, seeds)
}
