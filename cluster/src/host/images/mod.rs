//! Images without a registry: pause and a small demo image, built from static programs that Debian ships,
//! and the `keelson images` commands.

mod import;
mod repair;

use crate::host::containerd::{PAUSE_IMAGE, ctr};
use crate::host::runtime;
use crate::state::data;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::json;
use std::fs;
use std::path::Path;

pub const DEMO_IMAGES: [&str; 2] = ["localhost/keelson/demo:1.0", "localhost/keelson/demo:2.0"];

/// What the demo image serves on port 8080: which pod answered and which version it is.
const DEMO_SCRIPT: &str = r#"#!/bin/sh
# A web server that says who it is. PORT and GREETING may be set in the environment.
mkdir -p /tmp/www/cgi-bin
printf '%s from %s, demo %s\n' "${GREETING:-hello}" "$(hostname)" "$DEMO_VERSION" > /tmp/www/index.html
echo "demo $DEMO_VERSION listens on ${PORT:-8080}"
trap 'exit 0' TERM INT
httpd -f -p "${PORT:-8080}" -h /tmp/www &
wait $!
"#;

struct Image {
    tag: &'static str,
    program: &'static str,
    demo: Option<&'static str>,
}

const IMAGES: [Image; 3] = [
    Image {
        tag: PAUSE_IMAGE,
        program: "catatonit",
        demo: None,
    },
    Image {
        tag: DEMO_IMAGES[0],
        program: "busybox",
        demo: Some("1.0"),
    },
    Image {
        tag: DEMO_IMAGES[1],
        program: "busybox",
        demo: Some("2.0"),
    },
];

/// A layer under construction.
struct Layer(tar::Builder<Vec<u8>>);

impl Layer {
    fn new() -> Self {
        Layer(tar::Builder::new(Vec::new()))
    }
    fn entry(&mut self, kind: tar::EntryType, path: &str, mode: u32, link: Option<&str>, bytes: &[u8]) -> Result<()> {
        let doing = || format!("write {path} into an image layer");
        let mut h = tar::Header::new_gnu();
        h.set_entry_type(kind);
        h.set_mode(mode);
        h.set_size(bytes.len() as u64);
        if let Some(l) = link {
            h.set_link_name(l).context(doing)?;
        }
        h.set_cksum();
        self.0.append_data(&mut h, path, bytes).context(doing)
    }
    fn dir(&mut self, path: &str, mode: u32) -> Result<()> {
        self.entry(tar::EntryType::Directory, path, mode, None, &[])
    }
    fn file(&mut self, path: &str, mode: u32, bytes: &[u8]) -> Result<()> {
        self.entry(tar::EntryType::Regular, path, mode, None, bytes)
    }
    fn link(&mut self, path: &str, to: &str) -> Result<()> {
        self.entry(tar::EntryType::Symlink, path, 0o777, Some(to), &[])
    }
    fn finish(self) -> Result<Vec<u8>> {
        self.0.into_inner().context(|| "finish an image layer")
    }
}

fn sha(bytes: &[u8]) -> String {
    hex::encode(ring::digest::digest(&ring::digest::SHA256, bytes))
}

/// An image of one layer.
struct Built {
    tag: &'static str,
    layer: Vec<u8>,
    layer_digest: String,
    config: String,
    config_digest: String,
}

fn assemble(tag: &'static str, layer: Vec<u8>, config: serde_json::Value) -> Built {
    let mut c = config;
    c["architecture"] = json!(if cfg!(target_arch = "aarch64") {
        "arm64"
    } else {
        "amd64"
    });
    c["os"] = json!("linux");
    let layer_digest = sha(&layer);
    c["rootfs"] = json!({"type": "layers", "diff_ids": [format!("sha256:{layer_digest}")]});
    let config = c.to_string();
    let config_digest = sha(config.as_bytes());
    Built {
        tag,
        layer,
        layer_digest,
        config,
        config_digest,
    }
}

