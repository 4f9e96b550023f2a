//! How the controllers reach the API server, and as whom.

use super::accounts::Account;
use super::unknown_fields::KeepUnknownFields;
use crate::throttle::Throttled;
use crate::{client_config, host_label};
use clap::{ArgAction, Args};
use keelson_client::config::Auth;
use keelson_client::net::NetTransport;
use keelson_client::{Client, Connection, Transport};
use keelson_controllers::MANAGER;
use keelson_metrics::Registry;
use keelson_stdx::failure::{Context, Result};
use std::sync::Arc;

#[derive(Args)]
pub struct ConnectionArgs {
    /// Kubeconfig file with the API server and the manager's credentials (default: the pod's ServiceAccount)
    #[arg(long, value_name = "FILE")]
    kubeconfig: Option<String>,
    /// URL of the API server. It overrides the one in the kubeconfig
    #[arg(long, value_name = "URL")]
    master: Option<String>,
    /// Run each controller under its own ServiceAccount
    #[arg(long, default_value_t = false, default_missing_value = "true", num_args = 0..=1, require_equals = true, action = ArgAction::Set)]
    use_service_account_credentials: bool,
    /// Maximum requests per second for each controller. 0 or less means no limit
    #[arg(long, default_value_t = 0.0)]
    kube_api_qps: f64,
    /// Number of requests that a controller may send at once under --kube-api-qps
    #[arg(long, default_value_t = 30)]
    kube_api_burst: u32,
}

impl ConnectionArgs {
    pub fn config(&self) -> Result<Connection> {
        client_config(&self.kubeconfig, &self.master)
    }

    /// The function that gives the client of each account.
    pub fn clients(self, config: Connection, metrics: Registry) -> Result<impl Fn(&str) -> Client + Send + Sync> {
        let connect = |config| -> Result<Arc<dyn Transport>> {
            Ok(Arc::new(
                NetTransport::for_connection(config).context(|| "use --kubeconfig")?,
            ))
        };
        let host = host_label(&config);
        // The accounts share connections that show no client certificate, which would win over their tokens.
        let anonymous = connect(config.clone().with_auth(Auth::None))?;
        let own = connect(config)?;
        let client = move |transport| Client::new(transport, MANAGER).measured(&metrics, &host);
        Ok(move |account: &str| {
            let mut transport = own.clone();
            if self.use_service_account_credentials && account != MANAGER {
                transport = Arc::new(Account::new(account, client(transport), anonymous.clone()));
            }
            if self.kube_api_qps > 0.0 {
                // Upstream gives more to the two that delete in bulk.
                let (rate, burst) = match account {
                    "namespace-controller" => (20.0, 100.0),
                    "generic-garbage-collector" => (2.0, 1.0),
                    _ => (1.0, 1.0),
                };
                let burst = f64::from(self.kube_api_burst) * burst;
                transport = Arc::new(Throttled::new(transport, self.kube_api_qps * rate, burst));
            }
            client(Arc::new(KeepUnknownFields(transport)))
        })
    }
}
