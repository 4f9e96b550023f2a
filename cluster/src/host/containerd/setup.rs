//! What containerd is started with: the cluster's own configuration, then the machine's settings, the runtimes that it
//! has, its registries, and last the drop-ins.

use super::registries::{self, Registries};
use super::{PAUSE_IMAGE, version_3};
use crate::host::standard_node::{self, cni, cni_plugins};
use crate::host::{packages, preflight, proxies};
use crate::state::State;
use crate::state::config::{self, read_text};
use crate::state::layout::Layout;
use keelson_machinery::patch::merge_patch;
use keelson_machinery::tree::entries;
use keelson_stdx::failure::{Context, Failure, Result};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};

/// The name of the CRI plugin in version 2 of the configuration.
pub(super) const CRI: &str = "io.containerd.grpc.v1.cri";
/// What no drop-in may change, with the reason. `~` stands for the CRI plugin.
const OWNED: [(&str, &str); 7] = [
    ("/version", "write it in version 2 or 3"),
    ("/imports", "put those files into containerd.d"),
    ("/root", "use `data-dir`"),
    ("/state", "remove it"),
    ("/grpc/address", "`keelson ctr` and `keelson crictl` know the socket"),
    ("~/netns_mounts_under_state_dir", "remove it"),
    ("~/containerd/snapshotter", "use the setting `snapshotter`"),
];

/// A runtime that is used if its program is there.
pub struct Runtime {
    /// The name of its RuntimeClass.
    pub class: &'static str,
    pub handler: &'static str,
    program: &'static str,
}

pub const RUNTIMES: [Runtime; 4] = [
    Runtime {
        class: "crun",
        handler: "crun",
        program: "crun",
    },
    Runtime {
        class: "nvidia",
        handler: "nvidia",
        program: "nvidia-container-runtime",
    },
    Runtime {
        class: "nvidia-cdi",
        handler: "nvidia-cdi",
        program: "nvidia-container-runtime.cdi",
    },
    Runtime {
        class: "gvisor",
        handler: "runsc",
        program: "containerd-shim-runsc-v1",
    },
];

impl Runtime {
    fn find(&self) -> Option<PathBuf> {
        // NVIDIA's operator installs here.
        preflight::find(self.program)
            .or_else(|| Some(Path::new("/usr/local/nvidia/toolkit").join(self.program)).filter(|path| path.is_file()))
    }

    fn table(&self, layout: &Layout) -> Option<Value> {
        let program = self.find()?.display().to_string();
        Some(match self.handler {
            "runsc" => json!({"runtime_type": "io.containerd.runsc.v1"}),
            handler => json!({
                "runtime_type": "io.containerd.runc.v2", "options": {"BinaryName": program, "Root": layout.run.join(handler)},
            }),
        })
    }
}

