//! A node's certificates from the cluster's signers: TLS bootstrap, and rotation in the running process.
//!
//! [`ClientCredentials`] is the node's identity towards the API server; [`ServingCertificate`] is what its own port
//! shows. Neither knows the kubelet or its flags.
//!
//! A crash leaves the old certificate or the new one, each with its key. A request that was pending is abandoned, and
//! the cluster's cleaner deletes it.

mod client;
mod request;
mod serving;
mod store;

pub use client::{ClientCredentials, ClientSettings, save_kubeconfig};
pub use serving::ServingCertificate;

use keelson_stdx::Backoff;
use keelson_stdx::failure::Failure;
use std::time::Duration;

const RETRY: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(32));
/// Timers stand still while the machine is suspended, so a long wait reads the clock this often.
const CLOCK_CHECK_SECONDS: u64 = 60;

/// Failed requests for a client certificate, and for a serving one. Renewals begin before the kubelet and outlive it.
pub(crate) static RENEWAL_ERRORS: std::sync::LazyLock<[keelson_metrics::Counter; 2]> =
    std::sync::LazyLock::new(Default::default);

/// The certificates that the node has in files, each after `client` or `server`.
pub(crate) fn in_use(options: &crate::Options) -> Vec<(&'static str, keelson_pki::Certificate)> {
    let files = [("client", &options.client_cert), ("server", &options.tls_cert)];
    files
        .into_iter()
        .filter_map(|(role, file)| Some((role, keelson_pki::Certificate::read(file).ok()?)))
        .collect()
}

fn now() -> i64 {
    jiff::Timestamp::now().as_second()
}

/// Sleeps until the wall clock shows that Unix time.
async fn sleep_until(moment: i64) {
    while let Ok(left @ 1..) = u64::try_from(moment.saturating_sub(now())) {
        tokio::time::sleep(Duration::from_secs(left.min(CLOCK_CHECK_SECONDS))).await;
    }
}

/// Pauses between requests. A success pauses too: a signer near its own expiry issues certificates that are due at
/// once, and must not be flooded.
async fn pause(backoff: &mut Backoff, what: &str, outcome: Result<(), Failure>) {
    match outcome {
        Ok(()) => tracing::info!("received a new {what} certificate"),
        Err(error) => {
            RENEWAL_ERRORS[usize::from(what != "client")].inc();
            tracing::warn!(%error, "request a {what} certificate");
        }
    }
    tokio::time::sleep(backoff.next_pause()).await;
}
