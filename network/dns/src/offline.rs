//! The Corefile's compiler and the resolver without sockets, for the fuzz targets.

use crate::answer::Resolver;
use crate::corefile::Config;
use crate::upstream::ResolvConf;
use keelson_client::Client;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Compiles the files of the ConfigMap, by name.
pub fn check_corefile(files: &BTreeMap<String, String>) -> Result<(), String> {
    Config::compile(files).map(drop).map_err(|problem| problem.to_string())
}

/// Answers queries that are handed to it.
pub struct OfflineResolver {
    resolver: Resolver,
    _informers: DropGuard,
}

impl OfflineResolver {
    /// Follows the API of `client`. The Corefile must not forward.
    pub async fn start(client: Client, corefile: &str) -> Result<Self, String> {
        let config = Config::compile(&[("Corefile".into(), corefile.into())].into());
        let config = config.map_err(|problem| problem.to_string())?;
        if config.servers.iter().any(|server| !server.forwards.is_empty()) {
            return Err("a resolver without sockets cannot forward".into());
        }
        let stop = CancellationToken::new();
        let resolver = Resolver {
            stores: crate::watch(client, &stop).await,
            resolv_conf: ResolvConf::new(Default::default(), Vec::new()),
            config: Arc::new(config).into(),
            metrics: crate::plugins::pages::Metrics::new(Default::default()),
        };
        let _informers = stop.drop_guard();
        Ok(OfflineResolver { resolver, _informers })
    }

    /// The bytes of the response, if the query gets one.
    pub async fn answer(&self, query: &[u8], tcp: bool) -> Option<Vec<u8>> {
        self.resolver.answer(query, ([127, 0, 0, 1], 0).into(), tcp).await
    }
}
