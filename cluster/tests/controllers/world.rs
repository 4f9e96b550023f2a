//! A control plane in this process: the datastore and the API server in a temporary directory, the controllers and the
//! scheduler under their own identities, and simulated nodes. Unlike in a test cluster, each test starts the parts.
use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use keelson_apiserver as apiserver;
use keelson_client::{Client, Health};
use keelson_kvstore as kvstore;
use keelson_simulation::{Rules, node_status};
use keelson_test_cluster::{Keys, controller_client};
use keelson_upstream::{Features, KubernetesVersion};
use serde_json::{Value, json};
use std::future::Future;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// How long anything may take here.
const PATIENCE: Duration = Duration::from_secs(60);
pub const GRACE: Duration = Duration::from_secs(2);

pub struct World {
    pub server: Arc<apiserver::Server>,
    store: kvstore::Server,
    pub admin: Client,
    /// Of the informers of the controllers and the scheduler.
    pub health: Health,
    stop: CancellationToken,
    _dir: tempfile::TempDir,
}

impl World {
    pub async fn start() -> Self {
        Self::start_with(Default::default()).await
    }

    /// With other settings for the controllers.
    pub async fn start_with(settings: keelson_controllers::Options) -> Self {
        let world = Self::with_only_the_api(settings.features).await;
        world.components(settings);
        world
    }

    /// Starts with one ready node.
    pub async fn with_node(name: &str) -> Self {
        let world = Self::start().await;
        world.node(name).await;
        world
    }

    /// Only the datastore and the API server.
    pub async fn without_components() -> Self {
        Self::with_only_the_api(Features::default()).await
    }

    /// Starts all components with the newest Kubernetes version.
    pub async fn newest() -> Self {
        Self::start_with(keelson_controllers::Options {
            features: Features::new(KubernetesVersion::NEWEST),
            ..Default::default()
        })
        .await
    }

    /// Starts an API server with these features, and no other component.
    pub async fn with_only_the_api(features: Features) -> Self {
        // What the components say is shown with a test that fails; `RUST_LOG` asks for more.
        let filter = tracing_subscriber::EnvFilter::try_from_default_env().unwrap_or_else(|_| "warn".into());
        let _ = tracing_subscriber::fmt()
            .with_env_filter(filter)
            .with_test_writer()
            .try_init();
        let dir = tempfile::tempdir().unwrap();
        let keys = Keys::create(dir.path()).unwrap();
        let mut options = kvstore::Options::new("test", dir.path().join("store"));
        options.cache_bytes = 16 << 20;
        let store = kvstore::Server::start(options).await.unwrap();
        let mut options = keys
            .server_options(features.version(), 0, &[], &mut Vec::new())
            .unwrap();
        options.features = features;
        options.advertise = SocketAddr::from(([192, 0, 2, 1], 6443));
        options.access = Default::default();
        options
            .service_account_keys
            .extend(["rsa.key", "p256.key"].map(testdata));
        let storage = Arc::new(keelson_embedded_storage::new(store.kv()));
        let server = Arc::new(apiserver::Server::start(options, storage).await.unwrap());
        let stop = CancellationToken::new();
        let admin = Client::new(
            server.transport("admin", &["system:masters", "system:authenticated"]),
            "test",
        );
        World {
            server,
            store,
            health: Health::with_event_client(admin.clone()),
            admin,
            stop,
            _dir: dir,
        }
    }

    /// Starts the controllers and the scheduler.
    pub fn components(&self, settings: keelson_controllers::Options) {
        let scheduler = keelson_scheduler::Options {
            features: settings.features,
            ..Default::default()
        };
        let (server, stop, health) = (self.server.clone(), self.stop.clone(), self.health.clone());
        tokio::spawn(async move {
            let options = keelson_controllers::Options {
                root_ca_pem: "-----BEGIN CERTIFICATE-----".into(),
                cluster_cidr: Some("10.244.0.0/16".into()),
                ..settings
            };
            let client_for = |name: &str| {
                controller_client(&server, name, &stop)
                    .with_user_agent(name)
                    .with_health(health.clone())
            };
            keelson_controllers::run(options, client_for, stop.clone())
                .await
                .unwrap();
        });
        let client = Client::new(
            self.server
                .transport("system:kube-scheduler", &["system:authenticated"]),
            "kube-scheduler",
        )
        .with_health(self.health.clone());
        let stop = self.stop.clone();
        tokio::spawn(async move {
            keelson_scheduler::run(scheduler, client, stop).await.unwrap();
        });
    }

    /// Returns what the datastore has under a key, as text.
    pub async fn stored(&self, key: &str) -> String {
        use keelson_storage::Storage;
        let storage = keelson_embedded_storage::new(self.store.kv());
        let (record, _) = storage.get(key.as_bytes()).await.unwrap();
        String::from_utf8_lossy(&record.unwrap().value).into_owned()
    }

    /// Stores a value under `key` that is no object.
    pub async fn damage(&self, key: &str) {
        use keelson_storage::{Guarded, Storage};
        let storage = keelson_embedded_storage::new(self.store.kv());
        until("the value is written", || async {
            let revision = storage
                .get(key.as_bytes())
                .await
                .unwrap()
                .0
                .map_or(0, |kv| kv.mod_revision);
            let written = storage
                .put(key.as_bytes(), "garbage".into(), revision, 0)
                .await
                .unwrap();
            matches!(written, Guarded::Done(_)).then_some(())
        })
        .await;
    }

    /// A node whose pods are up as soon as they are bound, until the token is cancelled.
    pub async fn node(&self, name: &str) -> CancellationToken {
        let mut node = node_status::node(name, [192, 0, 2, 2].into(), &Features::default());
        node["status"]["allocatable"] = json!({"cpu": "4", "memory": "8Gi", "pods": "110"});
        self.objects_in::<Node>("").create(node).await;
        self.simulate(name)
    }

    /// Simulates an existing node until the token is cancelled. The pods of Jobs keep running too.
    pub fn simulate(&self, name: &str) -> CancellationToken {
        let options = keelson_simulation::Options {
            only_node: Some(name.into()),
            lease_period: GRACE / 4,
            rules: Arc::new(Rules::parse(b"[{}]").unwrap()),
            ..Default::default()
        };
        let admin = self.admin.clone();
        let simulation = keelson_simulation::run(options, Arc::new(move |_| admin.clone()));
        let stop = self.stop.child_token();
        tokio::spawn(stop.clone().run_until_cancelled_owned(simulation));
        stop
    }

    pub async fn stop(self) {
        self.stop.cancel();
        self.server.shutdown().await;
        self.store.shutdown().await;
    }
}

/// A key or certificate in the format that kubeadm writes.
pub fn testdata(name: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../controllers/testdata")
        .join(name)
}

pub fn now() -> String {
    Timestamp::from_second(Timestamp::now().as_second())
        .unwrap()
        .to_string()
}

pub fn from<T: serde::de::DeserializeOwned>(v: Value) -> T {
    serde_json::from_value(v).unwrap()
}

/// Asks again until the answer is `Some`.
pub async fn until<T, F, Fut>(what: &str, ask: F) -> T
where
    F: Fn() -> Fut,
    Fut: Future<Output = Option<T>>,
{
    let end = Instant::now() + PATIENCE;
    loop {
        if let Some(t) = ask().await {
            return t;
        }
        assert!(Instant::now() < end, "waited too long: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}
