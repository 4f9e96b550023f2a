//! hostPath's types (upstream: pkg/volume/hostpath).
use crate::{Error, Result};
use k8s_openapi::api::core::v1::HostPathVolumeSource;
use std::fs;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;

/// Checks that the path is what its type says, making it where the type says so.
pub async fn check(source: HostPathVolumeSource) -> Result<()> {
    if source.type_.as_deref().is_none_or(str::is_empty) {
        return Ok(());
    }
    super::blocking("check", source.path.clone().into(), move |_| Ok(check_now(&source))).await?
}

fn check_now(source: &HostPathVolumeSource) -> Result<()> {
    let path = Path::new(&source.path);
    let kind = source.type_.as_deref().unwrap_or_default();
    let make = |what: &str| Error::io(format!("{what} {}", source.path));
    let found = fs::metadata(path).ok();
    let must_be = |is: fn(&fs::FileType) -> bool, what: &str| match &found {
        Some(found) if is(&found.file_type()) => Ok(()),
        Some(found) => Err(Error::Config(format!(
            "hostPath type check failed: {} is not {what}, it's a {}",
            source.path,
            type_name(found.file_type())
        ))),
        None => Err(Error::Config(format!(
            "hostPath type check failed, {0} is not {what}, unable to determine its type: path {0:?} does not exist",
            source.path
        ))),
    };
    match kind {
        "" => Ok(()),
        "DirectoryOrCreate" if found.is_none() => {
            fs::create_dir_all(path).map_err(make("mkdir"))?;
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).map_err(make("mkdir"))
        }
        "FileOrCreate" if found.is_none() => {
            let file = fs::OpenOptions::new().create(true).append(true).open(path);
            let file = file.map_err(make("open"))?;
            file.set_permissions(fs::Permissions::from_mode(0o644))
                .map_err(make("open"))
        }
        "Directory" | "DirectoryOrCreate" => must_be(fs::FileType::is_dir, "a directory"),
        "File" | "FileOrCreate" => must_be(fs::FileType::is_file, "a file"),
        "Socket" => must_be(fs::FileType::is_socket, "a socket file"),
        "CharDevice" => must_be(fs::FileType::is_char_device, "a character device"),
        "BlockDevice" => must_be(fs::FileType::is_block_device, "a block device"),
        other => Err(Error::Config(format!("unknown hostPath type {other:?}"))),
    }
}

fn type_name(file_type: fs::FileType) -> &'static str {
    let names = [
        (file_type.is_dir(), "Directory"),
        (file_type.is_file(), "File"),
        (file_type.is_socket(), "Socket"),
        (file_type.is_char_device(), "CharDevice"),
        (file_type.is_block_device(), "BlockDevice"),
    ];
    names
        .into_iter()
        .find_map(|(applies, name)| applies.then_some(name))
        .unwrap_or("NamedPipe")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str, kind: &str| HostPathVolumeSource {
            path: dir.path().join(name).to_string_lossy().into_owned(),
            type_: Some(kind.to_owned()),
        };
        assert!(check_now(&at("x", "Directory")).is_err());
        assert!(check_now(&at("x", "DirectoryOrCreate")).is_ok());
        assert!(check_now(&at("x", "Directory")).is_ok());
        assert!(check_now(&at("x", "File")).is_err());
        assert!(check_now(&at("f", "FileOrCreate")).is_ok());
        assert!(check_now(&at("f", "Socket")).is_err());
        assert!(check_now(&at("gone", "")).is_ok());
    }
}
