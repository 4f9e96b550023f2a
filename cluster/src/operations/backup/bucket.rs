//! Reads and writes the objects under one prefix of an S3 bucket.

use crate::state::config::table::MasterOptions;
use bytes::Bytes;
use http::{Method, Response};
use http_body_util::{BodyExt, Limited};
use keelson_net::client::{Body, Client, Proxies, Settings};
use keelson_net::tls;
use keelson_stdx::failure::{Context, Failure, Result};
use rusty_s3::actions::{CreateMultipartUpload, ListObjectsV2};
use rusty_s3::{Credentials, S3Action, UrlStyle};
use std::fs::File;
use std::io::Write;
use std::time::Duration;
use tokio::io::AsyncReadExt;

/// The size of one part of an upload. S3 accepts 10,000 parts.
const PART_BYTES: u64 = 8 << 20;
const RESPONSE_BYTES_MAX: usize = 16 << 20;
/// How long a signature is valid.
const SIGNED: Duration = Duration::from_secs(3600);

/// A client of the bucket that the settings name.
pub struct Bucket {
    bucket: rusty_s3::Bucket,
    credentials: Credentials,
    /// The prefix of all objects. It is empty or ends with a slash.
    prefix: String,
    timeout: Duration,
    client: Client,
}

/// Returns the text of an XML element in an error of S3.
fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    xml.split_once(&format!("<{name}>"))?.1.split('<').next()
}

impl Bucket {
    /// Builds the client, without sending a request. `ca` is the server's CA in PEM, for settings that name no file.
    pub fn new(options: &MasterOptions, ca: Option<&str>) -> Result<Bucket> {
        let options = options.clone();
        let missing = |key: &str| Failure::new(format!("S3 needs `etcd-s3-{key}`"));
        let region = options.etcd_s3_region.unwrap_or("us-east-1".into());
        let host = options
            .etcd_s3_endpoint
            .filter(|host| host != "s3.amazonaws.com")
            .unwrap_or(format!("s3.{region}.amazonaws.com"));
        let name = options.etcd_s3_bucket.ok_or_else(|| missing("bucket"))?;
        let style = match options.etcd_s3_bucket_lookup_type.as_deref() {
            Some("dns") => UrlStyle::VirtualHost,
            None | Some("auto") if host.ends_with(".amazonaws.com") && !name.contains('.') => UrlStyle::VirtualHost,
            _ => UrlStyle::Path,
        };
        let scheme = if host.contains("://") {
            ""
        } else if options.etcd_s3_insecure {
            "http://"
        } else {
            "https://"
        };
        let bucket = rusty_s3::Bucket::new(
            format!("{scheme}{host}").parse().context(|| "etcd-s3-endpoint")?,
            style,
            name,
            region,
        );
        let credentials = match (
            options.etcd_s3_access_key.zip(options.etcd_s3_secret_key),
            options.etcd_s3_session_token,
        ) {
            (Some((key, secret)), Some(token)) => Credentials::new_with_token(key, secret, token),
            (Some((key, secret)), None) => Credentials::new(key, secret),
            (None, _) => Credentials::from_env().ok_or_else(|| missing("access-key` and `etcd-s3-secret-key"))?,
        };
        let check = match (options.etcd_s3_endpoint_ca, ca) {
            _ if options.etcd_s3_skip_ssl_verify => tls::trust_anyone(),
            (Some(file), _) => tls::trust_file(&file)?,
            (None, Some(pem)) => tls::trust(keelson_pki::Roots::from_pem(pem.as_bytes())?.into()),
            (None, None) => tls::trust_system(),
        };
        let config = tls::client_config(&Default::default(), None, check);
        let proxies = options
            .etcd_s3_proxy
            .map_or_else(|| Ok(Proxies::from_env()), |url| Proxies::always(&url))?;
        Ok(Bucket {
            bucket: bucket.context(|| "etcd-s3-endpoint")?,
            credentials,
            prefix: options
                .etcd_s3_folder
                .iter()
                .flat_map(|prefix| prefix.split('/'))
                .filter(|part| !part.is_empty())
                .flat_map(|part| [part, "/"])
                .collect(),
            timeout: keelson_stdx::duration::parse(options.etcd_s3_timeout.as_deref().unwrap_or("5m"))?,
            client: Client::new(Settings {
                tls: Box::new(move || Ok(config.clone())),
                server_name: None,
                proxies,
                is_http1_only: true,
            }),
        })
    }

    /// Returns the URL by which the user names an object.
    pub fn url(&self, name: &str) -> String {
        format!("s3://{}/{}{name}", self.bucket.name(), self.prefix)
    }

    async fn send(&self, method: Method, url: String, body: Vec<u8>) -> Result<Response<Body>> {
        let calling = || format!("call S3 at {}", self.bucket.base_url());
        let request = http::Request::builder()
            .method(method)
            .uri(url)
            .header(http::header::CONTENT_LENGTH, body.len())
            .body(Bytes::from(body))
            .context(calling)?;
        let response = tokio::time::timeout(self.timeout, self.client.call(request))
            .await
            .context(calling)?
            .context(calling)?;
        match response.status() {
            status if status.is_success() => Ok(response),
            status => self
                .text(response)
                .await
                .and(Err(Failure::new(status.to_string())))
                .context(calling),
        }
    }

