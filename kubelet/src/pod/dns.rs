//! Host names and resolvers of pods (upstream: pkg/kubelet/network/dns).
use super::PodExt;
use crate::Options;
use k8s_openapi::api::core::v1::Pod;
use keelson_machinery::names::DNS_SUBDOMAIN_LENGTH_MAX;
use keelson_proto::cri as pb;
use std::collections::HashSet;
use std::net::IpAddr;

const HOSTNAME_BYTES_MAX: usize = 63;
const SEARCHES_MAX: usize = 32;
const SEARCH_LINE_BYTES_MAX: usize = 2048;
/// The kernel's limit.
const FQDN_BYTES_MAX: usize = 64;
const SERVERS_MAX: usize = 3;

/// `resolv.conf` in parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resolver {
    pub servers: Vec<String>,
    pub searches: Vec<String>,
    pub options: Vec<String>,
}

impl Resolver {
    pub fn parse(text: &str) -> Resolver {
        let mut r = Resolver::default();
        for line in text.lines() {
            let line = line.split(['#', ';']).next().unwrap_or_default();
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => r.servers.extend(words.next().map(str::to_owned)),
                // The last one wins, as in resolver(5).
                Some("search") => {
                    // systemd-resolved writes `search .`, after which musl resolves no name.
                    let domains = words.map(|word| word.strip_suffix('.').unwrap_or(word));
                    r.searches = domains.filter(|domain| !domain.is_empty()).map(str::to_owned).collect();
                }
                Some("options") => r.options.extend(words.map(str::to_owned)),
                _ => {}
            }
        }
        r
    }
}

/// Whether the pod's dnsPolicy asks for the cluster's DNS.
pub fn wants_cluster_dns(pod: &Pod) -> bool {
    match pod.spec().dns_policy.as_deref() {
        Some("None" | "Default") => false,
        Some("ClusterFirstWithHostNet") => true,
        _ => !pod.host_network(),
    }
}

/// What the pod's resolv.conf says, by its dnsPolicy and dnsConfig, and warnings about what is left out.
pub fn config(pod: &Pod, node: &Resolver, options: &Options) -> (pb::DnsConfig, Vec<String>) {
    let base = if pod.spec().dns_policy.as_deref() == Some("None") {
        Resolver::default()
    } else if wants_cluster_dns(pod) && !options.cluster_dns.is_empty() {
        let domain = &options.cluster_domain;
        let own = [
            format!("{}.svc.{domain}", pod.namespace()),
            format!("svc.{domain}"),
            domain.clone(),
        ];
        Resolver {
            servers: options.cluster_dns.iter().map(IpAddr::to_string).collect(),
            searches: own
                .into_iter()
                .filter(|_| !domain.is_empty())
                .chain(node.searches.clone())
                .collect(),
            options: vec!["ndots:5".to_owned()],
        }
    } else if options.resolv_conf.as_os_str().is_empty() {
        // What a resolver does without a file.
        let loopback = |ip: &String| if ip.contains(':') { "::1" } else { "127.0.0.1" }.to_owned();
        Resolver {
            servers: options.node_ips().iter().map(loopback).collect(),
            searches: vec![".".to_owned()],
            options: Vec::new(),
        }
    } else {
        node.clone()
    };
    with_custom(pod, base)
}

/// The pod's options as resolv.conf writes them. The API server validates neither their names nor their values.
fn options(pod: &Pod) -> impl Iterator<Item = String> {
    let all = pod.spec().dns_config.iter().flat_map(|c| c.options.iter().flatten());
    all.filter_map(|o| match o.value.as_deref() {
        Some(value) if !value.is_empty() => Some(format!("{}:{value}", o.name.as_ref()?)),
        _ => o.name.clone(),
    })
}

/// Whether `text` stays on its line of resolv.conf or of the hosts file.
pub fn stays_on_its_line(text: &str) -> bool {
    !text.contains(char::is_control)
}

