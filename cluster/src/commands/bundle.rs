//! `keelson bundle`: one archive of what somebody needs to find a fault on this machine. It works on a stopped one too.
//!
//! It takes only what is listed here: no keys, Secrets, ConfigMaps, pod specs or arguments of processes. Logs are searched
//! for the secrets of the settings, and for what looks like a key or a token.

use super::NameArgs;
use crate::host::api;
use crate::host::containerd::registries::Registries;
use crate::state::config::setting;
use crate::state::layout::Layout;
use crate::state::{State, data};
use flate2::write::GzEncoder;
use keelson_client::untyped::Pages;
use keelson_machinery::meta;
use keelson_machinery::tree::{entries, items, text};
use keelson_print::println;
use keelson_stdx::failure::{Context, Result};
use regex::Regex;
use serde_json::json;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Of each log, the end is taken.
const LOG_BYTES_MAX: u64 = 4 << 20;
const POD_LOGS_MAX: usize = 200;
const COMMANDS: [(&str, &str); 11] = [
    ("kernel.log", "dmesg"),
    ("journal.log", "journalctl --no-pager --lines=20000 --unit=keelson*"),
    ("kernel.txt", "uname -a"),
    ("containerd.txt", "containerd --version"),
    ("runc.txt", "runc --version"),
    ("disks.txt", "df -hT"),
    ("processes.txt", "ps -e -o pid,ppid,user,stat,rss,time,comm"),
    ("addresses.txt", "ip -d address"),
    ("routes.txt", "ip route show table all"),
    ("sockets.txt", "ss -lntup"),
    ("nftables.txt", "nft list ruleset"),
];
const FILES: [&str; 5] = [
    "/etc/os-release",
    "/etc/resolv.conf",
    "/proc/meminfo",
    "/proc/loadavg",
    "/proc/self/mountinfo",
];
/// Private keys, JSON Web Tokens, join tokens, logins in URLs, and the values of telling names.
const PATTERNS: [&str; 5] = [
    r"(?s:-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*-----|\z))",
    r"eyJ[\w-]+\.[\w-]+\.[\w-]+",
    r"\b[a-z0-9]{6}\.[a-z0-9]{16}\b[a-f0-9.]*",
    r"(?<url>://)[^/\s:@]+:[^/\s]+@",
    r#"(?<name>(?i:(password|passwd|token|secret[-_]?key|signature)\\?"?[=:] ?\\?"?|bearer |basic ))[^\s"\\&{\[]{6,}"#,
];

#[derive(clap::Args)]
pub struct BundleArgs {
    #[command(flatten)]
    name: NameArgs,
    /// Archive to create (default: keelson-bundle-TIME.tar.gz)
    file: Option<PathBuf>,
}

fn secrets_pattern(state: &State) -> Result<Regex> {
    let (values, logins) = (
        setting::values(state),
        Registries::load(state).ok().flatten().unwrap_or_default().logins,
    );
    let of_settings = setting::all().flat_map(|setting| setting.secret_parts(&values[setting.key]));
    let of_logins = logins
        .values()
        .flat_map(|login| entries(&login["auth"]))
        .filter(|(key, _)| *key != "username")
        .map(|(_, value)| text(value));
    let known = of_settings
        .map(|secret| crate::operations::join::preset::split(secret).1)
        .chain(of_logins)
        .filter(|secret| !secret.is_empty());
    Regex::new(&Vec::from_iter(PATTERNS.map(String::from).into_iter().chain(known.map(regex::escape))).join("|"))
        .context(|| "prepare the search for secrets")
}

fn tail(path: &Path) -> Result<String> {
    let read = || -> std::io::Result<String> {
        let (mut file, mut bytes) = (File::open(path)?, Vec::new());
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_BYTES_MAX)))?;
        file.read_to_end(&mut bytes)
            .map(|_| String::from_utf8_lossy(&bytes).into())
    };
    read().context(|| format!("read {}", path.display()))
}

/// All that a program prints, also when it fails. `df` hangs on a share that is gone.
fn output<'a>(words: impl Iterator<Item = &'a str>) -> Result<String> {
    let printed = std::process::Command::new("timeout")
        .args(["--signal=KILL", "40"])
        .args(words)
        .output()
        .context(|| "run it")?;
    Ok(String::from_utf8_lossy(&[printed.stdout, printed.stderr].concat()).into())
}

struct Bundle {
    archive: tar::Builder<GzEncoder<File>>,
    secrets: Regex,
}

impl Bundle {
    /// What could not be collected leaves its reason.
    fn add(&mut self, name: &str, content: Result<String>) -> Result<()> {
        let content = content.unwrap_or_else(|error| format!("not available: {error}\n"));
        let (content, mut header) = (
            self.secrets.replace_all(&content, "${url}${name}(hidden)"),
            tar::Header::new_gnu(),
        );
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(jiff::Timestamp::now().as_second().unsigned_abs());
        self.archive
            .append_data(&mut header, format!("keelson-bundle/{name}"), content.as_bytes())
            .context(|| "write the bundle")
    }

