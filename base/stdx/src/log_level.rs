//! The level of the process's log. Whoever sets the log up installs the setter, and any server may call it.

use std::sync::OnceLock;

/// Applies a filter such as `debug` or `info,keelson_kubelet=trace`.
pub type Setter = Box<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// Where upstream's components take a new verbosity by PUT.
pub const PATH: &str = "/debug/flags/v";
/// Of such a request's body.
pub const BODY_BYTES_MAX: usize = 64;

static SETTER: OnceLock<Setter> = OnceLock::new();

/// Only the first call counts.
pub fn install(setter: Setter) {
    let _ = SETTER.set(setter);
}

/// The level for a verbosity of klog.
pub fn for_verbosity(verbosity: u8) -> &'static str {
    match verbosity {
        0..=3 => "info",
        4 | 5 => "debug",
        _ => "trace",
    }
}

/// Applies a filter until the process ends.
pub fn set(filter: &str) -> Result<(), String> {
    SETTER.get().ok_or("this process cannot change its level of logging")?(filter)
}

/// Handles the body of a PUT to [`PATH`]. Returns the status and the text of the response.
pub fn put(body: &[u8]) -> (u16, String) {
    let text = String::from_utf8_lossy(body);
    let verbosity = text.trim().parse().map_err(|_| "use a number from 0 to 255".to_owned());
    match verbosity.and_then(|verbosity| set(for_verbosity(verbosity))) {
        Ok(()) => (
            200,
            format!("successfully set klog.logging.verbosity to {}\n", text.trim()),
        ),
        Err(error) => (400, format!("failed set klog.logging.verbosity: {error}\n")),
    }
}