/// The text of resolv.conf, in the order in which containerd writes it.
pub fn resolv_conf(config: &pb::DnsConfig) -> String {
    let line = |keyword: &str, words: &[String]| match words {
        [] => String::new(),
        _ => format!("{keyword} {}\n", words.join(" ")),
    };
    let servers: String = config
        .servers
        .chunks(1)
        .map(|server| line("nameserver", server))
        .collect();
    [
        line("search", &config.searches),
        servers,
        line("options", &config.options),
    ]
    .concat()
}

fn with_custom(pod: &Pod, mut r: Resolver) -> (pb::DnsConfig, Vec<String>) {
    if let Some(custom) = &pod.spec().dns_config {
        r.servers.extend(custom.nameservers.iter().flatten().cloned());
        r.searches.extend(custom.searches.iter().flatten().cloned());
    }
    r.options.extend(options(pod));
    for list in [&mut r.servers, &mut r.searches, &mut r.options] {
        list.retain(|item| stays_on_its_line(item));
    }
    // Of the options with one name the last counts.
    let mut names = HashSet::new();
    r.options.reverse();
    r.options
        .retain(|option| names.insert(option.split(':').next().map(str::to_owned)));
    r.options.reverse();
    let mut warnings = within_limits(&mut r);
    if let Some(option) = options(pod).find(|option| !stays_on_its_line(option)) {
        warnings.push(format!(
            "A DNS option has a control character and is left out of resolv.conf: {option:?}"
        ));
    }
    let Resolver {
        servers,
        searches,
        options,
    } = r;
    (
        pb::DnsConfig {
            servers,
            searches,
            options,
        },
        warnings,
    )
}

/// Drops duplicates, and what resolvers would not read. Returns warnings about the latter.
fn within_limits(r: &mut Resolver) -> Vec<String> {
    for list in [&mut r.servers, &mut r.searches] {
        let mut seen = HashSet::new();
        list.retain(|item| seen.insert(item.clone()));
    }
    let (mut warnings, searches) = (Vec::new(), r.searches.len());
    if r.servers.len() > SERVERS_MAX {
        r.servers.truncate(SERVERS_MAX);
        warnings.push(format!(
            "Nameserver limits were exceeded, some nameservers have been omitted, the applied nameserver line is: {}",
            r.servers.join(" ")
        ));
    }
    r.searches.truncate(SEARCHES_MAX);
    r.searches.retain(|domain| domain.len() <= DNS_SUBDOMAIN_LENGTH_MAX);
    while r.searches.join(" ").len() > SEARCH_LINE_BYTES_MAX {
        r.searches.pop();
    }
    if r.searches.len() < searches {
        warnings.push(format!(
            "Search Line limits were exceeded, some search paths have been omitted, the applied search line is: {}",
            r.searches.join(" ")
        ));
    }
    warnings
}

/// The short host name, and the domain of a headless Service's pods (empty without one).
pub fn hostname_and_domain(pod: &Pod, cluster_domain: &str) -> (String, String) {
    let spec = pod.spec();
    let filled = |s: &Option<String>| s.clone().filter(|s| !s.is_empty());
    let replaced = filled(&spec.hostname_override);
    let mut host = replaced
        .clone()
        .or_else(|| filled(&spec.hostname))
        .unwrap_or_else(|| pod.name().to_owned());
    if host.len() > HOSTNAME_BYTES_MAX {
        let cut = (0..=HOSTNAME_BYTES_MAX)
            .rev()
            .find(|i| host.is_char_boundary(*i))
            .unwrap_or(0);
        host.truncate(cut);
        host.truncate(host.trim_end_matches(['-', '.']).len());
    }
    let domain = filled(&spec.subdomain)
        .filter(|_| replaced.is_none())
        .map(|sub| format!("{sub}.{}.svc.{cluster_domain}", pod.namespace()))
        .unwrap_or_default();
    (host, domain)
}

