//! Paths as users write them: with `./`, doubled and closing slashes.
use std::path::{Component, Path, PathBuf};

/// The absolute, shortest form of a path in a container.
pub fn in_container(path: &str) -> PathBuf {
    let mut clean = PathBuf::from("/");
    for part in Path::new(path).components() {
        match part {
            Component::Normal(name) => clean.push(name),
            Component::ParentDir => drop(clean.pop()),
            _ => {}
        }
    }
    clean
}

/// The shortest form of a path in a volume. A leading slash and `..` stay, so that they are refused later.
pub fn in_volume(path: &str) -> String {
    let parts = Path::new(path).components().filter(|part| *part != Component::CurDir);
    parts.collect::<PathBuf>().to_string_lossy().into_owned()
}
