//! The real kubectl over TLS.
use super::harness::{Cluster, in_time};
use std::path::{Path, PathBuf};
use tokio::process::Command;

fn binary() -> PathBuf {
    std::env::var_os("KUBECTL")
        .map(PathBuf::from)
        .expect("set KUBECTL to what `bench/peers/build kubectl` prints")
}

/// Output of a command that must succeed.
async fn run(kubectl: &Path, config: &Path, args: &[&str]) -> String {
    let mut command = Command::new(kubectl);
    command
        .arg("--kubeconfig")
        .arg(config)
        .arg("--cache-dir")
        .arg(config.with_extension("cache"))
        .args(args);
    let done = in_time(command.kill_on_drop(true).output()).await.unwrap();
    let text = |b: &[u8]| String::from_utf8_lossy(b).into_owned();
    assert!(done.status.success(), "kubectl {args:?}: {}", text(&done.stderr));
    text(&done.stdout)
}

const MANIFEST: &str = "
apiVersion: v1
kind: ConfigMap
metadata: {name: settings}
data: {a: '1'}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - {name: c, image: busybox, ports: [{containerPort: 80}]}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: web}, ports: [{port: 80}]}
";

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kubectl")]
async fn kubectl_works() {
    let kubectl = binary();
    let c = Cluster::start().await;
    let config = c.kubeconfig();
    let k = async |line: &str| run(&kubectl, &config, &Vec::from_iter(line.split(' '))).await;
    assert!(k("version").await.contains("Server Version: v1.35"));
    assert!(k("api-resources").await.contains("deployments"));
    let file = c.dir.path().join("m.yaml");
    std::fs::write(&file, MANIFEST).unwrap();
    let file = file.display().to_string();
    let applied = run(&kubectl, &config, &["apply", "-f", &file]).await;
    assert_eq!(
        applied,
        "configmap/settings created\ndeployment.apps/web created\nservice/web created\n"
    );
    let again = run(&kubectl, &config, &["apply", "-f", &file]).await;
    assert_eq!(
        again,
        "configmap/settings unchanged\ndeployment.apps/web unchanged\nservice/web unchanged\n"
    );
    std::fs::write(&file, MANIFEST.replace("replicas: 2", "replicas: 3")).unwrap();
    let changed = run(&kubectl, &config, &["apply", "-f", &file]).await;
    assert!(changed.contains("deployment.apps/web configured"));
    let table = k("get deployments").await;
    assert!(
        table.starts_with("NAME   READY   UP-TO-DATE   AVAILABLE   AGE\nweb    0/3"),
        "{table}"
    );
    assert_eq!(k("get deploy web -o jsonpath={.spec.replicas}").await, "3");
    assert_eq!(k("auth can-i create pods").await, "yes\n");
    for (line, expected) in [
        ("get svc -o wide", "app=web"),
        ("scale deployment/web --replicas=5", "scaled"),
        ("label deployment web x=y", "labeled"),
        ("annotate deployment web x=y", "annotated"),
        ("set image deployment/web c=busybox:2", "image updated"),
        ("describe deployment web", "busybox:2"),
        ("explain deployment.spec.replicas", "<integer>"),
        ("create deployment other --image=busybox", "created"),
        ("get all", "deployment.apps/other"),
        (
            "create configmap dry --from-literal=a=b --dry-run=server -o yaml",
            "uid:",
        ),
        (r#"patch cm settings --type=merge -p {"data":{"b":"2"}}"#, "patched"),
        ("run p --image=busybox --restart=Never", "pod/p created"),
        ("delete pod p", "deleted"),
        ("delete deployment web --cascade=background", "deleted"),
        ("cluster-info", "is running at"),
    ] {
        let output = k(line).await;
        assert!(output.contains(expected), "kubectl {line}: {output}");
    }
    assert!(k("create token default").await.starts_with("ey"));
}