/// What `hostname` prints in the pod's UTS namespace; empty with the host's network.
pub fn sandbox_hostname(pod: &Pod, cluster_domain: &str) -> Result<String, String> {
    if pod.host_network() {
        return Ok(String::new());
    }
    let (host, domain) = hostname_and_domain(pod, cluster_domain);
    if pod.spec().set_hostname_as_fqdn != Some(true) || domain.is_empty() {
        return Ok(host);
    }
    let fqdn = format!("{host}.{domain}");
    if fqdn.len() > FQDN_BYTES_MAX {
        return Err(format!(
            "failed to construct FQDN from pod hostname and cluster domain, FQDN {fqdn} is too long \
             ({FQDN_BYTES_MAX} characters is the max, {} characters requested)",
            fqdn.len()
        ));
    }
    Ok(fqdn)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(spec: &str) -> Pod {
        serde_json::from_str(&format!(
            r#"{{"apiVersion":"v1","kind":"Pod","metadata":{{"name":"web-0","namespace":"shop"}},"spec":{spec}}}"#
        ))
        .unwrap()
    }

    /// The lines of a pod's file, joined by `|`, and the number of warnings. Without `node` the node has no file.
    fn file(spec: &str, node: Option<&str>) -> (String, usize) {
        let mut options = Options::new("n", [192, 0, 2, 1].into(), "");
        (options.cluster_dns, options.cluster_domain) = (vec![[10, 0, 0, 10].into()], "c".into());
        options.resolv_conf = node.map_or("", |_| "file").into();
        let (config, warnings) = config(&pod(spec), &Resolver::parse(node.unwrap_or_default()), &options);
        (resolv_conf(&config).trim_end().replace('\n', "|"), warnings.len())
    }

    #[test]
    fn policies_and_files_of_the_node() {
        let cluster = "search shop.svc.c svc.c c|nameserver 10.0.0.10|options ndots:5";
        let (own, custom) = (
            r#"{"dnsPolicy":"Default"}"#,
            r#"{"hostNetwork":true,"dnsConfig":{"searches":["x.","."],"options":[{"name":"ndots","value":"2"}]}}"#,
        );
        for (spec, node, expected) in [
            ("{}", Some("nameserver 192.0.2.2\nsearch .\noptions rotate"), cluster),
            ("{}", Some("search c. svc.c"), cluster),
            ("{}", Some("search lan"), &cluster.replace(" c|", " c lan|")),
            ("{}", None, cluster),
            (own, None, "search .|nameserver 127.0.0.1"),
            (own, Some("search a\n search\tb. . c\r\n#search d"), "search b c"),
            (own, Some("options ndots:1 a\noptions ndots:3"), "options a ndots:3"),
            (custom, Some("options ndots:1 a"), "search x. .|options a ndots:2"),
            (r#"{"dnsPolicy":"None"}"#, Some("search a"), ""),
        ] {
            assert_eq!(file(spec, node), (expected.to_owned(), 0), "{spec} {node:?}");
        }
        for (count, length, kept) in [(33, 3, 32), (10, 250, 8), (1, 254, 0)] {
            let domains: String = (0..count).map(|n| format!(" {n:0length$}")).collect();
            let (text, warnings) = file(own, Some(&format!("search{domains}")));
            assert_eq!((text.matches(' ').count(), warnings), (kept, 1));
        }
        assert_eq!(
            file(own, Some("nameserver a\nnameserver b\nnameserver c\nnameserver d")).1,
            1
        );
    }

    #[test]
    fn names() {
        assert_eq!(
            hostname_and_domain(&pod(r#"{"containers":[],"subdomain":"web"}"#), "cluster.local"),
            ("web-0".to_owned(), "web.shop.svc.cluster.local".to_owned())
        );
        assert_eq!(
            sandbox_hostname(&pod(r#"{"containers":[],"hostNetwork":true}"#), "x").unwrap(),
            ""
        );
        let fqdn = pod(r#"{"subdomain":"web","setHostnameAsFQDN":true}"#);
        assert_eq!(sandbox_hostname(&fqdn, "x").unwrap(), "web-0.web.shop.svc.x");
        assert!(sandbox_hostname(&fqdn, &"x".repeat(46)).is_err());
    }
}
