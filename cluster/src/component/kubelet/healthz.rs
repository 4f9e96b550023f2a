//! The plain HTTP port that kubeadm and service managers probe.

use crate::fail::{Context, Result};
use http::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use hyper_util::service::TowerToHyperService;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;

const CONNECTIONS_MAX: usize = 64;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// Listens at once, and answers until the process ends. Port 0 serves nothing.
pub async fn serve(address: SocketAddr) -> Result<()> {
    if address.port() == 0 {
        return Ok(());
    }
    let listener = TcpListener::bind(address)
        .await
        .context(|| format!("listen on {address}"))?;
    tokio::spawn(async move {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(place) = places.clone().acquire_owned().await {
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_RETRY).await;
                continue;
            };
            tokio::spawn(tokio::time::timeout(CONNECTION_TIMEOUT, async move {
                let _place = place;
                answer(stream).await;
            }));
        }
    });
    Ok(())
}

async fn answer(stream: TcpStream) {
    let service = tower::service_fn(|request: Request<_>| {
        let (status, text) = match request.uri().path() {
            "/healthz" | "/healthz/ping" => (StatusCode::OK, "ok"),
            _ => (StatusCode::NOT_FOUND, "404 page not found\n"),
        };
        let mut response = Response::new(text.to_owned());
        *response.status_mut() = status;
        std::future::ready(Ok::<_, Infallible>(response))
    });
    let mut builder = Builder::new(TokioExecutor::new()).http1_only();
    builder.http1().keep_alive(false);
    if let Err(error) = builder
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(service))
        .await
    {
        tracing::debug!(%error, "answer a health probe");
    }
}
