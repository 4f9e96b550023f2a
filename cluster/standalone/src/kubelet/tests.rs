use super::*;
use clap::FromArgMatches;
use std::time::Duration;

/// The first text is `--config`, the others are drop-in files.
fn load(files: &[&str], flags: &str) -> Result<(Configuration, Options)> {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in ["main.yaml", "10.conf", "20.conf", "30.conf.bak"].iter().zip(files) {
        let head = "\u{feff}apiVersion: kubelet.config.k8s.io/v1beta1\r\nkind: KubeletConfiguration\r\n";
        std::fs::write(dir.path().join(name), format!("{head}{text}")).unwrap();
    }
    let line = format!(
        "kubelet --node-ip=192.0.2.7 --config={0}/main.yaml --config-dir={0} {flags}",
        dir.path().display()
    );
    let matches =
        KubeletArgs::augment_args(clap::Command::new("kubelet")).try_get_matches_from(line.split_whitespace());
    let args = matches
        .and_then(|m| KubeletArgs::from_arg_matches(&m))
        .context(|| "parse")?;
    let config = args.configuration()?;
    let options = args.options(&config)?;
    Ok((config, options))
}

#[test]
fn every_row_of_the_table_parses() {
    let rows: Vec<&str> = include_str!("fields.txt")
        .lines()
        .filter(|line| line.starts_with(' '))
        .collect();
    assert_eq!(fields::all(include_str!("fields.txt")).count(), rows.len());
    for (field, row) in fields::all(include_str!("fields.txt")).zip(rows) {
        assert_eq!(field.default().is_null(), row.ends_with(" -"), "{row}");
    }
}

#[test]
fn the_zero_values_that_kubeadm_writes_select_defaults_silently() {
    let periods = fields::all(include_str!("fields.txt"))
        .filter(|field| field.kind == fields::Kind::Period && !field.path.contains('.'));
    let mut file: String = periods.map(|field| format!("{}: 0s\n", field.path)).collect();
    file += "cgroupDriver: systemd\ncontainerRuntimeEndpoint: ''\nmemorySwap: {}\ncrashLoopBackOff: {}\n\
        authentication: {webhook: {cacheTTL: 0s, enabled: true}}\n\
        logging: {flushFrequency: 0, verbosity: 0, options: {json: {infoBufferSize: '0'}}}";
    let (config, options) = load(&[&file], "--node-labels=").unwrap();
    assert_eq!(config.warnings, [""; 0]);
    assert_eq!(options.cgroup_driver, CgroupDriver::Systemd);
    assert_eq!(options.cri_endpoint, "unix:///run/containerd/containerd.sock");
    assert_eq!(options.registration.report_period, Duration::from_secs(300));
    assert_eq!(options.serving.token_ttl, Duration::from_secs(120));
    assert_eq!(options.eviction, keelson_kubelet::Eviction::default());
}

#[test]
fn later_sources_win() {
    let files = [
        "maxPods: 1\nport: 1\nclusterDNS: [10.0.0.1]\nkubeReserved: {cpu: 100m, memory: 1Ki}\nstaticPodPath: pods",
        "maxPods: 2\nclusterDNS: [10.0.0.2]\nkubeReserved: {cpu: 200m}\nmaxpods: 9",
        "maxPods: 3\nport: 3\nreadOnlyPort: 10255",
        "maxPods: 4",
    ];
    let flags =
        "--port=4 --port 5 --system-reserved=cpu=1 --system-reserved=memory=1 --eviction-hard=memory.available<1Gi";
    let (config, o) = load(&files, flags).unwrap();
    assert_eq!((o.pods_max, o.listen.port()), (3, 5));
    assert_eq!(format!("{:?}", o.cluster_dns), "[10.0.0.2]");
    assert_eq!((o.reserved.cpu_milli, o.reserved.memory_bytes), (1200, 1025));
    assert_eq!(o.eviction.thresholds.len(), 1);
    assert_ne!(
        o.static_pod_path.unwrap(),
        folder("pods").unwrap(),
        "it is beside the file"
    );
    let warnings = [
        r#"unknown field "maxpods" is ignored"#,
        "readOnlyPort has no effect: this endpoint is not served",
    ];
    assert_eq!(config.warnings, warnings);
    let shown = &config.document()["kubeletconfig"];
    assert!(shown["authorization"]["mode"] == "Webhook" && shown["readOnlyPort"].is_null());
}

#[test]
fn wrong_values_stop_the_start() {
    for (file, flags, message) in [
        ("userNamespaces: {idsPerPod: 1000}", "", "multiple of 65536"),
        ("maxPods: many", "", "maxPods: expected an integer"),
        ("maxPods: -1", "", "maxPods"),
        ("port: 70000", "", "port"),
        ("authorization: Webhook", "", "expected a map"),
        ("authorization: {mode: RBAC}", "", "Webhook or AlwaysAllow"),
        ("tlsCertFile: a", "", "together"),
        ("kubeReserved: {memory: 8Ei}", "", "out of range"),
        ("imageGCLowThresholdPercent: 90", "", "must be less"),
        ("[", "", "parse the file"),
        ("", "--sync-frequency=0", "greater than 0"),
        ("", "--node-labels=node-role.kubernetes.io/a=", "may not"),
        ("", "--register-with-taints=a:Never", "taint effect"),
        ("", "--cgroups-per-qos=false", "only the default"),
        ("", "--cloud-provider=aws", "external"),
        ("", "--image-credential-provider-bin-dir=/bin", "give both"),
    ] {
        let error = load(&[file], flags).err().expect(message).to_string();
        assert!(error.contains(message), "{error}");
    }
}

#[test]
fn the_resource_managers_are_checked_against_the_machine() {
    let flags = "--cpu-manager-policy=static --reserved-cpus=0 --cpu-manager-policy-options=full-pcpus-only=true \
        --memory-manager-policy=Static --reserved-memory=0:memory=100Mi --topology-manager-policy=restricted";
    let (_, options) = load(&[""], flags).unwrap();
    assert!(options.placement.static_cpus.unwrap().full_cores_only);
    assert_eq!(options.reserved.cpu_milli, 1000);
    for (file, remedy) in [
        ("cpuManagerPolicy: static", "set reservedSystemCPUs"),
        ("cpuManagerPolicy: Static", "must be none or static"),
        ("memoryManagerPolicy: Static", "must have 104857600"),
        (
            "memoryManagerPolicy: Static\nreservedMemory: [{numaNode: 999, limits: {memory: 1Gi}}]",
            "NUMA node 999",
        ),
        (
            "topologyManagerPolicy: restricted\ntopologyManagerScope: node",
            "container or pod",
        ),
    ] {
        let refusal = load(&[file], "").map(drop).unwrap_err().to_string();
        assert!(refusal.contains(remedy), "{refusal}");
    }
    // Released versions started with these.
    load(&["cpuManagerPolicyOptions: {other: x}\ntopologyManagerScope: node\ncpuCFSQuotaPeriod: 9s\nmemoryThrottlingFactor: 7"], "").unwrap();
}
