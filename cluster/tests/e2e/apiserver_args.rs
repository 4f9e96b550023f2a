//! `keelson up --kube-apiserver-arg`, with encryption at rest as the example.

use crate::harness::Cluster;
use crate::store;

const CONFIG: &str = "apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [secrets]
  providers: [{aesgcm: {keys: [{name: one, secret: MDEyMzQ1Njc4OWFiY2RlZg==}]}}, {identity: {}}]
";

pub fn remembered(c: &Cluster) {
    let up = |flags: &[&str]| {
        let flags = flags.iter().flat_map(|flag| ["--kube-apiserver-arg", flag]);
        c.keelson(&["up"].into_iter().chain(flags).collect::<Vec<_>>())
    };
    let refused = |flags: &[&str], why: &str| {
        let printed = up(flags);
        assert!(!printed.ok && printed.err.contains(why), "{flags:?}: {printed:?}");
    };
    let file = c.dir.join("encryption.yaml");
    let encryption = format!("encryption-provider-config={}", file.display());
    refused(&[&encryption], "a restart would fail");
    // Only a real start creates the audit log, so this passes the check and is rolled back.
    let policy = c.dir.join("policy.yaml");
    std::fs::write(
        &policy,
        "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None}]}",
    )
    .unwrap();
    let audit = format!("audit-policy-file={}", policy.display());
    refused(&[&audit, "audit-log-path=/proc/none"], "the previous ones apply again");
    assert!(c.keelson(&["down", "--now"]).ok);

    refused(&["no-such-flag=1"], "there is no such flag");
    refused(&["--secure-port=1"], "owns --secure-port");
    refused(&["authorization-mode=RBAC"], "need Node and RBAC");
    refused(&["oidc-groups-claim=groups"], "--oidc-issuer-url");
    refused(
        &["authentication-config=a", "oidc-groups-claim=b"],
        "cannot be used with",
    );
    refused(
        &["authorization-config=a", "authorization-mode=RBAC"],
        "cannot be used with",
    );
    // The flags are valid and are remembered, but the file is missing.
    refused(&[&encryption, "event-ttl=2h"], "encryption.yaml: no such file");

    std::fs::write(&file, CONFIG).unwrap();
    let printed = up(&["event-ttl-", "request-timeout=2m"]);
    let flags = format!("flags of the API server: {encryption} request-timeout=2m\n");
    assert!(printed.ok && printed.out.contains(&flags), "{printed:?}");
    assert!(up(&[&encryption]).ok);
    c.kubectl("create secret generic sealed --from-literal=a=b");
    let stored = store::ok(c, &["get", "/registry/secrets/default/sealed", "--print-value-only"]);
    assert!(stored.starts_with("k8s:enc:aesgcm:v1:one:"), "{stored:?}");

    std::fs::write(&file, "{").unwrap();
    for command in [
        "up",
        "restart",
        "config",
        "upgrade --check",
        "upgrade --kubernetes 1.36",
        "certificate rotate-ca",
    ] {
        let printed = c.keelson(&Vec::from_iter(command.split(' ')));
        assert!(
            !printed.ok && printed.err.contains("a restart would fail"),
            "{printed:?}"
        );
    }
    c.kubectl("get secret sealed");
    std::fs::write(&file, CONFIG).unwrap();
}
