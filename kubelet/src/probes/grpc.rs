//! The standard gRPC health check: SERVING is success.
use super::Outcome;
use keelson_grpc::Dialer;
use keelson_net::client::{Route, authority};
use keelson_proto::health::{HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient};
use std::time::Duration;
use tokio::time::timeout_at;
use tonic::transport::{Channel, Endpoint};

/// Between attempts to connect.
const RECONNECT: Duration = Duration::from_secs(1);

pub async fn run(host: &str, port: u16, service: &str, user_agent: String, timeout: Duration) -> Outcome {
    let (address, deadline) = (authority(host, port), tokio::time::Instant::now() + timeout);
    let limit = keelson_stdx::duration::format(timeout);
    let endpoint = match Endpoint::from_shared(format!("http://{address}")).and_then(|e| e.user_agent(user_agent)) {
        Ok(endpoint) => endpoint,
        Err(e) => return Outcome::Error(e.to_string()),
    };
    let connect = async {
        loop {
            match Dialer::tcp(Route::new(host, port, None))
                .connect(endpoint.clone())
                .await
            {
                Ok(channel) => return channel,
                Err(_) => tokio::time::sleep(RECONNECT).await,
            }
        }
    };
    let Ok(channel) = timeout_at(deadline, connect).await else {
        return Outcome::Failure(format!(
            "timeout: failed to connect service {address:?} within {limit}: context deadline exceeded"
        ));
    };
    let outcome = timeout_at(deadline, check(channel, service)).await;
    outcome.unwrap_or_else(|_| Outcome::Failure(format!("timeout: health rpc did not complete within {limit}")))
}

async fn check(channel: Channel, service: &str) -> Outcome {
    let request = HealthCheckRequest {
        service: service.to_owned(),
    };
    match HealthClient::new(channel).check(request).await {
        Ok(answer) => match answer.into_inner().status {
            s if s == ServingStatus::Serving as i32 => Outcome::Success,
            s => {
                let name = ServingStatus::try_from(s).map_or("UNKNOWN", |s| s.as_str_name());
                Outcome::Failure(format!("service unhealthy (responded with {name:?})"))
            }
        },
        Err(e) if e.code() == tonic::Code::Unimplemented => Outcome::Failure(format!(
            "error: this server does not implement the grpc health protocol (grpc.health.v1.Health): {}",
            e.message()
        )),
        Err(e) => Outcome::Failure(format!("error: health rpc probe failed: {}", crate::Error::from(e))),
    }
}
