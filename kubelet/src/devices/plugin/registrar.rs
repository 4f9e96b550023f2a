//! Registers device plugins, by `kubelet.sock` or `plugins_registry`, and follows their lists of devices.
use super::{CALL_TIMEOUT, DevicePluginClient, Endpoint, FOLDER, Resource};
use crate::agent::Agent;
use crate::plugins::{Handler, Plugin, within};
use futures::future::BoxFuture;
use keelson_machinery::labels::{Operator, Requirement};
use keelson_proto_node::device_plugin as pb;
use pb::registration_server::{Registration, RegistrationServer};
use std::path::{Component, Path};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tonic::{Request, Response, Status};

const VERSION: &str = "v1beta1";
/// Some plugins register a moment before they listen.
const DIAL_TIMEOUT: Duration = Duration::from_secs(10);
const DIAL_RETRY: Duration = Duration::from_millis(100);
/// The devices of a plugin that is gone stay in the capacity for this long. The Node then shows 0 for as long again,
/// before the resource is left to others.
const GRACE: Duration = Duration::from_secs(300);

#[derive(Clone)]
pub struct Registrar {
    agent: Arc<Agent>,
}

/// The right to change one resource, until it is registered again.
struct Owner {
    agent: Arc<Agent>,
    name: String,
    replaced: CancellationToken,
}

impl Registrar {
    /// Resources from the checkpoint expire unless their plugins return.
    pub fn start(agent: Arc<Agent>) -> Self {
        let registrar = Registrar { agent };
        for (name, resource) in &mut registrar.agent.devices.plugins.state.lock().resources {
            registrar.take_over(name, resource, None);
        }
        registrar
    }

    pub fn routes(&self) -> Routes {
        Routes::new(RegistrationServer::new(self.clone()))
    }

    fn take_over(&self, name: &str, resource: &mut Resource, endpoint: Option<Endpoint>) {
        let replaced = self.agent.stop.child_token();
        std::mem::replace(&mut resource.replaced, replaced.clone()).cancel();
        let owner = Owner {
            agent: self.agent.clone(),
            name: name.to_owned(),
            replaced: replaced.clone(),
        };
        tokio::spawn(replaced.run_until_cancelled_owned(owner.run(endpoint)));
    }

    async fn connect(&self, plugin: &Plugin) -> Result<(), String> {
        validate(plugin)?;
        let mut client = DevicePluginClient::new(keelson_grpc::unix_channel(&plugin.endpoint));
        let started = Instant::now();
        let options = loop {
            match within(CALL_TIMEOUT, client.get_device_plugin_options(pb::Empty {})).await {
                Ok(options) => break options,
                Err(_) if started.elapsed() < DIAL_TIMEOUT => tokio::time::sleep(DIAL_RETRY).await,
                Err(e) => return Err(format!("failed to get device plugin options: {e}")),
            }
        };
        let endpoint = Endpoint {
            socket: plugin.endpoint.clone(),
            client,
            options,
            deregistered: CancellationToken::new(),
        };
        let state = &self.agent.devices.plugins.state;
        state.commit(|state| {
            state.resources.entry(plugin.name.clone()).or_default();
        })?;
        self.take_over(
            &plugin.name,
            state.lock().resources.entry(plugin.name.clone()).or_default(),
            Some(endpoint),
        );
        Ok(())
    }
}

fn validate(Plugin { name, versions, .. }: &Plugin) -> Result<(), String> {
    if !versions.iter().any(|version| version == VERSION) {
        let asked = versions.join(",");
        return Err(format!(
            "requested API version {asked:?} is not supported by kubelet. Supported version is [{VERSION:?}]"
        ));
    }
    let extended = name.contains('/') && !name.contains("kubernetes.io/") && !name.starts_with("requests.");
    // A quota must be able to name it, and such names have the syntax of label keys.
    if !extended || Requirement::new(&format!("requests.{name}"), Operator::Exists, Vec::new()).is_err() {
        return Err(format!("the ResourceName {name:?} is invalid"));
    }
    Ok(())
}

impl Owner {
    async fn run(self, endpoint: Option<Endpoint>) {
        if let Some(endpoint) = endpoint {
            let ended = endpoint.deregistered.run_until_cancelled(self.follow(&endpoint)).await;
            let error = ended.and_then(Result::err);
            tracing::info!(
                resource = self.name,
                error = error.as_ref().map(Status::message),
                "a device plugin is gone"
            );
            self.change(|resource| resource.endpoint = None);
        }
        tokio::time::sleep(GRACE).await;
        self.change(|resource| resource.devices = Arc::default());
        tokio::time::sleep(GRACE).await;
        let forgotten = self.agent.devices.plugins.state.commit(|state| {
            if !self.replaced.is_cancelled() {
                state.resources.remove(&self.name);
            }
        });
        if let Err(error) = forgotten {
            tracing::warn!(resource = self.name, error, "forget a device plugin");
        }
    }

    async fn follow(&self, endpoint: &Endpoint) -> Result<(), Status> {
        let mut lists = endpoint.client.clone().list_and_watch(pb::Empty {}).await?.into_inner();
        while let Some(list) = lists.message().await? {
            self.change(|resource| {
                resource.devices = Arc::new(list.devices.into_iter().map(|d| (d.id.clone(), d)).collect());
                resource.endpoint = Some(endpoint.clone());
            });
        }
        Ok(())
    }

    fn change(&self, change: impl FnOnce(&mut Resource)) {
        let mut state = self.agent.devices.plugins.state.lock();
        if let Some(resource) = state.resources.get_mut(&self.name)
            && !self.replaced.is_cancelled()
        {
            let counts = |resource: &Resource| (resource.devices.len(), resource.healthy().count());
            let before = counts(resource);
            change(resource);
            self.agent.devices.health_changed.notify_one();
            if counts(resource) != before {
                self.agent.node_changed.notify_one();
            }
        }
    }
}

#[tonic::async_trait]
impl Registration for Registrar {
    async fn register(&self, request: Request<pb::RegisterRequest>) -> Result<Response<pb::Empty>, Status> {
        let request = request.into_inner();
        let socket = Path::new(request.endpoint.trim_start_matches('/'));
        if socket.components().any(|part| part == Component::ParentDir) {
            return Err(Status::unknown(format!("the endpoint {socket:?} is outside {FOLDER}")));
        }
        let plugin = Plugin {
            name: request.resource_name,
            endpoint: self.agent.options.root_dir.join(FOLDER).join(socket),
            versions: vec![request.version],
        };
        self.connect(&plugin).await.map_err(Status::unknown)?;
        tracing::info!(resource = plugin.name, "registered a device plugin");
        Ok(Response::new(pb::Empty {}))
    }
}

impl Handler for Registrar {
    fn plugin_type(&self) -> &'static str {
        "DevicePlugin"
    }

    fn register<'a>(&'a self, plugin: &'a Plugin) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.connect(plugin))
    }

    fn deregister<'a>(&'a self, plugin: &'a Plugin) -> BoxFuture<'a, ()> {
        let state = self.agent.devices.plugins.state.lock();
        let endpoint = state.resources.get(&plugin.name).and_then(|r| r.endpoint.as_ref());
        if let Some(endpoint) = endpoint.filter(|endpoint| endpoint.socket == plugin.endpoint) {
            endpoint.deregistered.cancel();
        }
        Box::pin(async {})
    }
}
