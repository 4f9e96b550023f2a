//! Certificates that a member makes for itself, kept in its data folder.

use crate::logs;
use crate::urls::Url;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan, Zoned};
use keelson_pki::{Attribute, Certificate, Name, PrivateKey, Template};
use keelson_stdx::{atomic, io_text};
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Longest validity, years: dates have four digits.
const YEARS_MAX: u64 = 1000;

/// Paths of the two files.
pub struct Made {
    pub cert: String,
    pub key: String,
}

/// The certificate in `folder`; made when there is none, or when it has run out.
pub fn certificate(folder: &Path, urls: &[Url], years: u64) -> Result<Made, String> {
    if years == 0 || years > YEARS_MAX {
        return Err(format!(
            "selfSignedCertValidity is invalid,it should be greater than 0 (and at most {YEARS_MAX} years; \
             --self-signed-cert-validity={years})"
        ));
    }
    let failed = |path: &Path, e: std::io::Error| format!("create {}: {}", path.display(), io_text(&e));
    let folder = std::path::absolute(folder).map_err(|e| failed(folder, e))?;
    let (cert, key) = (folder.join("cert.pem"), folder.join("key.pem"));
    if !(key.exists() && is_good(&cert)) {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&folder)
            .map_err(|e| failed(&folder, e))?;
        make(&cert, &key, urls, years)?;
    }
    let text = |path: &Path| path.to_string_lossy().into_owned();
    Ok(Made {
        cert: text(&cert),
        key: text(&key),
    })
}

/// It is there, and has not run out.
fn is_good(cert: &Path) -> bool {
    Certificate::read(cert).is_ok_and(|certificate| certificate.not_after > Timestamp::now())
}

fn make(cert: &Path, key: &Path, urls: &[Url], years: u64) -> Result<(), String> {
    let now = Zoned::new(Timestamp::now(), TimeZone::UTC);
    let days = i64::try_from(years).unwrap_or(1).saturating_mul(365);
    let end = now
        .checked_add(days.days())
        .map_err(|e| format!("--self-signed-cert-validity: {e}"))?;
    logs::warn("automatically generate certificates")
        .with(
            "certificate-validity-bound-not-after",
            end.strftime("%Y-%m-%dT00:00:00Z").to_string(),
        )
        .log();
    let mut hosts: Vec<String> = urls
        .iter()
        .filter_map(|url| url.host_port().ok())
        .map(|(host, _)| host.to_owned())
        .filter(|host| !host.is_empty())
        .collect();
    hosts.sort();
    hosts.dedup();
    let subject = Name::default().with(Attribute::Organization, ["etcd"]);
    let midnight = |day: &Zoned| day.start_of_day().map_or(day.timestamp(), |start| start.timestamp());
    let template = Template::leaf(
        subject,
        hosts.iter().map(String::as_str),
        [midnight(&now), midnight(&end)],
    );
    let pair = template.self_signed(PrivateKey::generate()?)?;
    // The key first: a certificate without its key would be taken for finished.
    write(key, 0o600, &pair.key.to_pem())?;
    logs::info("created key file")
        .with("path", key.display().to_string())
        .log();
    write(cert, 0o644, &pair.certificate.to_pem())?;
    logs::info("created cert file")
        .with("path", cert.display().to_string())
        .log();
    Ok(())
}

fn write(path: &Path, mode: u32, text: &str) -> Result<(), String> {
    atomic::write(path, text.as_bytes(), mode).map_err(|e| format!("create {}: {}", path.display(), io_text(&e)))
}