    async fn add_objects(&mut self, layout: &Layout, state: &State) -> Result<()> {
        let (client, system, mut logs) = (
            api::local_client(layout, state)?,
            "/api/v1/namespaces/kube-system",
            Vec::new(),
        );
        for (name, path) in [
            ("nodes", api::NODES.into()),
            ("events", format!("{system}/events")),
            ("pods", format!("{system}/pods")),
        ] {
            let (mut pages, mut lines) = (Pages::new(&client, &path), String::new());
            while let Some(objects) = pages.next().await? {
                for mut object in objects {
                    object["metadata"] = json!({"name": meta::name(&object), "labels": object["metadata"]["labels"]});
                    if name == "pods" {
                        logs.extend(
                            items(&object["spec"]["containers"])
                                .iter()
                                .map(|one| [meta::name(&object), text(&one["name"])].map(String::from)),
                        );
                        object["spec"] = json!({"nodeName": object["spec"]["nodeName"]});
                    }
                    lines += &format!("{object}\n");
                }
            }
            self.add(&format!("cluster/{name}.jsonl"), Ok(lines))?;
        }
        for [pod, container] in logs.into_iter().take(POD_LOGS_MAX) {
            let path = format!(
                "{system}/pods/{pod}/log?container={container}&timestamps=true&tailLines=2000&limitBytes={LOG_BYTES_MAX}"
            );
            let read = tokio::time::timeout(
                std::time::Duration::from_secs(5),
                client.exchange(http::Method::GET, &path, "", "*/*", None),
            )
            .await;
            let log = read.context(|| "read it").and_then(|log| log.context(|| "read it"));
            self.add(
                &format!("cluster/logs/{pod}_{container}.log"),
                log.map(|bytes| String::from_utf8_lossy(&bytes).into()),
            )?;
        }
        Ok(())
    }
}

pub fn run(args: &BundleArgs) -> Result<()> {
    crate::host::preflight::root()?;
    let layout = Layout::new(&args.name.name)?;
    let state = State::load_or_copy(&layout).unwrap_or_default();
    let path = args
        .file
        .clone()
        .unwrap_or_else(|| format!("keelson-bundle-{}.tar.gz", data::timestamp()).into());
    crate::host::local_nodes::check_reaches_machine(&path)?;
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&path)
        .context(|| format!("create {}", path.display()))?;
    let mut bundle = Bundle {
        archive: tar::Builder::new(GzEncoder::new(file, Default::default())),
        secrets: secrets_pattern(&state)?,
    };
    let program = format!("/proc/{}/exe", std::process::id());
    bundle.add("version.txt", output([&program, "version"].into_iter()))?;
    for command in ["status", "config", "certificate check", "images list"] {
        let words = [&*program]
            .into_iter()
            .chain(command.split(' '))
            .chain(["--name", &layout.name]);
        bundle.add(&format!("{}.txt", command.replace(' ', "-")), output(words))?;
    }
    for (name, command) in COMMANDS {
        bundle.add(&format!("machine/{name}"), output(command.split(' ')))?;
    }
    for file in FILES
        .map(PathBuf::from)
        .into_iter()
        .chain([layout.log_file(), layout.containerd_log()])
    {
        bundle.add(&format!("machine/{}", data::name(&file)), tail(&file))?;
    }
    // These are there without an API, and on a worker.
    for log in data::entries(&layout.container_logs())
        .iter()
        .filter(|log| data::name(log).contains("_kube-system_"))
    {
        bundle.add(&format!("machine/containers/{}", data::name(log)), tail(log))?;
    }
    if state.is_master()
        && let Err(error) = api::block_on(bundle.add_objects(&layout, &state))
    {
        bundle.add("cluster/error.txt", Err(error))?;
    }
    bundle
        .archive
        .into_inner()
        .and_then(GzEncoder::finish)
        .context(|| "write the bundle")?;
    println!(
        "wrote {}: no keys or Secrets, but names, addresses and logs; look through it before you pass it on",
        path.display()
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_in_logs_are_hidden() {
        let state = State {
            token: Some("K10::server:s3cr3t+".into()),
            ..State::default()
        };
        let pattern = secrets_pattern(&state).unwrap();
        for line in [
            "joined with s3cr3t+",
            "Bearer s3cr3t",
            "via http://me:s3cr3t@proxy",
            r#"{"password": "s3cr3t"}"#,
            "eyJa.b.s3cr3t",
            "abcdef.s3cr3t0123456789",
            "-----BEGIN EC PRIVATE KEY-----\ns3cr3t",
        ] {
            assert!(!pattern.replace_all(line, "${url}${name}").contains("s3cr3t"), "{line}");
        }
        assert!(!pattern.is_match("pulled https://registry.example:5000/app@sha256:00 for the token controller"));
    }
}
