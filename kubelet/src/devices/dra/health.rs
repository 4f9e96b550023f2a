//! Follows what one instance of a DRA driver reports of the health of its devices.
use super::driver::{Device, with_version};
use crate::devices::health::Health;
use keelson_proto_node::dra_health::{self as pb, dra_resource_health_client::DraResourceHealthClient};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower::util::MapRequest;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const MESSAGE_BYTES_MAX: usize = 1024;

struct Report {
    health: Health,
    expires_at: Instant,
}

/// The reports that hold, by pool and device.
struct Reports {
    by_device: Mutex<HashMap<(String, String), Report>>,
    changed: Arc<Notify>,
}

/// A watch that ends when it is dropped.
pub struct HealthWatch {
    reports: Arc<Reports>,
    _stop: DropGuard,
}

impl HealthWatch {
    /// Starts to watch the driver at a socket. `changed` is notified when the health of a device changes.
    pub fn start(socket: &Path, changed: Arc<Notify>, stop: &CancellationToken) -> Self {
        let reports = Arc::new(Reports {
            by_device: Mutex::default(),
            changed,
        });
        let stop = stop.child_token();
        tokio::spawn(
            stop.clone()
                .run_until_cancelled_owned(reports.clone().run(keelson_grpc::unix_channel(socket))),
        );
        HealthWatch {
            reports,
            _stop: stop.drop_guard(),
        }
    }

    /// Returns the current report about a device.
    pub fn get(&self, device: &Device) -> Option<Health> {
        Some(
            self.reports
                .by_device
                .lock()
                .get(&(device.pool.clone(), device.name.clone()))?
                .health
                .clone(),
        )
    }
}

impl Drop for HealthWatch {
    fn drop(&mut self) {
        self.reports.retain(|_| false);
    }
}

impl Reports {
    /// Returns only if the driver has no version of the service, which is optional.
    async fn run(self: Arc<Self>, channel: Channel) {
        for version in ["v1", "v1alpha1"] {
            while !self
                .follow(channel.clone(), version)
                .await
                .is_err_and(|status| status.code() == Code::Unimplemented)
            {
                self.retain(|_| false);
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }

    async fn follow(&self, channel: Channel, version: &'static str) -> Result<(), Status> {
        let channel = MapRequest::new(channel, move |request| with_version(request, "dra_health", version));
        let mut stream = DraResourceHealthClient::new(channel)
            .node_watch_resources(pb::Empty {})
            .await?
            .into_inner();
        loop {
            let next_expiry = self.by_device.lock().values().map(|report| report.expires_at).min();
            match tokio::time::timeout_at(
                next_expiry.unwrap_or(Instant::now() + DEFAULT_TIMEOUT),
                stream.message(),
            )
            .await
            {
                Ok(Ok(Some(reports))) => reports.devices.into_iter().for_each(|report| self.add(report)),
                Ok(end) => return end.map(drop),
                Err(_) => self.retain(|report| report.expires_at > Instant::now()),
            }
        }
    }

    fn add(&self, mut report: pb::Report) {
        if report.message.len() > MESSAGE_BYTES_MAX {
            report
                .message
                .truncate(report.message.floor_char_boundary(MESSAGE_BYTES_MAX - 3));
            report.message.push_str("...");
        }
        let timeout = match report.timeout_seconds {
            ..=0 => DEFAULT_TIMEOUT,
            seconds => Duration::from_secs(seconds.unsigned_abs().min(u32::MAX.into())),
        };
        let is_healthy = (report.health() != pb::Health::Unknown).then(|| report.health() == pb::Health::Healthy);
        let health = Health {
            is_healthy,
            message: report.message,
        };
        let device = report.device.unwrap_or_default();
        let report = Report {
            health: health.clone(),
            expires_at: Instant::now() + timeout,
        };
        if self
            .by_device
            .lock()
            .insert((device.pool, device.name), report)
            .is_none_or(|old| old.health != health)
        {
            self.changed.notify_one();
        }
    }

    fn retain(&self, keep: impl Fn(&Report) -> bool) {
        if self.by_device.lock().extract_if(|_, report| !keep(report)).count() > 0 {
            self.changed.notify_one();
        }
    }
}
