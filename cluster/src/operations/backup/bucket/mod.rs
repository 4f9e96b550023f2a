//! Reads and writes the objects under one prefix of an S3 bucket.
//!
//! The `object_store` library speaks the protocol, repeats failed requests and resumes downloads. [`transport`] signs
//! its requests and sends them.

mod transport;

use crate::state::config::table::MasterOptions;
use futures::TryStreamExt;
use keelson_net::client::{Client, Proxies, Settings};
use keelson_net::tls;
use keelson_stdx::Secret;
use keelson_stdx::failure::{Context, Failure, Result};
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential};
use object_store::path::Path;
use object_store::{BackoffConfig, GetOptions, GetRange, MultipartUpload, ObjectStore, ObjectStoreExt, RetryConfig};
use std::fs::File;
use std::io::Write;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use transport::Transport;

/// The smallest size of one part of an upload.
const PART_BYTES_MIN: u64 = 8 << 20;
/// The number of parts that S3 accepts.
const PARTS_MAX: u64 = 10_000;
/// How often a request is repeated.
const RETRIES_MAX: usize = 9;
/// The shortest and the longest pause before a request is repeated.
const PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];
/// How long the deletion of an unfinished upload may take. A user who has pressed Ctrl-C waits for it.
const ABORT_TIMEOUT: Duration = Duration::from_secs(10);

/// A client of the bucket that the settings name.
pub struct Bucket {
    store: AmazonS3,
    name: String,
    /// The directory of all objects, which may be the bucket's root.
    prefix: Path,
    part_bytes_min: u64,
}

/// Returns the URL of the bucket's server, and whether its host name includes the bucket's name.
fn endpoint(options: &MasterOptions, name: &str, region: &str) -> Result<(url::Url, bool)> {
    let host = match options.etcd_s3_endpoint.as_ref().map(Secret::expose) {
        None | Some("s3.amazonaws.com") => format!("s3.{region}.amazonaws.com"),
        Some(host) => host.to_owned(),
    };
    let is_virtual_host = match options.etcd_s3_bucket_lookup_type.as_deref() {
        Some("dns") => true,
        None | Some("auto") => host.ends_with(".amazonaws.com") && !name.contains('.'),
        Some(_) => false,
    };
    let default_scheme = if options.etcd_s3_insecure { "http" } else { "https" };
    let (scheme, host) = host.split_once("://").unwrap_or((default_scheme, &host));
    // Credentials in the URL are never sent, and would appear in error messages.
    let host = host.rsplit('@').next().unwrap_or(host);
    let url = if is_virtual_host {
        format!("{scheme}://{name}.{host}")
    } else {
        format!("{scheme}://{host}")
    };
    Ok((url.parse().context(|| "etcd-s3-endpoint")?, is_virtual_host))
}

fn credential(options: &MasterOptions) -> Option<AwsCredential> {
    if let Some((key, secret)) = options
        .etcd_s3_access_key
        .as_ref()
        .zip(options.etcd_s3_secret_key.as_ref())
    {
        return Some(AwsCredential {
            key_id: key.expose().to_owned(),
            secret_key: secret.expose().to_owned(),
            token: options
                .etcd_s3_session_token
                .as_ref()
                .map(|token| token.expose().to_owned()),
        });
    }
    Some(AwsCredential {
        key_id: std::env::var("AWS_ACCESS_KEY_ID").ok()?,
        secret_key: std::env::var("AWS_SECRET_ACCESS_KEY").ok()?,
        token: std::env::var("AWS_SESSION_TOKEN").ok(),
    })
}

