//! `forward`: passes questions on to other name servers. `loop`: finds out whether they pass them back.

use super::{Request, failure};
use crate::corefile::{Directive, Problem, Zones};
use crate::upstream::{self, PORT, ResolvConf};
use hickory_proto::op::{Message, ResponseCode};
use hickory_proto::rr::{Name, RecordType};
use keelson_stdx::fair::{Pool, Tenant};
use parking_lot::Mutex;
use rand::seq::SliceRandom;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

const DEFAULT_IN_FLIGHT_MAX: usize = 512;
const TARGETS_MAX: usize = 15;
const ROUNDS: usize = 2;
const ATTEMPTS_MAX: usize = 6;
/// For how long a server that failed is tried last.
const PENALTY: Duration = Duration::from_secs(30);
const OPTIONS: &str = "except ZONES, force_tcp, prefer_udp, policy random|round_robin|sequential, max_concurrent N";

enum Target {
    Address(SocketAddr),
    ResolvConf,
}

impl Target {
    fn parse(at: &Directive, word: &str) -> Result<Target, Problem> {
        let word = word.trim_start_matches("dns://");
        Ok(match word.parse() {
            Ok(ip) => Target::Address(SocketAddr::new(ip, PORT)),
            _ if word == "/etc/resolv.conf" => Target::ResolvConf,
            _ => Target::Address(at.parse(word, "IP, IP:PORT or /etc/resolv.conf")?),
        })
    }
}

enum Policy {
    Random,
    RoundRobin(AtomicUsize),
    Sequential,
}

/// The servers for one zone.
pub struct Forward {
    source: Directive,
    zones: Zones,
    except: Zones,
    targets: Vec<Target>,
    policy: Policy,
    force_tcp: bool,
    prefer_udp: bool,
    in_flight: Pool,
    failed: Mutex<HashMap<SocketAddr, Instant>>,
    /// A random name that only the check for loops asks for.
    probe: OnceLock<Name>,
    loops: AtomicBool,
}

impl Forward {
    /// Parses `forward ZONE SERVER…` and its block.
    pub fn parse(plugin: &Directive) -> Result<Forward, Problem> {
        let args = plugin.args();
        let Some((zone, targets)) = args
            .split_first()
            .filter(|(_, to)| (1..=TARGETS_MAX).contains(&to.len()))
        else {
            return Err(plugin.unsupported(&format!("forward ZONE SERVER…, with 1 to {TARGETS_MAX} servers")));
        };
        let mut this = Forward {
            source: plugin.clone(),
            zones: Zones::parse(plugin, &[zone])?,
            except: Zones::default(),
            targets: targets
                .iter()
                .map(|word| Target::parse(plugin, word))
                .collect::<Result<_, _>>()?,
            policy: Policy::Random,
            force_tcp: false,
            prefer_udp: false,
            in_flight: Pool::new(DEFAULT_IN_FLIGHT_MAX),
            failed: Mutex::default(),
            probe: OnceLock::new(),
            loops: AtomicBool::new(false),
        };
        for option in plugin.children() {
            match &option.words()[..] {
                ["except", zones @ ..] => this.except.0.extend(Zones::parse(option, zones)?.0),
                ["force_tcp"] => this.force_tcp = true,
                ["prefer_udp"] => this.prefer_udp = true,
                ["policy", "random"] => this.policy = Policy::Random,
                ["policy", "round_robin"] => this.policy = Policy::RoundRobin(AtomicUsize::new(0)),
                ["policy", "sequential"] => this.policy = Policy::Sequential,
                ["max_concurrent", count] => {
                    this.in_flight = Pool::new(match option.parse(count, "a number")? {
                        0 => usize::MAX,
                        count => count,
                    });
                }
                _ => return Err(option.unsupported(OPTIONS)),
            }
        }
        Ok(this)
    }

    /// Whether `name` is forwarded to these servers.
    pub fn serves(&self, name: &Name) -> bool {
        self.zones.contains(name) && !self.except.contains(name)
    }

    /// The first reply of any server, or why there is none. `tcp` is how the client asked.
    pub async fn answer(
        &self,
        node: &ResolvConf,
        request: &Request,
        client: IpAddr,
        tcp: bool,
    ) -> Result<Message, String> {
        if self.probe.get() == Some(&request.name) {
            self.loops.store(true, Relaxed);
        }
        if self.loops.load(Relaxed) {
            return Err("forwarding loop".to_owned());
        }
        match self.in_flight.try_take(Tenant::named(client), 1) {
            Some(_permit) => self.ask(node, request, tcp).await,
            None => Ok(failure(ResponseCode::Refused)),
        }
    }

    /// Sends a random question. If that comes back to us, nothing more is forwarded to these servers.
    pub async fn check_loop(&self, node: &ResolvConf, server: &Zones) -> Result<(), Problem> {
        let zone = self
            .zones
            .0
            .iter()
            .chain(&server.0)
            .find(|zone| self.serves(zone) && server.contains(zone));
        let label = rand::random::<u64>().to_string();
        let Some(name) = zone.and_then(|zone| zone.prepend_label(label).ok()) else {
            return Ok(());
        };
        let probe = Request::new(self.probe.get_or_init(|| name).clone(), RecordType::HINFO);
        if let Err(error) = self.ask(node, &probe, false).await {
            tracing::debug!(error, "check for a forwarding loop");
        }
        if self.loops.load(Relaxed) {
            return Err(self
                .source
                .problem("these servers send queries back to the cluster's DNS; forward to others"));
        }
        Ok(())
    }

    async fn ask(&self, node: &ResolvConf, request: &Request, tcp: bool) -> Result<Message, String> {
        let tcp = self.force_tcp || (tcp && !self.prefer_udp);
        let mut last_error = "resolv.conf names no server".to_owned();
        for server in self.servers(node).repeat(ROUNDS).into_iter().take(ATTEMPTS_MAX) {
            match upstream::exchange(server, request, tcp).await {
                // Where there is no way by TCP, a part is better than nothing.
                Ok(part) if part.metadata.truncation && !tcp => {
                    return Ok(upstream::exchange(server, request, true).await.unwrap_or(part));
                }
                Ok(reply) => return Ok(reply),
                Err(error) => last_error = format!("{server}: {error}"),
            }
            self.failed.lock().insert(server, Instant::now());
        }
        Err(last_error)
    }

    /// The servers in the order in which to try them.
    fn servers(&self, node: &ResolvConf) -> Vec<SocketAddr> {
        let mut servers = Vec::new();
        for target in &self.targets {
            match target {
                Target::Address(address) => servers.push(*address),
                Target::ResolvConf => servers.extend(node.servers()),
            }
        }
        match &self.policy {
            Policy::Random => servers.shuffle(&mut rand::rng()),
            Policy::RoundRobin(turn) => {
                let first = turn.fetch_add(1, Relaxed) % servers.len().max(1);
                servers.rotate_left(first);
            }
            Policy::Sequential => {}
        }
        let mut failed = self.failed.lock();
        failed.retain(|_, at| at.elapsed() < PENALTY);
        servers.sort_by_key(|server| failed.contains_key(server));
        servers
    }
}
