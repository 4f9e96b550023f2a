//! [`Transport`] over the network: adds the server's address and the credentials to requests for `keelson-net`'s client.
//!
//! Invariants: certificates and tokens in files are read again, so rotation needs no restart. A plugin runs again when
//! its credentials have expired or were refused.
mod exec;
mod token;

pub use exec::ExecPlugin;

use crate::config::{Auth, Config, Connection};
use crate::transport::{Body, BoxError, Transport};
use crate::{Error, Result};
use async_trait::async_trait;
use bytes::Bytes;
use http::uri::{Authority, Scheme};
use http::{Request, Response, StatusCode, Uri, header};
use k8s_openapi::jiff::Timestamp;
use keelson_net::client::{Client, Settings};
use keelson_net::tls::{self, ClientConfig};
use keelson_pki::{KeyPair, Roots};
use std::sync::Arc;
use token::Token;

/// Connects at the first request, and again when a connection is lost.
pub struct NetTransport {
    connection: Connection,
    scheme: Scheme,
    authority: Authority,
    /// The path before `/api`, without a slash at its end.
    prefix: String,
    /// The session of the settings themselves.
    own: Arc<Session>,
    /// The session of a plugin's credentials. Locked while the plugin runs, so that all requests share one run.
    from_plugin: tokio::sync::Mutex<Option<Arc<Session>>>,
}

/// One set of credentials. A connection shows one certificate for its whole life, so each has a client of its own.
struct Session {
    client: Client,
    token: Token,
    expiry: Option<Timestamp>,
}

fn tls_config(config: &Config) -> Result<Arc<ClientConfig>> {
    let check = match &config.ca {
        _ if config.insecure_skip_tls_verify => tls::trust_anyone(),
        Some(ca) => tls::trust(
            Roots::from_pem(&ca.read()?)
                .map_err(|e| config_error("certificate authority", e))?
                .into(),
        ),
        None => tls::trust_system(),
    };
    let identity = match &config.auth {
        Auth::ClientCertificate { certificate, key } => Some(
            KeyPair::from_pem(&certificate.read()?, &key.read()?)
                .map_err(|e| config_error("client certificate", e))?
                .into(),
        ),
        _ => None,
    };
    Ok(tls::client_config(&Default::default(), identity, check))
}

impl Session {
    fn new(connection: &Connection, config: Config, header: &Auth, expiry: Option<Timestamp>) -> Result<Arc<Session>> {
        let client = Client::new(Settings {
            server_name: config.tls_server_name.clone(),
            proxies: connection.proxies.clone(),
            is_http1_only: connection.is_http1_only,
            tls: Box::new(move || Ok(tls_config(&config)?)),
        });
        Ok(Arc::new(Session {
            client,
            token: Token::new(header)?,
            expiry,
        }))
    }
}

impl NetTransport {
    /// Straight to the server, without a proxy.
    pub fn new(config: Config) -> Result<Self> {
        NetTransport::for_connection(config.into())
    }

    /// Checks the settings, and sends nothing yet.
    pub fn for_connection(connection: Connection) -> Result<Self> {
        let config = &connection.config;
        let scheme = if config.server.contains("://") { "" } else { "https://" };
        let uri: Uri = format!("{scheme}{}", config.server)
            .parse()
            .map_err(|e| config_error("server URL", e))?;
        let scheme = uri
            .scheme()
            .filter(|scheme| [Scheme::HTTP, Scheme::HTTPS].contains(scheme));
        let scheme = scheme
            .ok_or_else(|| config_error("server URL", "the scheme is not https or http"))?
            .clone();
        let authority = uri
            .authority()
            .and_then(|a| a.as_str().rsplit('@').next()?.parse().ok());
        if scheme == Scheme::HTTPS {
            // Bad certificates fail here, where somebody reads the message, and not at the first request.
            tls_config(config)?;
        }
        let header = if connection.second_auth == Auth::None {
            &config.auth
        } else {
            &connection.second_auth
        };
        Ok(NetTransport {
            own: Session::new(&connection, config.clone(), header, None)?,
            from_plugin: Default::default(),
            authority: authority.ok_or_else(|| config_error("server URL", "it has no host"))?,
            prefix: uri.path().trim_end_matches('/').to_owned(),
            scheme,
            connection,
        })
    }

    /// Like [`Transport::send`], for a request that may be repeated. It follows redirects.
    pub async fn call(&self, mut request: Request<Bytes>) -> Result<Response<Body>, BoxError> {
        let session = self.prepare(&mut request).await?;
        self.finish(&session, session.client.call(request).await?).await
    }

    async fn session(&self) -> Result<Arc<Session>, BoxError> {
        let Some(plugin) = &self.connection.exec else {
            return Ok(self.own.clone());
        };
        let mut current = self.from_plugin.lock().await;
        if let Some(session) = current
            .as_ref()
            .filter(|s| s.expiry.is_none_or(|end| Timestamp::now() < end))
        {
            return Ok(session.clone());
        }
        let printed = Box::pin(plugin.run())
            .await
            .map_err(|error| format!("getting credentials: {error}"))?;
        let config = Config {
            auth: printed.certificate,
            ..self.connection.config.clone()
        };
        Ok(current
            .insert(Session::new(&self.connection, config, &printed.token, printed.expiry)?)
            .clone())
    }

    async fn prepare<B>(&self, request: &mut Request<B>) -> Result<Arc<Session>, BoxError> {
        let own = request.uri().path_and_query().map_or("/", |path| path.as_str());
        let prefix = if own.starts_with(&self.prefix) {
            ""
        } else {
            &self.prefix
        };
        let uri = Uri::builder()
            .scheme(self.scheme.clone())
            .authority(self.authority.clone());
        *request.uri_mut() = uri.path_and_query(format!("{prefix}{own}")).build()?;
        let (session, headers) = (self.session().await?, request.headers_mut());
        if !headers.contains_key(header::AUTHORIZATION) {
            headers.extend(
                session
                    .token
                    .header()
                    .await?
                    .map(|value| (header::AUTHORIZATION, value)),
            );
        }
        if !self.connection.impersonation.is_empty() && !headers.contains_key("impersonate-user") {
            headers.extend(self.connection.impersonation.clone());
        }
        Ok(session)
    }

    async fn finish(&self, session: &Arc<Session>, response: Response<Body>) -> Result<Response<Body>, BoxError> {
        if response.status() == StatusCode::UNAUTHORIZED {
            self.from_plugin
                .lock()
                .await
                .take_if(|current| Arc::ptr_eq(current, session));
        }
        Ok(response)
    }
}

#[async_trait]
impl Transport for NetTransport {
    async fn send(&self, mut request: Request<Body>) -> Result<Response<Body>, BoxError> {
        let session = self.prepare(&mut request).await?;
        self.finish(&session, session.client.send(request).await?).await
    }
}

fn config_error(what: &str, e: impl std::fmt::Display) -> Error {
    Error::Config(format!("{what}: {e}"))
}

#[cfg(test)]
mod tests;