fn http_client(options: &MasterOptions, ca: Option<&str>) -> Result<Client> {
    let check = match (&options.etcd_s3_endpoint_ca, ca) {
        _ if options.etcd_s3_skip_ssl_verify => tls::trust_anyone(),
        (Some(file), _) => tls::trust_file(file)?,
        (None, Some(pem)) => tls::trust(keelson_pki::Roots::from_pem(pem.as_bytes())?.into()),
        (None, None) => tls::trust_system(),
    };
    let config = tls::client_config(&Default::default(), None, check);
    let proxies = match options.etcd_s3_proxy.as_ref().map(Secret::expose) {
        None => Proxies::from_env(),
        Some("none") => Proxies::default(),
        Some(url) => Proxies::always(url)?,
    };
    Ok(Client::new(Settings {
        tls: Box::new(move || Ok(config.clone())),
        server_name: None,
        proxies,
        is_http1_only: true,
    }))
}

impl Bucket {
    /// Builds the client, without sending a request. `ca` is the server's CA in PEM, for settings that name no file.
    pub fn new(options: &MasterOptions, ca: Option<&str>) -> Result<Bucket> {
        Bucket::with_pauses(options, ca, PAUSES)
    }

    fn with_pauses(options: &MasterOptions, ca: Option<&str>, [shortest, longest]: [Duration; 2]) -> Result<Bucket> {
        let missing = |key: &str| Failure::new(format!("S3 needs `etcd-s3-{key}`"));
        let name = options.etcd_s3_bucket.clone().ok_or_else(|| missing("bucket"))?;
        let region = options.etcd_s3_region.as_deref().unwrap_or("us-east-1");
        let (url, is_virtual_host) = endpoint(options, &name, region)?;
        let timeout = keelson_stdx::duration::parse(options.etcd_s3_timeout.as_deref().unwrap_or("5m"))?;
        let transport = Transport {
            credential: credential(options)
                .map(Arc::new)
                .ok_or_else(|| missing("access-key` and `etcd-s3-secret-key"))?,
            region: region.to_owned(),
            timeout,
            client: Arc::new(http_client(options, ca)?),
        };
        let retry = RetryConfig {
            backoff: BackoffConfig {
                init_backoff: shortest,
                max_backoff: longest,
                base: 2.0,
            },
            max_retries: RETRIES_MAX,
            // A server that never responds is tried three times.
            retry_timeout: timeout.saturating_mul(2).saturating_add(longest * RETRIES_MAX as u32),
        };
        let store = AmazonS3Builder::new()
            .with_bucket_name(&name)
            .with_region(region)
            .with_endpoint(url.as_str().trim_end_matches('/'))
            .with_virtual_hosted_style_request(is_virtual_host)
            .with_allow_http(true)
            // The transport signs. Without keys, the library would look for a cloud's metadata service.
            .with_skip_signature(true)
            .with_access_key_id("unused")
            .with_secret_access_key("unused")
            .with_disable_bulk_delete(true)
            .with_retry(retry)
            .with_http_connector(transport)
            .build();
        let directories = options.etcd_s3_folder.iter().flat_map(|prefix| prefix.split('/'));
        let directories: Vec<&str> = directories.filter(|directory| !directory.is_empty()).collect();
        Ok(Bucket {
            store: store.context(|| "the settings of S3")?,
            name,
            prefix: Path::parse(directories.join("/")).context(|| "etcd-s3-folder")?,
            part_bytes_min: PART_BYTES_MIN,
        })
    }

    /// Returns the URL by which the user names an object.
    pub fn url(&self, name: &str) -> String {
        let separator = if self.prefix.as_ref().is_empty() { "" } else { "/" };
        format!("s3://{}/{}{separator}{name}", self.name, self.prefix)
    }

    fn path(&self, name: &str) -> Result<Path> {
        Path::parse(format!("{}/{name}", self.prefix)).context(|| self.url(name))
    }

    /// Returns the failure of an operation on an object, in the words of the server.
    fn failure(&self, doing: &str, name: &str, error: &object_store::Error) -> Failure {
        Failure::new(format!("{doing} {}: {}", self.url(name), transport::describe(error)))
    }

    /// Returns the name and size of each object.
    pub async fn list(&self) -> Result<Vec<(String, u64)>> {
        let listed = self.store.list_with_delimiter(Some(&self.prefix)).await;
        let objects = listed.map_err(|error| self.failure("list", "", &error))?.objects;
        Ok(objects
            .iter()
            .filter_map(|object| Some((object.location.filename()?.to_owned(), object.size)))
            .collect())
    }

