//! The components that run beside a test cluster's API server. They stop for a reset, and start anew after it.

use futures::future::OptionFuture;
use http::{Request, Response};
use keelson_apiserver::Server;
use keelson_client::transport::BoxError;
use keelson_client::{Body, Client, Transport};
use keelson_controllers::{CONTROLLERS, MANAGER};
use keelson_stdx::failure::{Context, Failure, Result};
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// The controllers that remove what a test has deleted.
const CLEANUP: [&str; 4] = [
    "garbage-collector-controller",
    "namespace-controller",
    "persistentvolumeclaim-protection-controller",
    "persistentvolume-protection-controller",
];
const AUTHENTICATED: &str = "system:authenticated";

/// A parsed `--controllers`.
#[derive(Default)]
pub struct Selection {
    /// The entries in the syntax of kube-controller-manager, in which the first that names a controller wins.
    pub controllers: Vec<String>,
    pub has_scheduler: bool,
}

impl Selection {
    /// Parses `none`, `cleanup`, `all`, `scheduler` and the names of controllers. A `-` before a name leaves it out.
    pub fn parse(entries: &[String]) -> Result<Selection> {
        let has = |name: &str| entries.iter().any(|entry| entry == name);
        let mut controllers = Vec::new();
        for entry in entries {
            let name = entry.strip_prefix('-').unwrap_or(entry);
            match entry.as_str() {
                "none" | "scheduler" | "-scheduler" => {}
                "all" | "*" => controllers.push("*".to_owned()),
                "cleanup" => controllers.extend(CLEANUP.map(str::to_owned)),
                _ if CONTROLLERS
                    .iter()
                    .any(|controller| controller.exists() && controller.is_called(name)) =>
                {
                    controllers.insert(0, entry.clone())
                }
                _ => {
                    return Err(Failure::new(format!(
                        "--controllers: there is no controller {name:?}; use none, cleanup, all, scheduler, or a name from \
                         `keelson kube-controller-manager --help`"
                    )));
                }
            }
        }
        let has_scheduler = (has("all") || has("*") || has("scheduler")) && !has("-scheduler");
        Ok(Selection {
            controllers,
            has_scheduler,
        })
    }
}

/// The options of the components that are to run.
#[derive(Clone, Default)]
pub struct Components {
    pub controllers: Option<keelson_controllers::Options>,
    pub scheduler: Option<keelson_scheduler::Options>,
    pub simulation: Option<keelson_simulation::Options>,
}

impl Components {
    /// Returns whether the controller with this name is selected.
    pub fn runs(&self, name: &str) -> bool {
        let controller = CONTROLLERS.iter().find(|controller| controller.is_called(name));
        self.controllers
            .as_ref()
            .zip(controller)
            .is_some_and(|(options, controller)| options.enabled(controller))
    }

    /// Runs the components under each token in turn, until one of them fails.
    pub(crate) async fn run(self, server: Arc<Server>, mut tokens: watch::Receiver<CancellationToken>) -> Failure {
        loop {
            let stop = tokens.borrow_and_update().child_token();
            let _stop = stop.clone().drop_guard();
            if let Some(Err(failure)) = stop.run_until_cancelled(self.clone().run_once(&server, &stop)).await {
                return failure;
            }
            if tokens.changed().await.is_err() {
                return Failure::new("the API server has stopped");
            }
        }
    }

    async fn run_once(self, server: &Arc<Server>, stop: &CancellationToken) -> Result<()> {
        let controllers = self.controllers.map(|options| {
            keelson_controllers::run(
                options,
                |account| controller_client(server, account, stop),
                stop.clone(),
            )
        });
        let scheduler = self.scheduler.map(|options| {
            let transport = server.transport("system:kube-scheduler", &[AUTHENTICATED]);
            keelson_scheduler::run(options, client(transport, "kube-scheduler", stop), stop.clone())
        });
        let simulation = self.simulation.map(|options| {
            let server = server.clone();
            let stop = stop.clone();
            let client_for = move |user: &str| {
                client(
                    server.transport(user, &["system:masters", AUTHENTICATED]),
                    "kubelet",
                    &stop,
                )
            };
            keelson_simulation::run(options, Arc::new(client_for))
        });
        tokio::try_join!(
            async {
                OptionFuture::from(controllers)
                    .await
                    .transpose()
                    .context(|| "run the controllers")
            },
            async {
                OptionFuture::from(scheduler)
                    .await
                    .transpose()
                    .context(|| "run the scheduler")
            },
            async { Ok(OptionFuture::from(simulation).await) },
        )
        .map(drop)
    }
}

/// Returns the client of a controller, with the identity that it has in production. It works until `stop`.
pub fn controller_client(server: &Server, account: &str, stop: &CancellationToken) -> Client {
    let transport = if account == MANAGER {
        server.transport("system:kube-controller-manager", &[AUTHENTICATED])
    } else {
        let groups = [
            "system:serviceaccounts",
            "system:serviceaccounts:kube-system",
            AUTHENTICATED,
        ];
        server.transport(&format!("system:serviceaccount:kube-system:{account}"), &groups)
    };
    client(transport, MANAGER, stop)
}

fn client(inner: Arc<dyn Transport>, user_agent: &str, stop: &CancellationToken) -> Client {
    Client::new(
        Arc::new(StoppableTransport {
            inner,
            stop: stop.clone(),
        }),
        user_agent,
    )
}

/// A transport whose requests end with a token, so that no decision from before a reset is written after it.
struct StoppableTransport {
    inner: Arc<dyn Transport>,
    stop: CancellationToken,
}

#[async_trait::async_trait]
impl Transport for StoppableTransport {
    async fn send(&self, request: Request<Body>) -> Result<Response<Body>, BoxError> {
        tokio::select! {
            biased;
            () = self.stop.cancelled() => Err("the component is stopped".into()),
            response = self.inner.send(request) => response,
        }
    }
}
