//! A script that drives the commands, on a cluster's folder of the first release.

use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// The name that the folder was made under; it is part of names in the kernel.
const NAME: &str = "released";

fn keelson(args: &[&str], kubeconfig: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_keelson"));
    command.args(args).args(["--name", NAME]).env("KUBECONFIG", kubeconfig);
    command.output().unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Forgets the cluster whatever happens.
struct Purged(PathBuf);

impl Drop for Purged {
    fn drop(&mut self) {
        let out = keelson(&["down", "--purge"], &self.0);
        if !out.status.success() {
            eprintln!("purge: {}", text(&out.stderr));
        }
    }
}

#[test]
fn a_cluster_goes_on() {
    let dir = tempfile::tempdir().unwrap();
    let kubeconfig = dir.path().join("kubeconfig");
    let home = Path::new("/var/lib/keelson");
    std::fs::create_dir_all(home).unwrap();
    assert!(
        !home.join(NAME).exists(),
        "there is a cluster named {NAME} on this machine"
    );
    let _purged = Purged(kubeconfig.clone());
    crate::unpack("cluster.tar.gz", home);

    let asked = keelson(&["status"], &kubeconfig);
    assert_eq!(asked.status.code(), Some(1), "it is there, and not running");
    assert!(
        text(&asked.stderr).contains("is not running"),
        "{}",
        text(&asked.stderr)
    );
    let [api, etcd, kubelet] = [(); 3].map(|()| crate::free::port().to_string());
    let flags = [
        "up",
        "--api-port",
        &api,
        "--etcd-port",
        &etcd,
        "--kubelet-port",
        &kubelet,
    ];
    let up = keelson(&flags, &kubeconfig);
    assert_eq!(up.status.code(), Some(0), "{}{}", text(&up.stdout), text(&up.stderr));

    let status = keelson(&["status", "-o", "json"], &kubeconfig);
    assert_eq!(status.status.code(), Some(0));
    let status: Value = serde_json::from_slice(&status.stdout).unwrap();
    assert_eq!((&status["name"], &status["ready"]), (&NAME.into(), &true.into()));
    assert_eq!(status["server"], format!("https://127.0.0.1:{api}"));
    assert_eq!(status["etcd"]["endpoint"], format!("https://127.0.0.1:{etcd}"));
    for file in ["ca", "cert", "key"] {
        assert!(Path::new(status["etcd"][file].as_str().unwrap()).is_file(), "{status}");
    }
    assert!(Path::new(status["kubeconfig"].as_str().unwrap()).is_file(), "{status}");
    for name in [
        "kvstore",
        "apiserver",
        "controller-manager",
        "scheduler",
        "kubelet",
        "proxy",
        "dns",
        "containerd",
    ] {
        let component = &status["components"][name];
        assert!(
            component["healthy"].is_boolean() && component["restarts"].is_u64() && component["message"].is_string()
        );
        assert!(status["pids"][name].is_i64(), "{name}: {status}");
    }

    let config = std::fs::read_to_string(&kubeconfig).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(crate::client::program(&config));

    let unit = keelson(&["systemd-unit"], &kubeconfig);
    assert!(text(&unit.stdout).contains("ExecStart=") && unit.status.success());
    let images = keelson(&["images", "list"], &kubeconfig);
    assert!(text(&images.stdout).contains("localhost/keelson/demo:1.0") && images.status.success());
    let wrong = keelson(&["images", "remove", "nowhere/none:1"], &kubeconfig);
    assert_eq!(wrong.status.code(), Some(1));
    assert_eq!(keelson(&["up", "--no-such-flag"], &kubeconfig).status.code(), Some(2));
    assert_eq!(keelson(&["down"], &kubeconfig).status.code(), Some(0));
}
