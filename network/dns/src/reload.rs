//! Follows the ConfigMaps: applies each good configuration, and reports the others in Events.

use crate::answer::Resolver;
use crate::corefile::{Config, Files, default_corefile};
use crate::plugins::pages;
use crate::{Error, Options};
use k8s_openapi::api::core::v1::{ConfigMap, ObjectReference};
use keelson_client::events::object_ref;
use keelson_client::{Api, Client, EventRecorder, Informer, ListParams, Store};
use keelson_stdx::atomic;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// `coredns` and k3s' `coredns-custom` in `kube-system`.
pub struct ConfigMaps {
    main: Store<ConfigMap>,
    custom: Store<ConfigMap>,
    changed: Arc<Notify>,
}

impl ConfigMaps {
    /// Watches each by its name, which is all that the server's role allows. Returns when both were read.
    pub async fn watch(client: &Client, stop: &CancellationToken) -> ConfigMaps {
        let changed = Arc::new(Notify::new());
        let [main, custom] = ["coredns", "coredns-custom"].map(|name| {
            let api = Api::<ConfigMap>::namespaced(client.clone(), "kube-system");
            let informer = Informer::new(api, ListParams::fields(format!("metadata.name={name}")));
            let changed = changed.clone();
            informer.on_event(move |_| changed.notify_one());
            informer.run(stop.clone())
        });
        tokio::join!(main.wait_synced(), custom.wait_synced());
        ConfigMaps {
            main: main.store(),
            custom: custom.store(),
            changed,
        }
    }

    /// Their keys as files, and the object that Events are about.
    fn read(&self, defaults: &Files) -> (Files, Option<ObjectReference>) {
        let (main, custom) = (
            self.main.get("kube-system/coredns"),
            self.custom.get("kube-system/coredns-custom"),
        );
        let mut files = main
            .as_ref()
            .map_or_else(|| defaults.clone(), |map| map.data.clone().unwrap_or_default());
        for (key, text) in custom.iter().flat_map(|map| map.data.iter().flatten()) {
            files.insert(format!("custom/{key}"), text.clone());
        }
        (files, main.or(custom).map(|map| object_ref(&*map)))
    }
}

#[derive(Clone)]
struct Reporter {
    recorder: EventRecorder,
    about: Option<ObjectReference>,
}

impl Reporter {
    fn warn(&self, reason: &str, message: String) {
        tracing::warn!(reason, "DNS configuration: {message}");
        if let Some(about) = &self.about {
            self.recorder.event(about, "Warning", reason, message);
        }
    }
}

/// Keeps the resolver's configuration, and the tasks that it asks for, current.
pub struct Reloader {
    options: Options,
    maps: ConfigMaps,
    resolver: Arc<Resolver>,
    reporter: Reporter,
    defaults: Files,
    /// What was compiled last, with or without success.
    seen: Option<Files>,
    last_good: Files,
    pages: HashMap<SocketAddr, AbortOnDropHandle<()>>,
    loop_checks: JoinSet<()>,
}

impl Reloader {
    /// Applies the first of these that is good: the ConfigMaps, the saved configuration, the default.
    pub async fn start(
        options: Options,
        client: Client,
        maps: ConfigMaps,
        resolver: Arc<Resolver>,
    ) -> Result<Reloader, Error> {
        let defaults = Files::from([("Corefile".to_owned(), default_corefile(&options.cluster_domain))]);
        let saved = load(&options.last_good).inspect_err(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, "read the last good DNS configuration");
            }
        });
        let mut this = Reloader {
            reporter: Reporter {
                recorder: EventRecorder::new(client, "kube-dns", &options.node_name),
                about: None,
            },
            last_good: saved.unwrap_or_else(|_| defaults.clone()),
            options,
            maps,
            resolver,
            defaults,
            seen: None,
            pages: HashMap::new(),
            loop_checks: JoinSet::new(),
        };
        if !this.reload().await {
            let config = Config::compile(&this.last_good).or_else(|_| Config::compile(&this.defaults));
            let config = config.map_err(|_| Error::Domain(this.options.cluster_domain.clone()))?;
            this.apply(config);
        }
        Ok(this)
    }

    /// Applies changes until the future is dropped.
    pub async fn follow(mut self) {
        loop {
            self.maps.changed.notified().await;
            if self.reload().await {
                tracing::info!("applied a new DNS configuration");
            }
        }
    }

    /// Returns whether a new configuration was applied.
    async fn reload(&mut self) -> bool {
        let (files, about) = self.maps.read(&self.defaults);
        self.reporter.about = about;
        if self.seen.replace(files.clone()).as_ref() == Some(&files) {
            return false;
        }
        let config = match Config::compile(&files) {
            Ok(config) => config,
            Err(problem) => {
                self.reporter.warn(
                    "InvalidCorefile",
                    format!("{problem}. The last good configuration stays in use."),
                );
                return false;
            }
        };
        if files != self.last_good {
            match save(&self.options.last_good, &files).await {
                Ok(()) => self.last_good = files,
                Err(error) => tracing::warn!(%error, "save the last good DNS configuration"),
            }
        }
        self.apply(config);
        true
    }

    fn apply(&mut self, mut config: Config) {
        if let Some(port) = self
            .options
            .metrics_port
            .filter(|_| config.servers.iter().all(|server| !server.prometheus))
        {
            config.servers.iter_mut().for_each(|server| server.prometheus = true);
            config.pages.entry(port).or_default().insert(pages::Page::Metrics);
        }
        let config = Arc::new(config);
        *self.resolver.config.write() = config.clone();
        self.resolver.metrics.keep_only(&config);
        self.pages
            .retain(|address, _| config.pages.contains_key(&address.port()));
        for port in config.pages.keys() {
            for dns in self.options.listen.clone() {
                self.open_page(SocketAddr::new(dns.ip(), *port));
            }
        }
        self.loop_checks = JoinSet::new();
        self.loop_checks
            .spawn(check_loops(config, self.resolver.clone(), self.reporter.clone()));
    }

    fn open_page(&mut self, address: SocketAddr) {
        if self.pages.contains_key(&address) {
            return;
        }
        match (self.options.bind_tcp)(address).and_then(TcpListener::from_std) {
            Ok(listener) => {
                let task = tokio::spawn(pages::serve(listener, address.port(), self.resolver.clone()));
                self.pages.insert(address, AbortOnDropHandle::new(task));
            }
            Err(error) => {
                let message = format!("listen on {address}: {error}; give health, ready or prometheus another port");
                self.reporter.warn("FailedListen", message);
            }
        }
    }
}

async fn check_loops(config: Arc<Config>, resolver: Arc<Resolver>, reporter: Reporter) {
    for server in &config.servers {
        if !server.detect_loops {
            continue;
        }
        for forward in &server.forwards {
            if let Err(problem) = forward.check_loop(&resolver.resolv_conf, &server.zones).await {
                reporter.warn("ForwardingLoop", problem.to_string());
            }
        }
    }
}

fn load(path: &Path) -> io::Result<Files> {
    Ok(serde_json::from_slice(&std::fs::read(path)?)?)
}

async fn save(path: &Path, files: &Files) -> io::Result<()> {
    let (path, text) = (path.to_owned(), serde_json::to_vec(files)?);
    tokio::task::spawn_blocking(move || atomic::write(&path, &text, atomic::PUBLIC)).await?
}