/// An archive as `docker save` writes it: the layer, its configuration, a manifest.
fn archive(image: &Built) -> Result<Vec<u8>> {
    let name = format!("{}.json", image.config_digest);
    let manifest = json!([{"Config": name, "RepoTags": [image.tag], "Layers": ["layer.tar"]}]).to_string();
    let mut out = Layer::new();
    out.file("layer.tar", 0o644, &image.layer)?;
    out.file(&name, 0o644, image.config.as_bytes())?;
    out.file("manifest.json", 0o644, manifest.as_bytes())?;
    out.finish()
}

/// Applets of a busybox, asked of itself.
fn applets(busybox: &Path) -> Result<Vec<String>> {
    let list = keelson_process::tool(busybox.to_str().unwrap_or("busybox"), &["--list"])?;
    Ok(list
        .lines()
        .map(str::to_owned)
        .filter(|a| a != "busybox" && !a.is_empty())
        .collect())
}

fn build(image: &Image) -> Result<Built> {
    let program =
        crate::host::preflight::find(image.program).ok_or_else(|| crate::host::packages::lack(image.program))?;
    let bytes = fs::read(&program).context(|| format!("read {}", program.display()))?;
    let mut layer = Layer::new();
    let Some(version) = image.demo else {
        layer.file("pause", 0o755, &bytes)?;
        let config = json!({"config": {"Entrypoint": ["/pause", "-P"], "User": "65535:65535"}});
        return Ok(assemble(image.tag, layer.finish()?, config));
    };
    for (dir, mode) in [
        ("bin", 0o755),
        ("etc", 0o755),
        ("root", 0o700),
        ("tmp", 0o1777),
        ("usr", 0o755),
        ("usr/bin", 0o755),
    ] {
        layer.dir(dir, mode)?;
    }
    layer.file("bin/busybox", 0o755, &bytes)?;
    for applet in applets(&program)? {
        layer.link(&format!("bin/{applet}"), "busybox")?;
    }
    layer.link("usr/bin/env", "../../bin/busybox")?;
    layer.file(
        "etc/passwd",
        0o644,
        b"root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n",
    )?;
    layer.file("etc/group", 0o644, b"root:x:0:\nnogroup:x:65534:\n")?;
    layer.file("bin/demo", 0o755, DEMO_SCRIPT.as_bytes())?;
    let env = ["PATH=/bin:/usr/bin".to_owned(), format!("DEMO_VERSION={version}")];
    let config = json!({"config": {
        "Cmd": ["/bin/demo"], "Env": env, "ExposedPorts": {"8080/tcp": {}},
        "Labels": {"org.opencontainers.image.version": version},
    }});
    Ok(assemble(image.tag, layer.finish()?, config))
}

/// Imports those of Keelson's own images that containerd lacks, and repairs the others.
pub fn ensure(layout: &Layout) -> Result<()> {
    ensure_these(layout, &IMAGES)
}

/// Imports those of Keelson's own images that an external containerd lacks. Its files are not Keelson's to repair.
pub fn import_missing(layout: &Layout) -> Result<()> {
    let held = list(layout)?;
    for image in IMAGES
        .iter()
        .filter(|image| held.iter().all(|(name, _)| name != image.tag))
    {
        import::unpack(layout, &mut &archive(&build(image)?)?[..])?;
    }
    Ok(())
}

/// Fails for an external runtime that is not containerd, because the CRI has no call that imports an image.
fn require_containerd(layout: &Layout) -> Result<()> {
    if !runtime::is_external(layout, None) {
        return Ok(());
    }
    ctr(layout, &["version"]).map(drop).map_err(|error| {
        Failure::new(format!(
            "the runtime at {} does not respond as containerd does ({error}): manage its images with its own tools, such \
             as `podman load` and `crictl` for CRI-O",
            runtime::stored_socket(layout).display()
        ))
    })
}

