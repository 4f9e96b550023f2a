//! Multiplies a cluster in its stopped datastore. Creating a million pods through the API takes an hour.
//!
//! A copy has its own namespaces, nodes, names, uids and addresses. Events and the NetworkPolicy are not copied.
//! Its Deployments run on the nodes of different copies, so that a node has pods of many namespaces.

use crate::{Result, load, objects};
use futures::{StreamExt, TryStreamExt, stream};
use ipnet::Ipv4Net;
use keelson_kvstore::{Kv, Options, Server};
use keelson_machinery::{codec, schema};
use keelson_proto::etcdserverpb as pb;
use regex::Regex;
use serde_json::Value;
use std::collections::{HashMap, HashSet};
use std::fmt::Write;
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

/// The copied nodes' pods get their addresses from this reserved range.
pub const POD_RANGE: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(240, 0, 0, 0), 8);
pub const NODE_PREFIX: u8 = 25;
/// The default range, without the addresses that the cluster keeps for itself.
const SERVICE_ADDRESSES: [Ipv4Addr; 2] = [Ipv4Addr::new(10, 96, 1, 1), Ipv4Addr::new(10, 96, 255, 254)];
const PUTS_PER_TRANSACTION: usize = 100;
const TRANSACTIONS_AT_ONCE: usize = 4;
const VARIABLES: &str =
    r"load-\d+|hollow-\d{6}|-deployment-|agent-|guarded|[0-9a-f]{8}-[0-9a-f-]{27}|\d+\.\d+\.\d+\.\d+(/2[45])?";

/// A part of an object's key or JSON.
#[derive(Clone)]
enum Piece {
    Same(String),
    Namespace(usize),
    Node(usize),
    /// The copy's number follows it.
    NamePrefix(String),
    /// Without its first four digits.
    Uid(String),
    NodeAddress(usize),
    PodRange(usize),
    PodAddress {
        node: usize,
        host: u8,
    },
    /// Which of the Services it is.
    ServiceAddress(usize),
}

struct Template {
    api_version: String,
    kind: String,
    type_id: schema::TypeId,
    key: Vec<Piece>,
    json: Vec<Piece>,
    /// By how many copies the nodes that it names lie after its own copy.
    node_shift: usize,
}

/// The cluster that is copied.
#[derive(Default)]
struct Original {
    copies: usize,
    nodes: usize,
    namespaces: usize,
    services: usize,
    free_addresses: Vec<Ipv4Addr>,
    /// The uids, ranges and addresses of the copied objects.
    known: HashMap<String, Piece>,
    templates: Vec<Template>,
}

/// Makes `copies` clusters of the one with `nodes` hollow nodes in the datastore's directory.
pub async fn multiply(store: &Path, nodes: usize, copies: usize) -> Result<()> {
    let mut options = Options::new("copies", store);
    options.limits.quota_bytes = 1 << 40;
    let server = Server::start(options).await?;
    let original = Arc::new(Original::read(&server.kv(), nodes, copies).await?);
    if original.services * copies > original.free_addresses.len() {
        return Err("the Services would not fit their range: use fewer --pods".into());
    }
    let starts = |copy| {
        (0..original.templates.len())
            .step_by(PUTS_PER_TRANSACTION)
            .map(move |start| (copy, start))
    };
    stream::iter((1..copies).flat_map(starts))
        .map(Ok)
        .try_for_each_concurrent(TRANSACTIONS_AT_ONCE, async |(copy, start)| -> Result<()> {
            let original = original.clone();
            let puts = tokio::task::spawn_blocking(move || {
                let templates = original.templates[start..].iter().take(PUTS_PER_TRANSACTION);
                templates
                    .map(|template| original.put(template, copy))
                    .collect::<Result<_>>()
            });
            server
                .kv()
                .txn(pb::TxnRequest {
                    success: puts.await??,
                    ..Default::default()
                })
                .await?;
            Ok(())
        })
        .await?;
    // In a real cluster, the creation of all objects is not part of the recent history.
    let any_key = pb::RangeRequest {
        key: "/".into(),
        ..Default::default()
    };
    let header = server.kv().range(any_key).await?.header.ok_or("no header")?;
    let compaction = pb::CompactionRequest {
        revision: header.revision,
        physical: true,
    };
    server.kv().compact(compaction).await?;
    server.shutdown().await;
    Ok(())
}

