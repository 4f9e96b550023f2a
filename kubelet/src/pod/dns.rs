//! Host names and resolvers of pods (upstream: pkg/kubelet/network/dns).
use super::PodExt;
use k8s_openapi::api::core::v1::Pod;
use keelson_proto::cri as pb;
use std::collections::HashSet;
use std::net::IpAddr;

const HOSTNAME_BYTES_MAX: usize = 63;
const SEARCHES_MAX: usize = 32;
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
                Some("search") => r.searches = words.map(str::to_owned).collect(),
                Some("options") => r.options = words.map(str::to_owned).collect(),
                _ => {}
            }
        }
        r
    }
}

/// What the pod's resolv.conf says, by its dnsPolicy and dnsConfig.
pub fn config(pod: &Pod, node: &Resolver, cluster_dns: &[IpAddr], cluster_domain: &str) -> pb::DnsConfig {
    let spec = pod.spec();
    let policy = spec.dns_policy.as_deref().unwrap_or("ClusterFirst");
    let cluster = match policy {
        "None" => return with_custom(pod, Resolver::default()),
        "ClusterFirstWithHostNet" => true,
        "ClusterFirst" => !pod.host_network(),
        _ => false,
    };
    let base = match cluster && !cluster_dns.is_empty() {
        false => node.clone(),
        true => {
            let mut searches = vec![
                format!("{}.svc.{cluster_domain}", pod.namespace()),
                format!("svc.{cluster_domain}"),
                cluster_domain.to_owned(),
            ];
            searches.retain(|_| !cluster_domain.is_empty());
            searches.extend(node.searches.iter().cloned());
            Resolver {
                servers: cluster_dns.iter().map(IpAddr::to_string).collect(),
                searches,
                options: vec!["ndots:5".to_owned()],
            }
        }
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

/// The first option that [`config`] leaves out.
pub fn unwritable_option(pod: &Pod) -> Option<String> {
    options(pod).find(|option| !stays_on_its_line(option))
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

fn with_custom(pod: &Pod, mut r: Resolver) -> pb::DnsConfig {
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
    let unique = |list: Vec<String>, max: usize| {
        let mut seen = Vec::<String>::new();
        for item in list {
            if !seen.contains(&item) && seen.len() < max {
                seen.push(item);
            }
        }
        seen
    };
    pb::DnsConfig {
        servers: unique(r.servers, SERVERS_MAX),
        searches: unique(r.searches, SEARCHES_MAX),
        options: r.options,
    }
}

/// The short host name, and the domain of a headless Service's pods (empty without one).
pub fn hostname_and_domain(pod: &Pod, cluster_domain: &str) -> (String, String) {
    let spec = pod.spec();
    let filled = |s: &Option<String>| s.clone().filter(|s| !s.is_empty());
    if let Some(name) = filled(&spec.hostname_override) {
        return (name, String::new());
    }
    let mut host = filled(&spec.hostname).unwrap_or_else(|| pod.name().to_owned());
    if host.len() > HOSTNAME_BYTES_MAX {
        let cut = (0..=HOSTNAME_BYTES_MAX)
            .rev()
            .find(|i| host.is_char_boundary(*i))
            .unwrap_or(0);
        host.truncate(cut);
        host.truncate(host.trim_end_matches(['-', '.']).len());
    }
    let domain = filled(&spec.subdomain)
        .map(|sub| format!("{sub}.{}.svc.{cluster_domain}", pod.namespace()))
        .unwrap_or_default();
    (host, domain)
}

/// What `hostname` prints in the pod's UTS namespace; empty with the host's network.
pub fn sandbox_hostname(pod: &Pod, cluster_domain: &str) -> String {
    if pod.host_network() && pod.spec().hostname_override.is_none() {
        return String::new();
    }
    let (host, domain) = hostname_and_domain(pod, cluster_domain);
    if pod.spec().set_hostname_as_fqdn == Some(true) && !domain.is_empty() {
        return format!("{host}.{domain}");
    }
    host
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

    #[test]
    fn cluster_first() {
        let node = Resolver::parse("# by hand\nnameserver 1.1.1.1\nsearch lan\noptions rotate\n");
        let c = config(
            &pod(r#"{"containers":[]}"#),
            &node,
            &[[10, 96, 0, 10].into()],
            "cluster.local",
        );
        assert_eq!(c.servers, ["10.96.0.10"]);
        assert_eq!(
            c.searches,
            ["shop.svc.cluster.local", "svc.cluster.local", "cluster.local", "lan"]
        );
        assert_eq!(c.options, ["ndots:5"]);
        let c = config(
            &pod(r#"{"containers":[],"dnsPolicy":"Default","dnsConfig":{"options":[{"name":"ndots","value":"2"}]}}"#),
            &node,
            &[[10, 96, 0, 10].into()],
            "cluster.local",
        );
        assert_eq!(
            (c.servers, c.options),
            (
                vec!["1.1.1.1".to_owned()],
                vec!["rotate".to_owned(), "ndots:2".to_owned()]
            )
        );
    }

    #[test]
    fn names() {
        assert_eq!(
            hostname_and_domain(&pod(r#"{"containers":[],"subdomain":"web"}"#), "cluster.local"),
            ("web-0".to_owned(), "web.shop.svc.cluster.local".to_owned())
        );
        assert_eq!(
            sandbox_hostname(&pod(r#"{"containers":[],"hostNetwork":true}"#), "x"),
            ""
        );
    }
}