fn ensure_these(layout: &Layout, images: &[Image]) -> Result<()> {
    let (held, mut has_changed) = (ctr(layout, &["images", "list"])?, false);
    for image in images {
        let image = build(image)?;
        let row = held
            .lines()
            .find(|row| row.split_whitespace().next() == Some(image.tag));
        let manifest = row.and_then(|row| row.split_whitespace().find_map(|word| word.strip_prefix("sha256:")));
        let is_held = manifest.map_or(Ok(false), |manifest| repair::has_blobs(layout, &image, manifest))?;
        if let Some(Ok(repaired)) = is_held.then(|| repair::restore_files(layout, &image)) {
            has_changed |= repaired;
            continue;
        }
        import::unpack(layout, &mut &archive(&image)?[..])?;
        // A layer that containerd knows from before is not unpacked again.
        if held.lines().count() > 1 {
            repair::restore_files(layout, &image)?;
        }
        has_changed = true;
    }
    if has_changed {
        data::sync_disk(&layout.containerd_root())
    } else {
        Ok(())
    }
}

/// `keelson images import`: returns the names it brought, when they are on disk.
pub fn import(layout: &Layout, file: &Path) -> Result<Vec<String>> {
    require_containerd(layout)?;
    let names = match file.to_str() {
        Some("-" | "/dev/stdin") => import::unpack(layout, &mut std::io::stdin())?,
        _ => import::unpack(
            layout,
            &mut fs::File::open(file).context(|| format!("open {}", file.display()))?,
        )?,
    };
    if runtime::is_external(layout, None) {
        // It is not known which disk has the runtime's files.
        rustix::fs::sync();
        return Ok(names);
    }
    data::sync_disk(&layout.containerd_root()).map(|()| names)
}

/// `keelson images list`: name and size of each.
pub fn list(layout: &Layout) -> Result<Vec<(String, String)>> {
    require_containerd(layout)?;
    let out = ctr(layout, &["images", "list"])?;
    let rows = out.lines().skip(1).filter_map(|l| {
        let f: Vec<&str> = l.split_whitespace().collect();
        let name = *f.first()?;
        let unit = f.iter().position(|w| matches!(*w, "B" | "KiB" | "MiB" | "GiB"))?;
        (!name.starts_with("sha256:")).then(|| (name.to_owned(), format!("{} {}", f[unit - 1], f[unit])))
    });
    Ok(rows.collect())
}

/// `keelson images remove`.
pub fn remove(layout: &Layout, name: &str) -> Result<()> {
    if !list(layout)?.iter().any(|(n, _)| n == name) {
        return Err(Failure::new(format!(
            "no image {name:?} here: `keelson images list` names them all"
        )));
    }
    ctr(layout, &["images", "remove", "--sync", name])?;
    // No pod starts without this one, so it is only renewed.
    match name {
        PAUSE_IMAGE if runtime::is_external(layout, None) => import_missing(layout),
        PAUSE_IMAGE => ensure_these(layout, &IMAGES[..1]),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    #[test]
    fn an_archive_names_its_layer_by_its_digest() {
        let mut layer = Layer::new();
        layer.file("x", 0o644, b"y").unwrap();
        let layer = layer.finish().unwrap();
        let digest = sha(&layer);
        let bytes = archive(&assemble("localhost/t:1", layer, json!({}))).unwrap();
        let mut found = std::collections::BTreeMap::new();
        for e in tar::Archive::new(&bytes[..]).entries().unwrap() {
            let mut e = e.unwrap();
            let name = e.path().unwrap().display().to_string();
            let mut body = Vec::new();
            e.read_to_end(&mut body).unwrap();
            found.insert(name, body);
        }
        let manifest: serde_json::Value = serde_json::from_slice(&found["manifest.json"]).unwrap();
        assert_eq!(manifest[0]["RepoTags"][0], "localhost/t:1");
        let config: serde_json::Value =
            serde_json::from_slice(&found[manifest[0]["Config"].as_str().unwrap()]).unwrap();
        assert_eq!(config["rootfs"]["diff_ids"][0], format!("sha256:{digest}"));
    }
}
