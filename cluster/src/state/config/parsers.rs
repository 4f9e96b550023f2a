//! Parses and checks the values of settings.

use keelson_machinery::names;
use keelson_standalone::kubelet;
use keelson_stdx::failure::Result;
use std::net::IpAddr;
use std::path::PathBuf;

/// Makes a path absolute, because the next start may have another working directory.
pub fn absolute(text: &str) -> std::io::Result<PathBuf> {
    std::path::absolute(text)
}

/// Parses the URL or address of an API server into `HOST:PORT`.
pub fn parse_server(text: &str) -> Result<String, &'static str> {
    let rest = text.strip_prefix("https://");
    let authority = rest
        .unwrap_or(text)
        .trim_end_matches('/')
        // Credentials in the URL are never sent, and would appear in messages.
        .rsplit('@')
        .next()
        .unwrap_or_default()
        .parse::<http::uri::Authority>();
    match authority.map_err(|_| "use https://HOST:PORT")? {
        given if given.as_str() != given.host() => Ok(given.to_string()),
        host => Ok(format!("{host}:{}", if rest.is_some() { 443 } else { 6443 })),
    }
}

/// Parses the address of a Unix socket, which is `unix:///PATH` or `/PATH`.
pub fn parse_socket(text: &str) -> Result<PathBuf, &'static str> {
    Some(PathBuf::from(text.strip_prefix("unix://").unwrap_or(text)))
        .filter(|path| path.is_absolute())
        .ok_or("use the absolute path of a socket, such as unix:///run/containerd/containerd.sock")
}

/// Accepts an IP address that other machines can reach.
pub fn parse_address(text: &str) -> Result<IpAddr, &'static str> {
    let is_reachable = |ip: &IpAddr| !(ip.is_loopback() || ip.is_unspecified() || ip.is_multicast());
    text.trim()
        .parse()
        .ok()
        .filter(is_reachable)
        .ok_or("use an IP address that other machines can reach")
}

/// Accepts the value of a label.
pub fn parse_label_value(text: &str) -> Result<String, String> {
    kubelet::label(&format!("role={text}")).map(|(_, value)| value)
}

/// Reads a file's mode.
pub fn parse_mode(text: &str) -> Result<u32, &'static str> {
    u32::from_str_radix(text, 8)
        .ok()
        .filter(|mode| *mode <= 0o777)
        .ok_or("use an octal mode such as 0644")
}

/// Reads a schedule in the machine's time zone.
pub fn parse_cron(text: &str) -> Result<keelson_cron::Schedule, String> {
    let schedule = keelson_cron::Schedule::parse(text, jiff::tz::TimeZone::system())?;
    schedule
        .next(jiff::Timestamp::now())
        .map(|_| schedule)
        .ok_or_else(|| "this time never comes".into())
}

/// The smallest quota. A new cluster has a few megabytes, and the datastore counts its buffers too.
const QUOTA_BYTES_MIN: u64 = 16 << 20;

/// Reads the size of the datastore.
pub fn parse_quota(text: &str) -> Result<u64, String> {
    let bytes = keelson_machinery::quantity::Quantity::parse(text)
        .ok()
        .and_then(|size| u64::try_from(size.value()).ok());
    let bytes = bytes.filter(|bytes| *bytes == 0 || *bytes >= QUOTA_BYTES_MIN);
    bytes.ok_or_else(|| format!("use a size of at least {}Mi, such as 4Gi, or 0", QUOTA_BYTES_MIN >> 20))
}

/// Parses how many snapshots are kept. In k3s, 0 means that none is deleted.
pub fn parse_retention(text: &str) -> Result<u16, &'static str> {
    let count = text.parse().map_err(|_| "use a number up to 65535")?;
    Ok(if count == 0 { u16::MAX } else { count })
}

/// Parses a duration of whole seconds.
pub fn parse_seconds(text: &str) -> Result<u32, &'static str> {
    let duration = if text == "0" { "0s" } else { text }
        .parse::<jiff::SignedDuration>()
        .ok();
    let whole = duration.filter(|duration| duration.subsec_nanos() == 0);
    whole
        .and_then(|duration| duration.as_secs().try_into().ok())
        .ok_or("use a duration such as 12h, 30m or 90s")
}

/// Accepts a DNS subdomain.
pub fn parse_name(text: &str) -> Result<String, &'static str> {
    names::is_host_name(text)
        .then(|| text.to_owned())
        .ok_or("use a DNS name in lowercase")
}

/// Accepts an IP address or a DNS name, which may begin with a wildcard.
pub fn parse_san(text: &str) -> Result<String, &'static str> {
    if text.parse::<IpAddr>().is_err() {
        parse_name(text.strip_prefix("*.").unwrap_or(text))?;
    }
    Ok(text.to_owned())
}

/// Returns a parser that checks a text with `parse`, and keeps the text.
pub fn checked<T, E>(parse: fn(&str) -> Result<T, E>) -> impl Fn(&str) -> Result<String, E> + Clone {
    move |text| parse(text).map(|_| text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals_are_whole_seconds() {
        for (text, seconds) in [
            ("0", Some(0)),
            ("1h30m", Some(5400)),
            ("5", None),
            ("-1h", None),
            ("5ms", None),
            ("9999999h", None),
        ] {
            assert_eq!(parse_seconds(text).ok(), seconds, "{text}");
        }
    }
}