fn is_copied(key: &str, json: &str) -> bool {
    match key.split('/').nth(2) {
        Some("networkpolicies" | "controllerrevisions") => false,
        Some("ipaddresses") => json.contains("load-"),
        _ => ["/load-", "/hollow-", "/agent-"].iter().any(|mark| key.contains(mark)),
    }
}

/// Returns the same number for all objects of one Deployment, and 0 for others.
fn node_shift(key: &str) -> usize {
    let suffix = key.split_once("-deployment-").map_or("", |(_, suffix)| suffix);
    let number: usize = suffix
        .split('-')
        .next()
        .and_then(|digits| digits.parse().ok())
        .unwrap_or(0);
    // The lowest bits decide on the Service and the namespace.
    number / 4
}

impl Original {
    async fn read(kv: &Kv, nodes: usize, copies: usize) -> Result<Original> {
        let all = pb::RangeRequest {
            key: "/registry/".into(),
            range_end: "/registry0".into(),
            ..Default::default()
        };
        let all = kv.range(all).await?.kvs;
        let mut original = Original {
            copies,
            nodes,
            namespaces: load::namespaces(nodes).len(),
            ..Original::default()
        };
        let (mut found, mut taken) = (Vec::new(), HashSet::<Ipv4Addr>::new());
        for stored in all
            .iter()
            .filter(|stored| !stored.key.starts_with(b"/registry/events/"))
        {
            let Ok(envelope) = codec::unwrap_envelope(&stored.value) else {
                continue;
            };
            let (key, suffix) = (str::from_utf8(&stored.key)?, format!(".v1.{}", envelope.kind));
            let Some(at) = schema::types().iter().position(|known| known.name.ends_with(&suffix)) else {
                continue;
            };
            let type_id = schema::TypeId(at.try_into()?);
            let mut object = codec::proto_to_value(type_id, envelope.raw)?;
            if envelope.kind == "Node" {
                // That of any cluster with over 2,000 nodes. Otherwise a controller would write each copy.
                object["metadata"]["annotations"]["node.alpha.kubernetes.io/ttl"] = "300".into();
            }
            taken.extend(
                key.strip_prefix("/registry/ipaddresses/")
                    .and_then(|name| name.parse::<Ipv4Addr>().ok()),
            );
            if let Some(json) = Some(object.to_string()).filter(|json| is_copied(key, json)) {
                original
                    .learn(envelope.kind, &object)
                    .ok_or_else(|| format!("{key} is incomplete"))?;
                found.push((key, envelope, type_id, json));
            }
        }
        let ([first, last], variables) = (SERVICE_ADDRESSES, Regex::new(VARIABLES)?);
        original.free_addresses = (first..=last).filter(|address| !taken.contains(address)).collect();
        for (key, envelope, type_id, json) in found {
            original.templates.push(Template {
                api_version: envelope.api_version.to_owned(),
                kind: envelope.kind.to_owned(),
                type_id,
                key: original.split(&variables, key),
                json: original.split(&variables, &json),
                node_shift: node_shift(key),
            });
        }
        Ok(original)
    }

