//! Checks a worker's client certificate on disk.

use super::Pki;
use crate::state::data::survey::JOIN_AGAIN;
use crate::state::layout::Layout;
use keelson_pki::{Certificate, KeyPair};
use keelson_stdx::failure::{Failure, Result};

/// Returns the path of the file with the certificate and its key.
pub fn client_file(layout: &Layout) -> std::path::PathBuf {
    layout.pki().join("kubelet-client-current.pem")
}

/// Fails if the CA or the client certificate is missing or damaged. The serving certificate is requested again.
pub fn check(layout: &Layout) -> Result<()> {
    let cert = client_file(layout);
    let key = client_file(layout);
    let checked = Certificate::read(&Pki::of(layout).ca()).and_then(|_| KeyPair::read(&cert, &key).map(drop));
    checked.map_err(|error| Failure::new(format!("{error}: put the file back, or {JOIN_AGAIN}")))
}

/// Fails if the client certificate has expired by this machine's clock.
pub fn check_expiry(layout: &Layout) -> Result<()> {
    let end = Certificate::read(&client_file(layout))?.not_after;
    let now = jiff::Timestamp::now();
    if now < end {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{} has expired at {end}, and it is {now:.0}: set the clock; otherwise {JOIN_AGAIN}",
        client_file(layout).display()
    )))
}