/// Version 0.1 ends all containers when this text differs from its own, and an upgrade may return to it.
fn base(layout: &Layout, selinux: bool) -> String {
    // Lowering oom_score_adj needs CAP_SYS_RESOURCE, which containers of machines lack at times: runc would
    // then fail every container with a message that names nothing.
    format!(
        r#"version = 2
root = "{root}"
state = "{state}"
oom_score = 0
disabled_plugins = ["io.containerd.snapshotter.v1.btrfs", "io.containerd.snapshotter.v1.zfs", "io.containerd.snapshotter.v1.devmapper", "io.containerd.snapshotter.v1.aufs", "io.containerd.internal.v1.opt"]

[grpc]
  address = "{socket}"

[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "{pause}"
  restrict_oom_score_adj = true
  # So that `keelson down` finds the namespaces of sandboxes that were still being created.
  netns_mounts_under_state_dir = true
  enable_unprivileged_ports = true
  enable_unprivileged_icmp = true
  stream_server_address = "127.0.0.1"
  stream_server_port = "0"{selinux}

[plugins."io.containerd.grpc.v1.cri".cni]
  bin_dir = "{plugins}"
  conf_dir = "{cni}"

[plugins."io.containerd.grpc.v1.cri".containerd]
  snapshotter = "overlayfs"
  default_runtime_name = "runc"

[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
  runtime_type = "io.containerd.runc.v2"

[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc.options]
  SystemdCgroup = false
  Root = "{runc}"

[plugins."io.containerd.grpc.v1.cri".registry]
  config_path = "/etc/containerd/certs.d"
"#,
        root = layout.containerd_root().display(),
        state = layout.containerd_state().display(),
        socket = layout.containerd_socket().display(),
        pause = PAUSE_IMAGE,
        plugins = packages::cni_dir().unwrap_or(cni_plugins::DIRECTORY),
        selinux = if selinux { "\n  enable_selinux = true" } else { "" },
        cni = layout.cni_conf().display(),
        runc = layout.run.join("runc").display(),
    )
}

/// All that is read once, when the cluster's process starts.
pub struct Setup {
    pub(super) config: String,
    pub(super) variables: BTreeMap<String, Option<String>>,
    pub registries: Option<Registries>,
    /// The handlers of those [`RUNTIMES`] that the machine has.
    pub found: Vec<&'static str>,
}

/// The drop-ins, in the order in which they are merged.
fn drop_ins() -> Vec<PathBuf> {
    config::drop_ins(&Path::new(config::FOLDER).join("containerd.d"), &[".toml"])
}

impl Setup {
    /// Without any file of the user's. It is enough to stop containers.
    pub fn plain(layout: &Layout, state: &State) -> Setup {
        Setup {
            config: base(layout, state.selinux),
            variables: proxies::variables(state, true),
            registries: None,
            found: Vec::new(),
        }
    }

    /// Returns the settings and files that are given for Keelson's own containerd, although the runtime is external.
    pub fn without_effect(state: &State) -> Vec<String> {
        let node = &state.node;
        let registries = registries::file(state);
        let given = [
            ("snapshotter", node.snapshotter.is_some()),
            ("default-runtime", node.default_runtime.is_some()),
            ("selinux", state.selinux),
            (
                "disable-default-registry-endpoint",
                node.disable_default_registry_endpoint,
            ),
            ("containerd-http-proxy", node.containerd_http_proxy.is_some()),
            ("containerd-https-proxy", node.containerd_https_proxy.is_some()),
            ("containerd-no-proxy", node.containerd_no_proxy.is_some()),
        ];
        let settings = given
            .iter()
            .filter(|(_, is_given)| *is_given)
            .map(|(key, _)| (*key).to_owned());
        let files = drop_ins().into_iter().chain([registries]).filter(|file| file.exists());
        settings
            .chain(files.map(|file| file.display().to_string()))
            .filter(|_| state.external_runtime().is_some())
            .collect()
    }

    /// Whether containerd's file has this configuration.
    pub fn is_written(&self, layout: &Layout) -> bool {
        std::fs::read_to_string(layout.containerd_config()).is_ok_and(|text| text == self.config)
    }

    /// Changes when [`Setup::load`] would read something else.
    pub fn sources(layout: &Layout, state: &State) -> Vec<u8> {
        let files = drop_ins()
            .into_iter()
            .chain([registries::file(state)])
            .flat_map(std::fs::read);
        let runtimes = RUNTIMES.iter().filter(|runtime| runtime.table(layout).is_some());
        files
            .flatten()
            .chain(runtimes.flat_map(|runtime| runtime.handler.bytes()))
            .collect()
    }

    /// Reads and checks the files, unless the machine has an external runtime.
    pub fn load(layout: &Layout, state: &State) -> Result<Setup> {
        if state.external_runtime().is_some() {
            return Ok(Setup::plain(layout, state));
        }
        let mut setup = Setup {
            registries: Registries::load(state)?,
            ..Setup::plain(layout, state)
        };
        let plain: Value = toml::from_str(&setup.config).context(|| "parse containerd's configuration")?;
        let (mut tree, files) = (plain.clone(), drop_ins());
        if let Some(disabled) = tree["disabled_plugins"].as_array_mut() {
            disabled.retain(|plugin| *plugin != format!("io.containerd.snapshotter.v1.{}", state.snapshotter()));
        }
        let cri = &mut tree["plugins"][CRI];
        cri["containerd"]["snapshotter"] = state.snapshotter().into();
        cri["containerd"]["default_runtime_name"] = state.node.default_runtime.as_deref().unwrap_or("runc").into();
        for (handler, table) in RUNTIMES
            .iter()
            .filter_map(|runtime| Some((runtime.handler, runtime.table(layout)?)))
        {
            cri["containerd"]["runtimes"][handler] = table;
            setup.found.push(handler);
        }
        if !state.cluster.has_own_cni() || cni::is_claimed(layout) {
            cri["cni"] = json!({"bin_dir": cni_plugins::DIRECTORY, "conf_dir": cni::CONFIG_DIRECTORY});
        }
        if standard_node::is_standard(layout) {
            cri["netns_mounts_under_state_dir"] = false.into();
        }
        if let Some(registries) = &setup.registries {
            cri["registry"] = json!({"config_path": registries::hosts_dir(layout), "configs": registries.logins});
        }
        if state.snapshotter() != "overlayfs" {
            // From containerd 2.1 on, other pulls unpack only for its default snapshotter.
            tree["plugins"][version_3::IMAGES] = json!({"use_local_image_pull": true});
        }
        for file in &files {
            merge(&mut tree, &read_text(file)?).context(|| file.display().to_string())?;
        }
        let containerd = &tree["plugins"][CRI]["containerd"];
        let (default, handlers) = (
            &containerd["default_runtime_name"],
            Vec::from_iter(entries(&containerd["runtimes"]).map(|(name, _)| &**name)),
        );
        if handlers.iter().all(|handler| default != handler) {
            return Err(Failure::new(format!(
                "default-runtime {default}: this machine has {}; install it, or add it in {}/containerd.d",
                handlers.join(", "),
                config::FOLDER
            )));
        }
        if tree != plain {
            setup.config = toml::to_string(&tree).context(|| "write containerd's configuration")?;
        }
        if !files.is_empty() {
            try_out(&setup.config).context(|| format!("containerd refuses {}/containerd.d", config::FOLDER))?;
        }
        Ok(setup)
    }
}

/// The snapshotter in a configuration.
pub fn snapshotter(config: &str) -> Option<String> {
    toml::from_str::<Value>(config).ok()?["plugins"][CRI]["containerd"]["snapshotter"]
        .as_str()
        .map(str::to_owned)
}

fn merge(tree: &mut Value, text: &str) -> Result<(), String> {
    let before = tree.clone();
    let mut patch = toml::from_str(text).map_err(|error| error.to_string())?;
    version_3::translate(&mut patch);
    merge_patch(tree, &patch);
    for (path, remedy) in OWNED.map(|(path, remedy)| (path.replace('~', &format!("/plugins/{CRI}")), remedy)) {
        if tree.pointer(&path) != before.pointer(&path) {
            return Err(format!("{} is the cluster's: {remedy}", path[1..].replace('/', ".")));
        }
    }
    let cri = &tree["plugins"][CRI];
    // With these containerd would start, but serve no pod.
    if !cri["registry"]["mirrors"].is_null()
        || entries(&cri["registry"]["configs"]).any(|(_, host)| !host["tls"].is_null())
    {
        return Err("mirrors and certificates of registries belong into registries.yaml".into());
    }
    match entries(&cri["containerd"]["runtimes"]).find(|(_, runtime)| runtime["options"]["SystemdCgroup"] == true) {
        Some((name, _)) => Err(format!(
            "runtime {name}: the cluster manages its cgroups itself: remove SystemdCgroup"
        )),
        None => Ok(()),
    }
}

/// The containerd that runs is not ended for a configuration that the next one cannot read.
fn try_out(config: &str) -> Result<()> {
    let mut file = tempfile::NamedTempFile::new_in("/run").context(|| "create a file in /run")?;
    file.write_all(config.as_bytes()).context(|| "write a file in /run")?;
    keelson_process::tool(
        "containerd",
        &["--config", &file.path().to_string_lossy(), "config", "dump"],
    )
    .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drop_in_adds_to_a_table_and_changes_nothing_that_is_owned() {
        let plain: Value = toml::from_str(&base(&Layout::new("a").unwrap(), false)).unwrap();
        let mut tree = plain.clone();
        merge(&mut tree, &format!("version = 2\n[plugins.{CRI:?}]\nenable_cdi = true")).unwrap();
        assert_eq!(
            (
                &tree["plugins"][CRI]["enable_cdi"],
                &tree["plugins"][CRI]["sandbox_image"]
            ),
            (&json!(true), &json!(PAUSE_IMAGE))
        );
        for (path, remedy) in OWNED {
            let key = path
                .trim_start_matches('/')
                .replace('/', ".")
                .replace('~', &format!("plugins.{CRI:?}"));
            assert!(
                merge(&mut plain.clone(), &format!("{key} = 9"))
                    .unwrap_err()
                    .ends_with(remedy),
                "{key}"
            );
        }
    }
}
