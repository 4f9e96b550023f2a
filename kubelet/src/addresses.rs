//! The addresses of the node and of its pods. Each has at most one of an IP family, and the node's primary family
//! comes first.
use crate::Options;
use std::net::IpAddr;

impl Options {
    /// The node's addresses, as the API shows them.
    pub fn node_ips(&self) -> Vec<String> {
        std::iter::once(self.node_ip)
            .chain(self.secondary_node_ip)
            .map(|ip| ip.to_string())
            .collect()
    }

    pub(crate) fn pod_cidrs(&self) -> Vec<String> {
        self.pod_cidr
            .split_terminator(',')
            .map(|range| range.trim().to_owned())
            .collect()
    }

    /// A pod's addresses, from those of its sandbox. A runtime has its own order, and may list several of a family.
    pub(crate) fn pod_ips(&self, sandbox: &[String]) -> Vec<String> {
        let first_of = |is_ipv4| {
            sandbox
                .iter()
                .find(|ip| ip.parse::<IpAddr>().is_ok_and(|ip| ip.is_ipv4() == is_ipv4))
        };
        [self.node_ip.is_ipv4(), self.node_ip.is_ipv6()]
            .into_iter()
            .filter_map(first_of)
            .cloned()
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_have_the_primary_family_first() {
        let sandbox = ["10.0.0.2", "fd00::2", "10.0.0.3"].map(String::from);
        let on = |node: &str| Options::new("n", node.parse().unwrap(), "").pod_ips(&sandbox);
        assert_eq!(on("192.0.2.1"), ["10.0.0.2", "fd00::2"]);
        assert_eq!(on("2001:db8::1"), ["fd00::2", "10.0.0.2"]);
    }
}
