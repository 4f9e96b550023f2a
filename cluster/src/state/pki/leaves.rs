//! The certificates that a master signs for itself.

use super::authority::{Authority, FIRST_DAY};
use super::{ADMINISTRATORS, FRONT_PROXY_CLIENT, Pair, Pki, SUPER_ADMIN};
use crate::state::State;
use jiff::{SignedDuration, Timestamp};
use keelson_pki::{Attribute, Certificate, Name, PrivateKey, Template};
use keelson_stdx::atomic::write_private;
use keelson_stdx::failure::{Context, Failure, Result};
use std::collections::BTreeSet;
use std::net::IpAddr;

const VALIDITY: SignedDuration = SignedDuration::from_hours(365 * 24);

/// Their files, without the endings.
pub const FILES: [&str; 8] = [
    "apiserver",
    "apiserver-kubelet-client",
    "admin",
    SUPER_ADMIN,
    "kubelet",
    "etcd-server",
    "etcd-client",
    FRONT_PROXY_CLIENT,
];

pub struct Leaf {
    file: &'static str,
    common_name: String,
    organization: Option<&'static str>,
    /// Host names and addresses.
    names: BTreeSet<String>,
    /// Certificates that follow it in its file.
    chain: String,
}

/// Those that the authority with this file signs.
pub fn under(authority: &str, state: &State, bridges: &str) -> Vec<Leaf> {
    let loopback = ["localhost", "127.0.0.1", "::1"].map(String::from);
    let addresses = state.node_ips.iter().map(ToString::to_string);
    let of_node = Vec::from_iter(addresses.chain(loopback.clone()).chain([state.node_name.clone()]));
    let services = [
        "",
        ".default",
        ".default.svc",
        &format!(".default.svc.{}", state.cluster.domain()),
    ]
    .map(|end| format!("kubernetes{end}"));
    let further = state.node.node_external_ip.iter().copied().chain(state.bound_ip());
    let of_api = [
        &of_node,
        &services[..],
        &state.cluster.api_names(),
        &Vec::from_iter(
            further
                .chain([state.api_service_ip(), state.advertised().ip()])
                .map(|ip| ip.to_string()),
        ),
    ]
    .concat();
    let spelled = |name: &String| name.parse::<IpAddr>().map_or(name.clone(), |ip| ip.to_string());
    let leaf = |file, common_name: &str, organization, names: &[String]| Leaf {
        file,
        common_name: common_name.into(),
        organization,
        names: names.iter().map(spelled).collect(),
        chain: String::new(),
    };
    let [
        api,
        kubelet_client,
        admin,
        super_admin,
        kubelet,
        etcd,
        etcd_client,
        front_proxy,
    ] = FILES;
    match authority {
        "ca" => vec![
            Leaf {
                chain: bridges.into(),
                ..leaf(api, "kube-apiserver", None, &of_api)
            },
            leaf(
                kubelet_client,
                "kube-apiserver-kubelet-client",
                Some("kubeadm:cluster-admins"),
                &[],
            ),
            leaf(admin, "kubernetes-admin", Some(ADMINISTRATORS), &[]),
            leaf(super_admin, "kubernetes-super-admin", Some("system:masters"), &[]),
            leaf(
                kubelet,
                &format!("system:node:{}", state.node_name),
                Some("system:nodes"),
                &of_node,
            ),
        ],
        "etcd-ca" => vec![
            leaf(etcd, "etcd", None, &loopback),
            leaf(etcd_client, "etcd-client", None, &[]),
        ],
        _ => vec![leaf(front_proxy, FRONT_PROXY_CLIENT, None, &[])],
    }
}

impl Leaf {
    /// Signs it again if that is needed, and returns whether it did. One that still serves stays if signing fails.
    pub fn renew(&self, pki: &Pki, authority: &Authority) -> Result<bool> {
        let (files, now) = (pki.pair(self.file), Timestamp::now());
        let current = files
            .read()
            .ok()
            .map(|pair| pair.certificate)
            .filter(|leaf| self.fits(leaf, authority));
        // Earlier releases did not name the CA's key, which strict verifiers demand.
        let is_complete = |leaf: &Certificate| leaf.has_authority_key_id || authority.certificate.key_id.is_none();
        let is_fresh =
            |leaf: &Certificate| leaf.not_before <= FIRST_DAY && leaf.not_after.duration_since(now) > VALIDITY / 2;
        if current.as_ref().is_some_and(|leaf| is_complete(leaf) && is_fresh(leaf)) {
            return Ok(false);
        }
        let validity = current.map(|leaf| [leaf.not_before, leaf.not_after]);
        // A clock that is behind must not shorten it.
        let end = now
            .saturating_add(VALIDITY)
            .unwrap_or(now)
            .max(validity.map_or(now, |[_, to]| to));
        let serves = validity.is_some_and(|[from, to]| (from..to).contains(&now));
        match self.sign(&files, authority, end) {
            // A full disk may have taken the key and not the certificate.
            Err(error) if serves && files.read().is_ok() => {
                tracing::debug!(%error, "renew a certificate");
                Ok(false)
            }
            signed => signed.map(|()| true),
        }
    }

    /// Whether it is this leaf under that authority, at whatever time it is valid.
    fn fits(&self, leaf: &Certificate, authority: &Authority) -> bool {
        leaf.subject == self.subject() && leaf.hosts() == self.names && leaf.is_signed_by(&authority.certificate)
    }

    fn subject(&self) -> Name {
        Name::default()
            .with(Attribute::Organization, self.organization)
            .with(Attribute::CommonName, [&*self.common_name])
    }

    fn sign(&self, files: &Pair, authority: &Authority, end: Timestamp) -> Result<()> {
        let doing = || format!("make the certificate {}", files.cert.display());
        let issuer = authority
            .issuer
            .as_ref()
            .map_err(|error| Failure::new(format!("{}: {error}", doing())))?;
        let (key, names) = (PrivateKey::generate()?, self.names.iter().map(String::as_str));
        let certificate = Template::leaf(self.subject(), names, [FIRST_DAY, end])
            .sign(key.public(), issuer)
            .context(doing)?;
        write_private(&files.key, key.to_pem().as_bytes())?;
        write_private(&files.cert, (certificate.to_pem() + &self.chain).as_bytes())
    }
}
