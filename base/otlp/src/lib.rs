//! Exports the spans of `keelson-trace` by OTLP over gRPC, without TLS, as upstream's components do.
//!
//! Invariant: a collector that is slow or away costs spans, and never time or more than a bounded queue. When that
//! is full, the tenant with the most spans in it loses.

pub mod messages;

use keelson_grpc::Dialer;
use keelson_net::client::Route;
use keelson_stdx::fair::{self, Tenant};
use keelson_trace::{MILLION, Record};
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};

/// Spans that wait, each of about a kilobyte.
const QUEUED_MAX: usize = 8192;
const BATCH_MAX: usize = 512;
const BATCH_WAIT: Duration = Duration::from_millis(200);
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
const EXPORT: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
const DEFAULT_PORT: u16 = 4317;

/// Upstream's TracingConfiguration.
#[derive(Clone, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Config {
    /// `HOST:PORT`, `dns:///HOST:PORT` or `unix://PATH`. The default is `localhost:4317`.
    pub endpoint: Option<String>,
    /// Of the traces that begin here.
    pub sampling_rate_per_million: i64,
    /// How the collector is reached. The file does not say.
    #[serde(skip)]
    pub egress: keelson_net::client::Egress,
}

impl Config {
    /// Fails with a message that names the field.
    pub fn validate(&self) -> Result<(), String> {
        self.rate().and(self.dialer()).map(drop)
    }

    fn rate(&self) -> Result<u32, String> {
        let rate = self.sampling_rate_per_million;
        let valid = u32::try_from(rate).ok().filter(|rate| *rate <= MILLION);
        valid.ok_or_else(|| format!("samplingRatePerMillion: Invalid value: {rate}: must be from 0 to {MILLION}"))
    }

    fn dialer(&self) -> Result<Dialer, String> {
        let endpoint = self.endpoint.as_deref().unwrap_or("localhost");
        if let Some(path) = endpoint.strip_prefix("unix://") {
            return Ok(Dialer::unix(path.into()));
        }
        let address = endpoint
            .strip_prefix("dns://")
            .map_or(endpoint, |rest| rest.trim_start_matches('/'));
        let parsed = address
            .parse::<http::uri::Authority>()
            .ok()
            .filter(|a| a.port_u16().is_some() || a.host() == address);
        let parsed =
            parsed.ok_or_else(|| format!("endpoint: Invalid value: {endpoint:?}: use HOST:PORT or unix://PATH"))?;
        Ok(Dialer::tcp(
            Route::new(
                parsed.host().trim_matches(['[', ']']),
                parsed.port_u16().unwrap_or(DEFAULT_PORT),
                None,
            )
            .with_egress(&self.egress),
        ))
    }

    /// Turns tracing on for `service`, with a task of the current runtime. `attributes` describe the process, and may
    /// replace `service.name`.
    pub fn install(&self, service: &'static str, attributes: &[(&'static str, String)]) -> Result<(), String> {
        let channel = self.dialer()?.lazy(&Endpoint::from_static("http://collector"));
        let (sink, queued) = queue();
        keelson_trace::install(service, self.rate()?, sink);
        tokio::spawn(run(queued, channel, attributes.to_vec()));
        Ok(())
    }
}

/// Returns the two ends of the queue in which spans wait for their export.
fn queue() -> (keelson_trace::Sink, fair::Receiver<Box<Record>>) {
    let (sender, receiver) = fair::queue(QUEUED_MAX);
    let cluster = Tenant::named(());
    let sink = move |record: Box<Record>| {
        // Traces are a sample, so nothing counts the spans that are lost.
        let _lost = sender.send(record.context.tenant.unwrap_or(cluster), 1, record);
    };
    (Box::new(sink), receiver)
}

async fn run(mut queued: fair::Receiver<Box<Record>>, channel: Channel, attributes: Vec<(&'static str, String)>) {
    let mut is_failing = false;
    while let Some(first) = queued.receive().await {
        let further = std::iter::from_fn(|| queued.try_receive());
        let batch = Vec::from_iter(std::iter::once(first).chain(further).take(BATCH_MAX));
        let is_full = batch.len() == BATCH_MAX;
        let request = messages::Request::new(batch.into_iter().map(|record| *record), &attributes);
        let sent = tokio::time::timeout(EXPORT_TIMEOUT, send(channel.clone(), request)).await;
        let sent = sent.unwrap_or_else(|elapsed| Err(elapsed.into()));
        if let (Err(error), false) = (&sent, is_failing) {
            tracing::warn!(%error, "export spans; they are dropped until the collector takes them");
        }
        is_failing = sent.is_err();
        if !is_full {
            tokio::time::sleep(BATCH_WAIT).await;
        }
    }
}

async fn send(channel: Channel, request: messages::Request) -> Result<(), keelson_net::client::BoxError> {
    let (mut client, codec) = (
        tonic::client::Grpc::new(channel),
        tonic_prost::ProstCodec::<_, ()>::default(),
    );
    client.ready().await?;
    client
        .unary(
            tonic::Request::new(request),
            http::uri::PathAndQuery::from_static(EXPORT),
            codec,
        )
        .await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_trace::Span;

    #[test]
    fn a_tenant_that_fills_the_queue_loses_only_its_own_spans() {
        let (sink, mut queued) = queue();
        keelson_trace::install("test", MILLION, sink);
        let trace_request = |tenant: &str| {
            let request = Span::new("test", tenant, None).charged_to(tenant);
            drop(Span::following("test", tenant, request.context()));
        };
        for _ in 0..QUEUED_MAX {
            trace_request("noisy");
        }
        trace_request("quiet");
        let spans = Vec::from_iter(std::iter::from_fn(|| queued.try_receive()));
        assert_eq!(spans.len(), QUEUED_MAX);
        assert_eq!(spans.iter().filter(|span| span.name == "quiet").count(), 2);
    }
}