    /// Uploads a file. The object appears only when it is complete.
    pub async fn put(&self, name: &str, file: File) -> Result<()> {
        self.put_until(name, file, std::future::pending()).await
    }

    /// Uploads a file, unless `interruption` returns first. The parts that have arrived are then deleted.
    pub async fn put_until(
        &self,
        name: &str,
        file: File,
        interruption: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let path = self.path(name)?;
        let size = file.metadata().context(|| "read the backup")?.len();
        let begun = self.store.put_multipart(&path).await;
        let mut upload = begun.map_err(|error| self.failure("upload", name, &error))?;
        let sending = self.put_and_complete(name, file, size, &mut *upload);
        let outcome = tokio::select! {
            outcome = sending => outcome,
            signal = interruption => signal.and(Err(Failure::new("the upload was interrupted"))),
        };
        let Err(failure) = outcome else { return Ok(()) };
        // The parts would be billed.
        match tokio::time::timeout(ABORT_TIMEOUT, upload.abort()).await {
            Ok(Ok(()) | Err(object_store::Error::NotFound { .. })) => Err(failure),
            _ => Err(Failure::new(format!(
                "{failure}; its parts could not be deleted: abort the incomplete multipart upload in the bucket"
            ))),
        }
    }

    async fn put_and_complete(
        &self,
        name: &str,
        file: File,
        size: u64,
        upload: &mut dyn MultipartUpload,
    ) -> Result<()> {
        self.put_parts(name, file, size, upload).await?;
        if let Err(error) = upload.complete().await {
            // If only the response was lost, the repeated request finds that the upload no longer exists.
            let listed = self.list().await.unwrap_or_default();
            if !listed.contains(&(name.to_owned(), size)) {
                return Err(self.failure("upload", name, &error));
            }
        }
        Ok(())
    }

    async fn put_parts(&self, name: &str, file: File, size: u64, upload: &mut dyn MultipartUpload) -> Result<()> {
        let part_bytes = self.part_bytes_min.max(size.div_ceil(PARTS_MAX));
        let mut file = tokio::fs::File::from_std(file);
        loop {
            let mut part = Vec::new();
            let read = (&mut file).take(part_bytes).read_to_end(&mut part).await;
            if read.context(|| "read the backup")? == 0 {
                return Ok(());
            }
            let sent = upload.put_part(part.into()).await;
            sent.map_err(|error| self.failure("upload", name, &error))?;
        }
    }

    /// Downloads an object into a file. The writes block the thread.
    ///
    /// The library counts its retries over a whole download. So a download that has advanced begins anew where it
    /// stands, and a large object arrives over a poor link too.
    pub async fn get(&self, name: &str, mut file: &File) -> Result<()> {
        let path = self.path(name)?;
        let mut options = GetOptions::default();
        let mut written = 0;
        loop {
            let begun = self.store.get_opts(&path, options.clone()).await;
            let object = begun.map_err(|error| self.failure("download", name, &error))?;
            options.if_match = object.meta.e_tag.clone();
            let written_before = written;
            let mut chunks = object.into_stream();
            let error = loop {
                match chunks.try_next().await {
                    Ok(Some(chunk)) => {
                        file.write_all(&chunk).context(|| format!("save {}", self.url(name)))?;
                        written += chunk.len() as u64;
                    }
                    Ok(None) => return Ok(()),
                    Err(error) => break error,
                }
            };
            if written == written_before {
                return Err(self.failure("download", name, &error));
            }
            options.range = Some(GetRange::Offset(written));
        }
    }

    /// Deletes an object, if it exists.
    pub async fn delete(&self, name: &str) -> Result<()> {
        match self.store.delete(&self.path(name)?).await {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failure("delete", name, &error)),
        }
    }
}

#[cfg(test)]
mod tests;
