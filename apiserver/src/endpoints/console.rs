//! `/console/`: the console's files, and signing in. They are public, and tell nothing about the cluster.

use super::respond;
use crate::flow_control::heavy;
use crate::options::Console as Options;
use http::{Method, Request, Response};
use http_body_util::{BodyExt, Limited};
use keelson_auth::authenticate::Authentication;
use keelson_client::Body;
use keelson_machinery::status::ApiError;
use keelson_stdx::fair::{Pool, Tenant};
use serde_json::{Value, json};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const GRANT_BYTES_MAX: usize = 16 << 10;
const GRANT_TIMEOUT: Duration = Duration::from_secs(10);
/// Anybody can make the server call the provider, so the clients' addresses share this number of calls.
const CALLS_MAX: usize = 32;

pub struct Console {
    options: Options,
    authentication: Arc<Authentication>,
    calls: Pool,
}

pub fn covers(path: &str) -> bool {
    path == "/console" || path.starts_with(keelson_console::PATH)
}

impl Console {
    pub fn new(options: Options, authentication: Arc<Authentication>) -> Console {
        Console {
            options,
            authentication,
            calls: Pool::new(CALLS_MAX),
        }
    }

    /// Responds to a request, and charges the response to `tenant` until it has been sent.
    pub async fn serve(&self, request: Request<Body>, address: IpAddr, tenant: &heavy::Tenant) -> Response<Body> {
        if let Err(refusal) = tenant.admit_request() {
            return respond::without_body(keelson_console::json(Err(refusal)));
        }
        let response = self.route(request, address).await;
        response.map(|body| tenant.limit_unsent(body, heavy::FirstFrame::Encoded))
    }

    async fn route(&self, request: Request<Body>, address: IpAddr) -> Response<Body> {
        let client = Tenant::named(keelson_net::host_prefix(address));
        match (
            request.method(),
            request.uri().path().strip_prefix(keelson_console::PATH),
        ) {
            (&Method::GET, Some("config")) => keelson_console::json(Ok(json!({"mode": "hosted"}))),
            (&Method::GET, Some("provider")) => keelson_console::json(self.call_provider(client, None).await),
            (&Method::POST, Some("session")) => keelson_console::json(self.redeem(client, request.into_body()).await),
            _ => keelson_console::files::serve(&request),
        }
    }

    async fn redeem(&self, client: Tenant, body: Body) -> Result<Value, ApiError> {
        let limited: Body = Limited::new(body, GRANT_BYTES_MAX).boxed();
        let bytes = tokio::time::timeout(GRANT_TIMEOUT, super::body::read(limited))
            .await
            .map_err(|_| heavy::timed_out())??;
        let grant = serde_json::from_slice(&bytes).map_err(|error| ApiError::bad_request(error.to_string()))?;
        self.call_provider(client, Some(grant)).await
    }

    /// Without a grant it describes the provider, or returns `null` if there is none.
    async fn call_provider(&self, client: Tenant, grant: Option<keelson_auth::oidc::Grant>) -> Result<Value, ApiError> {
        let _call = self
            .calls
            .try_take(client, 1)
            .ok_or_else(|| ApiError::too_many_requests("Too many are signing in: try again.", 1))?;
        let sign_in = self.authentication.sign_in(self.options.oidc_issuer.as_deref()).await;
        match (
            sign_in.map_err(|why| ApiError::new(503, "ServiceUnavailable", why))?,
            grant,
        ) {
            (sign_in, None) => {
                let scopes = self.options.oidc_scopes.as_deref();
                Ok(sign_in.map(|sign_in| sign_in.describe(scopes)).into())
            }
            (None, Some(_)) => Err(ApiError::bad_request("this server has no OpenID provider")),
            (Some(sign_in), Some(grant)) => {
                let secret = self.options.client_secret().map_err(|error| {
                    tracing::error!(error, "read the console's client secret");
                    ApiError::internal("the client secret cannot be read")
                })?;
                sign_in.redeem(&grant, secret.as_deref()).await
            }
        }
    }
}