    fn learn(&mut self, kind: &str, object: &Value) -> Option<()> {
        let text = |pointer| object.pointer(pointer)?.as_str();
        let node = |pointer| text(pointer)?.strip_prefix("hollow-")?.parse().ok();
        let mut note = |pointer, piece| text(pointer).map(|text| self.known.insert(text.to_owned(), piece));
        note("/metadata/uid", Piece::Uid(text("/metadata/uid")?.get(4..)?.to_owned()))?;
        match kind {
            "Node" => {
                note("/spec/podCIDR", Piece::PodRange(node("/metadata/name")?))?;
                note(
                    "/status/addresses/0/address",
                    Piece::NodeAddress(node("/metadata/name")?),
                )?;
            }
            "Pod" => {
                let (node, host) = (
                    node("/spec/nodeName")?,
                    text("/status/podIP")?.rsplit('.').next()?.parse().ok()?,
                );
                note("/status/podIP", Piece::PodAddress { node, host })?;
            }
            "Service" => {
                note("/spec/clusterIP", Piece::ServiceAddress(self.services))?;
                self.services += 1;
            }
            _ => {}
        }
        Some(())
    }

    fn split(&self, variables: &Regex, text: &str) -> Vec<Piece> {
        let (mut pieces, mut end) = (Vec::new(), 0);
        for found in variables.find_iter(text) {
            let number = |prefix| found.as_str().strip_prefix(prefix)?.parse().ok();
            let piece = match found.as_str() {
                objects::GUARDED => Some(Piece::Same("open".into())),
                prefix if prefix.ends_with('-') => Some(Piece::NamePrefix(prefix.into())),
                other => self.known.get(other).cloned(),
            };
            if let Some(piece) = piece
                .or(number("load-").map(Piece::Namespace))
                .or(number("hollow-").map(Piece::Node))
            {
                pieces.extend([Piece::Same(text[end..found.start()].into()), piece]);
                end = found.end();
            }
        }
        pieces.push(Piece::Same(text[end..].into()));
        pieces
    }

    fn join(&self, pieces: &[Piece], copy: usize, node_shift: usize) -> Result<String> {
        // The original is copy 0, and its nodes keep their pods.
        let copy_of_nodes = 1 + (copy - 1 + node_shift) % (self.copies - 1);
        let moved = |node: &usize| node + copy_of_nodes * self.nodes;
        let mut text = String::new();
        let pod_address = |node, host: u8| {
            Ipv4Addr::from(
                POD_RANGE.network().to_bits() + ((moved(node) as u32) << (32 - NODE_PREFIX)) + u32::from(host),
            )
        };
        for piece in pieces {
            match piece {
                Piece::Same(same) => text.write_str(same),
                Piece::Namespace(number) => write!(text, "load-{}", number + copy * self.namespaces),
                Piece::Node(node) => text.write_str(&objects::node_name(moved(node))),
                Piece::NamePrefix(prefix) => write!(text, "{prefix}{copy}-"),
                // Its own digits may be the copy's number, but the fourth group of a real uid never begins with 0.
                Piece::Uid(rest) => write!(text, "{copy:04x}{}0{}", &rest[..15], &rest[16..]),
                Piece::NodeAddress(node) => write!(text, "{}", objects::node_address(moved(node))),
                Piece::PodRange(node) => write!(text, "{}/{NODE_PREFIX}", pod_address(node, 0)),
                Piece::PodAddress { node, host } => write!(text, "{}", pod_address(node, *host)),
                Piece::ServiceAddress(service) => {
                    write!(text, "{}", self.free_addresses[service + copy * self.services])
                }
            }?;
        }
        Ok(text)
    }

    fn put(&self, template: &Template, copy: usize) -> Result<pb::RequestOp> {
        let (mut raw, mut value) = (Vec::new(), Vec::new());
        codec::value_to_proto(
            template.type_id,
            &serde_json::from_str(&self.join(&template.json, copy, template.node_shift)?)?,
            &mut raw,
        )?;
        codec::wrap_envelope(&template.api_version, &template.kind, &raw, &mut value);
        let put = pb::PutRequest {
            key: self.join(&template.key, copy, template.node_shift)?.into(),
            value: value.into(),
            ..Default::default()
        };
        Ok(pb::RequestOp {
            request: Some(pb::request_op::Request::RequestPut(put)),
        })
    }
}