    /// Reads the body of a response. It fails if the body is an error, which S3 may send with status 200.
    async fn text(&self, response: Response<Body>) -> Result<String> {
        let body: keelson_net::client::BoxFuture<'_, _> =
            Box::pin(Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect());
        let body = tokio::time::timeout(self.timeout, body)
            .await
            .context(|| "read the response")?
            .context(|| "read the response")?;
        let xml = String::from_utf8_lossy(&body.to_bytes()).into_owned();
        match element(&xml, "Code") {
            Some(code) => Err(Failure::new(format!(
                "{code}: {}",
                element(&xml, "Message").unwrap_or_default()
            ))),
            None => Ok(xml),
        }
    }

    async fn call(&self, method: Method, url: String, body: Vec<u8>) -> Result<String> {
        self.text(self.send(method, url, body).await?).await
    }

    /// Returns the name and size of each object.
    pub async fn list(&self) -> Result<Vec<(String, u64)>> {
        let mut found = Vec::new();
        let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
        action.with_prefix(&self.prefix);
        action.query_mut().insert("delimiter", "/");
        action.query_mut().remove("encoding-type");
        loop {
            let xml = self.call(Method::GET, action.sign(SIGNED).into(), Vec::new()).await?;
            let page = ListObjectsV2::parse_response(xml).context(|| "parse the list of objects")?;
            found.extend(
                page.contents
                    .iter()
                    .filter_map(|object| Some((object.key.strip_prefix(&self.prefix)?.to_owned(), object.size))),
            );
            let Some(token) = page.next_continuation_token.filter(|token| !token.is_empty()) else {
                return Ok(found);
            };
            action.query_mut().remove("continuation-token");
            action.with_continuation_token(token);
        }
    }

    /// Uploads a file. The object appears only when it is complete.
    pub async fn put(&self, name: &str, file: File) -> Result<()> {
        let key = format!("{}{name}", self.prefix);
        let credentials = Some(&self.credentials);
        let mut file = tokio::fs::File::from_std(file);
        let begun = self
            .call(
                Method::POST,
                self.bucket
                    .create_multipart_upload(credentials, &key)
                    .sign(SIGNED)
                    .into(),
                Vec::new(),
            )
            .await?;
        let begun = CreateMultipartUpload::parse_response(begun).context(|| "begin the upload")?;
        let id = begun.upload_id();
        let mut tags = Vec::new();
        let upload = async {
            for number in 1..=u16::MAX {
                let mut part = Vec::new();
                if (&mut file)
                    .take(PART_BYTES)
                    .read_to_end(&mut part)
                    .await
                    .context(|| "read the backup")?
                    == 0
                {
                    break;
                }
                let response = self
                    .send(
                        Method::PUT,
                        self.bucket
                            .upload_part(credentials, &key, number, id)
                            .sign(SIGNED)
                            .into(),
                        part,
                    )
                    .await?;
                tags.push(
                    response
                        .headers()
                        .get(http::header::ETAG)
                        .and_then(|tag| tag.to_str().ok())
                        .unwrap_or_default()
                        .to_owned(),
                );
            }
            let (url, body) = {
                let action =
                    self.bucket
                        .complete_multipart_upload(credentials, &key, id, tags.iter().map(String::as_str));
                (action.sign(SIGNED), action.body())
            };
            self.call(Method::POST, url.into(), body.into()).await
        };
        let outcome = upload.await;
        if outcome.is_err() {
            // Abort the upload, because its parts would be billed. The first error is the one to report.
            let _ = self
                .call(
                    Method::DELETE,
                    self.bucket
                        .abort_multipart_upload(credentials, &key, id)
                        .sign(SIGNED)
                        .into(),
                    Vec::new(),
                )
                .await;
        }
        outcome.map(drop)
    }

    /// Downloads an object into a file. The writes block the thread.
    pub async fn get(&self, name: &str, mut to: &File) -> Result<()> {
        let key = format!("{}{name}", self.prefix);
        let reading = || format!("download {}", self.url(name));
        let url = self.bucket.get_object(Some(&self.credentials), &key).sign(SIGNED);
        let mut body = self.send(Method::GET, url.into(), Vec::new()).await?.into_body();
        while let Some(frame) = tokio::time::timeout(self.timeout, body.frame())
            .await
            .context(reading)?
        {
            to.write_all(&frame.context(reading)?.into_data().unwrap_or_default())
                .context(reading)?;
        }
        Ok(())
    }

    pub async fn delete(&self, name: &str) -> Result<()> {
        let url = self
            .bucket
            .delete_object(Some(&self.credentials), &format!("{}{name}", self.prefix))
            .sign(SIGNED);
        self.call(Method::DELETE, url.into(), Vec::new()).await.map(drop)
    }
}
