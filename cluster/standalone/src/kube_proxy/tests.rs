use super::*;
use clap::{Command, FromArgMatches};
use keelson_proxy::{NodePortAddresses, Options};

fn load(file: &str, flags: &str) -> Result<(Configuration, Options, kernel::Settings)> {
    let path = tempfile::NamedTempFile::new().unwrap();
    let head = format!(
        "\u{feff}apiVersion: {}\r\nkind: {}\r\n",
        Schema::API_VERSION,
        Schema::KIND
    );
    std::fs::write(&path, head + file).unwrap();
    let line = format!(
        "{NAME} --config={} {flags}",
        if file.is_empty() {
            ""
        } else {
            path.path().to_str().unwrap()
        }
    );
    let matches = KubeProxyArgs::augment_args(Command::new(NAME)).try_get_matches_from(line.split_whitespace());
    let config = KubeProxyArgs::from_arg_matches(&matches.unwrap())
        .unwrap()
        .configuration(KubernetesVersion::DEFAULT)?;
    let options = options::from(&config, KubernetesVersion::DEFAULT)?;
    let settings = kernel::Settings::new(&config, false, 8)?;
    Ok((config, options, settings))
}

#[test]
fn zero_values_in_a_file_select_the_defaults_and_the_file_wins_over_flags() {
    let file = "mode: ''\nmetricsBindAddress: ''\nhealthzBindAddress: '::'\nclientConnection: {qps: 0, burst: 0}\n\
                conntrack: {maxPerCore: null, tcpCloseWaitTimeout: 0s}\nwinkernel: {enableDSR: false}\n\
                iptables: {masqueradeBit: null, syncPeriod: 0s}\nlogging: {flushFrequency: 0}\n";
    let (config, o, kernel) = load(file, "--hostname-override=Node1 --masquerade-all").unwrap();
    assert_eq!(
        config.warnings,
        ["the flag for iptables.masqueradeAll has no effect with --config"]
    );
    assert_eq!((o.node_name.as_str(), o.masquerade_mark), ("node1", 0x4000));
    assert!(o.localhost_node_ports && !o.masquerade_all);
    assert_eq!(
        [o.healthz_address, o.metrics_address],
        ["[::]:10256", "127.0.0.1:10249"].map(|a| a.parse().ok())
    );
    let values: Vec<u64> = kernel.at_least.iter().chain(&kernel.exactly).map(|s| s.1).collect();
    assert_eq!(values, [262_144, 65_536, 86_400]);
}

#[test]
fn the_mode_selects_defaults() {
    let (_, o, _) = load("", "--proxy-mode=nftables --masquerade-all --metrics-bind-address=").unwrap();
    assert_eq!(o.node_port_addresses, NodePortAddresses::Primary);
    assert!(o.masquerade_all && !o.localhost_node_ports && o.metrics_address.is_none());
    for flags in [
        "--proxy-mode=ipvs",
        "--nodeport-addresses=192.0.2.0/24",
        "--iptables-localhost-nodeports=false",
    ] {
        assert!(!load("", flags).unwrap().1.localhost_node_ports, "{flags}");
    }
}

#[test]
fn errors_name_their_field() {
    for (file, field) in [
        ("mode: userspace", "mode"),
        ("clusterCIDR: 10.0.0.0", "clusterCIDR"),
        ("iptables: {masqueradeBit: 32}", "masqueradeBit"),
        ("nodePortAddresses: [primary, 10.0.0.0/8]", "nodePortAddresses"),
        ("conntrack: {min: -1}", "conntrack.min"),
        ("conntrack: {udpTimeout: soon}", "udpTimeout"),
        ("healthzBindAddress: nowhere", "healthzBindAddress"),
        ("detectLocalMode: InterfaceNamePrefix", "interfaceNamePrefix"),
        (
            "detectLocalMode: BridgeInterface\ndetectLocal: {bridgeInterface: 'a\" b'}",
            "bridgeInterface",
        ),
    ] {
        let error = load(file, "").err().unwrap().to_string();
        assert!(error.contains(&format!("{field}: ")), "{error}");
    }
}
