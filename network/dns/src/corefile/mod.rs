//! Compiles a Corefile, the configuration format of CoreDNS. What is not supported is an error, never skipped.

pub mod files;
pub mod syntax;
#[cfg(test)]
mod tests;
mod zones;

pub use files::Files;
pub use syntax::{Directive, Problem};
pub use zones::{Zones, fqdn};

use crate::plugins::{Cache, Forward, Hosts, Kubernetes, Log, Page, Rewrite, Template};
use hickory_proto::rr::Name;
use std::collections::{BTreeMap, BTreeSet, HashSet};

const PLUGINS: &str = "cache, errors, forward, health, hosts, import, kubernetes, loadbalance, log, loop, prometheus, \
                       ready, reload, rewrite, template";
const REPEATABLE: [&str; 5] = ["errors", "forward", "log", "rewrite", "template"];
const PLUGINS_MAX: usize = 2000;

/// The Corefile that a new cluster has, and that applies while the ConfigMap is missing.
pub fn default_corefile(cluster_domain: &str) -> String {
    include_str!("default.Corefile").replace("CLUSTER_DOMAIN", cluster_domain)
}

/// A compiled Corefile.
#[derive(Default)]
pub struct Config {
    pub servers: Vec<Server>,
    /// What is served over HTTP, by port.
    pub pages: BTreeMap<u16, BTreeSet<Page>>,
}

/// A server block. Its plugins run in the order of these fields, whatever their order in the file.
#[derive(Default)]
pub struct Server {
    pub zones: Zones,
    pub prometheus: bool,
    pub errors: bool,
    pub logs: Vec<Log>,
    pub loadbalance: bool,
    pub rewrites: Vec<Rewrite>,
    pub templates: Vec<Template>,
    pub hosts: Option<Hosts>,
    pub kubernetes: Option<Kubernetes>,
    pub cache: Option<Cache>,
    pub detect_loops: bool,
    pub forwards: Vec<Forward>,
}

impl Config {
    /// Compiles the file `Corefile`.
    pub fn compile(files: &Files) -> Result<Config, Problem> {
        let mut config = Config::default();
        let mut zones = HashSet::new();
        let blocks = files::expand(files)?;
        if let Some(extra) = blocks.iter().flat_map(Directive::children).nth(PLUGINS_MAX) {
            return Err(extra.problem(format!("there are more than {PLUGINS_MAX} plugins; remove some")));
        }
        for block in &blocks {
            let mut server = Server {
                zones: server_zones(block)?,
                ..Server::default()
            };
            if let Some(zone) = server.zones.0.iter().find(|zone| !zones.insert(zone.to_ascii())) {
                return Err(block.problem(format!("the zone {zone} is defined twice; merge its blocks")));
            }
            let mut seen = HashSet::new();
            for plugin in block.children() {
                let name = plugin.name();
                if !seen.insert(name) && !REPEATABLE.contains(&name) {
                    return Err(
                        plugin.problem(format!("{name} can be used only once in a server block; merge the two"))
                    );
                }
                config.add_plugin(&mut server, plugin, files)?;
            }
            config.servers.push(server);
        }
        if config.servers.is_empty() {
            let message = "there is no server block; write one, such as .:53 { … }, under the key Corefile".to_owned();
            return Err(Problem {
                file: "Corefile".into(),
                line: 1,
                message,
            });
        }
        Ok(config)
    }

    /// The server block with the most specific zone for `name`, and that zone.
    pub fn server_for(&self, name: &Name) -> Option<(&Server, &Name)> {
        let matching = self
            .servers
            .iter()
            .filter_map(|server| Some((server, server.zones.find(name)?)));
        matching.max_by_key(|(_, zone)| zone.num_labels())
    }

    fn add_plugin(&mut self, server: &mut Server, plugin: &Directive, files: &Files) -> Result<(), Problem> {
        if let Some(nested) = plugin.children().iter().find(|option| option.block.is_some()) {
            return Err(nested.problem(format!("this block is inside of {}; add a }} before it", plugin.name())));
        }
        let plain = plugin.children().is_empty();
        match plugin.words()[..] {
            ["cache", ..] => server.cache = Some(Cache::parse(plugin)?),
            ["forward", ..] => server.forwards.push(Forward::parse(plugin)?),
            ["hosts", ..] => server.hosts = Some(Hosts::parse(plugin, files)?),
            ["kubernetes", ..] => server.kubernetes = Some(Kubernetes::parse(plugin, &server.zones)?),
            ["log", ..] => server.logs.push(Log::parse(plugin)?),
            ["rewrite", ..] => server.rewrites.push(Rewrite::parse(plugin)?),
            ["template", ..] => server.templates.push(Template::parse(plugin)?),
            ["health" | "ready" | "prometheus", ..] => {
                let (port, page) = Page::parse(plugin)?;
                server.prometheus |= page == Page::Metrics;
                self.pages.entry(port).or_default().insert(page);
            }
            ["errors"] | ["errors", "stdout"] if plain => server.errors = true,
            ["loadbalance"] | ["loadbalance", "round_robin"] if plain => server.loadbalance = true,
            ["loop"] if plain => server.detect_loops = true,
            // A change applies at once, which is within any interval.
            ["reload"] | ["reload", _] | ["reload", _, _] if plain => {}
            [name @ ("errors" | "loadbalance" | "loop" | "reload"), ..] => {
                return Err(plugin.problem(format!("options of {name} are not supported; remove them")));
            }
            _ => return Err(plugin.unsupported(PLUGINS)),
        }
        Ok(())
    }
}

fn server_zones(block: &Directive) -> Result<Zones, Problem> {
    if block.block.is_none() {
        return Err(block.problem("this line is outside of every server block; move it into one, such as .:53 { … }"));
    }
    let mut zones = Vec::new();
    for key in block
        .words
        .iter()
        .flat_map(|word| word.split(','))
        .filter(|key| !key.is_empty())
    {
        let zone = key.trim_start_matches("dns://").trim_end_matches(":53");
        if zone.contains(':') && zone.parse::<ipnet::IpNet>().is_err() {
            return Err(block.problem(format!(
                "only plain DNS on port 53 is served; replace {key:?} with ZONE:53"
            )));
        }
        zones.push(zone);
    }
    Zones::parse(block, &zones)
}
