//! A bucket with Object Lock in memory, behind a proxy that fails the requests that a test chooses.

use base64::prelude::{BASE64_STANDARD, Engine};
use md5::{Digest, Md5};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::task::AbortOnDropHandle;

/// A way in which a request fails.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// The server refuses the request with this status and code.
    Error(u16, &'static str),
    /// The connection closes before the server has seen the request.
    LostRequest,
    /// The server acts, and the connection closes before the response.
    LostResponse,
    /// The connection closes in the middle of the response.
    CutResponse,
    /// The connection stays open and silent in the middle of the response.
    StalledResponse,
    /// A byte of the request's body changes on its way.
    DamagedPart,
}

type Faults = Box<dyn FnMut(&Request) -> Option<Fault> + Send>;

pub struct Request {
    pub method: String,
    pub key: String,
    pub query: HashMap<String, String>,
    headers: HashMap<String, String>,
    body: Vec<u8>,
}

#[derive(Default)]
pub struct Contents {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// The parts of each unfinished upload, by the object's key.
    pub uploads: BTreeMap<String, BTreeMap<u32, Vec<u8>>>,
    pub requests: usize,
    pub faults: Option<Faults>,
}

pub struct Server {
    pub address: String,
    pub contents: Arc<Mutex<Contents>>,
    _task: AbortOnDropHandle<()>,
}

struct Response {
    status: u16,
    headers: String,
    body: Vec<u8>,
}

fn success(body: impl Into<Vec<u8>>) -> Response {
    Response {
        status: 200,
        headers: "ETag: \"tag\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n".into(),
        body: body.into(),
    }
}

fn error(status: u16, code: &str) -> Response {
    let xml = format!("<Error><Code>{code}</Code><Message>refused</Message><Token>s3cr3t</Token></Error>");
    Response { status, ..success(xml) }
}

impl Contents {
    fn serve(&mut self, request: Request) -> Response {
        let Request { key, query, .. } = &request;
        let signature = request.headers.get("authorization").cloned().unwrap_or_default();
        if !signature.contains("Credential=access/") {
            return error(403, "AccessDenied");
        }
        match (request.method.as_str(), query.contains_key("uploadId")) {
            ("POST", false) => {
                self.uploads.insert(key.clone(), BTreeMap::new());
                success("<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
            }
            ("PUT", true) => match (request.headers.get("content-md5"), self.uploads.get_mut(key)) {
                (_, None) => error(404, "NoSuchUpload"),
                _ if !signature.contains("content-md5") => error(400, "InvalidRequest"),
                (Some(checksum), Some(parts)) if *checksum == BASE64_STANDARD.encode(Md5::digest(&request.body)) => {
                    parts.insert(query["partNumber"].parse().unwrap(), request.body);
                    success("")
                }
                _ => error(400, "BadDigest"),
            },
            ("POST", true) => match self.uploads.remove(key) {
                None => error(404, "NoSuchUpload"),
                Some(parts) => {
                    self.objects
                        .insert(key.clone(), parts.into_values().flatten().collect());
                    success("<CompleteMultipartUploadResult><ETag>tag</ETag></CompleteMultipartUploadResult>")
                }
            },
            ("DELETE", true) => {
                self.uploads.remove(key);
                success("")
            }
            ("DELETE", false) => {
                self.objects.remove(key);
                success("")
            }
            _ if query.contains_key("list-type") => self.list(query),
            _ => self.download(&request),
        }
    }

    /// Returns a page of two objects.
    fn list(&self, query: &HashMap<String, String>) -> Response {
        let prefix = query.get("prefix").cloned().unwrap_or_default();
        let start: usize = query
            .get("continuation-token")
            .map_or(0, |token| token.parse().unwrap());
        let mut objects = self
            .objects
            .iter()
            .filter(|(key, _)| key.starts_with(&prefix))
            .skip(start);
        let mut xml = String::new();
        for (key, content) in objects.by_ref().take(2) {
            let size = content.len();
            let time = "<LastModified>2026-01-01T00:00:00Z</LastModified>";
            xml += &format!("<Contents><Key>{key}</Key><Size>{size}</Size>{time}</Contents>");
        }
        if objects.next().is_some() {
            xml += &format!("<NextContinuationToken>{}</NextContinuationToken>", start + 2);
        }
        success(format!("<ListBucketResult>{xml}</ListBucketResult>"))
    }

    fn download(&self, request: &Request) -> Response {
        let Some(content) = self.objects.get(&request.key) else {
            return error(404, "NoSuchKey");
        };
        let Some(range) = request.headers.get("range") else {
            return success(content.clone());
        };
        let start: usize = range.split(['=', '-']).nth(1).unwrap().parse().unwrap();
        let mut response = success(&content[start..]);
        response.status = 206;
        response.headers += &format!(
            "Content-Range: bytes {start}-{}/{}\r\n",
            content.len() - 1,
            content.len()
        );
        response
    }
}

async fn read_request(stream: &mut BufReader<TcpStream>) -> io::Result<Request> {
    let mut lines = Vec::new();
    while lines.last().is_none_or(|line| line != "\r\n") {
        let mut line = String::new();
        if stream.read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        lines.push(line);
    }
    let words: Vec<&str> = lines[0].split(' ').collect();
    let url = url::Url::parse(&format!("http://server{}", words[1])).unwrap();
    let headers: HashMap<String, String> = lines[1..]
        .iter()
        .filter_map(|line| line.split_once(':'))
        .map(|(name, value)| (name.to_lowercase(), value.trim().to_owned()))
        .collect();
    let mut body = vec![
        0;
        headers
            .get("content-length")
            .map_or(0, |length| length.parse().unwrap())
    ];
    stream.read_exact(&mut body).await?;
    let key = url.path().trim_start_matches("/backups").trim_start_matches('/');
    Ok(Request {
        method: words[0].into(),
        key: key.replace("%20", " ").replace("%2B", "+"),
        query: url.query_pairs().into_owned().collect(),
        headers,
        body,
    })
}

/// Serves one request. The connection is not reused, so that the HTTP client repeats nothing by itself.
async fn serve(stream: TcpStream, contents: Arc<Mutex<Contents>>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut request = read_request(&mut stream).await?;
    let (fault, response) = {
        let mut contents = contents.lock();
        contents.requests += 1;
        let fault = contents.faults.as_mut().and_then(|faults| faults(&request));
        if fault == Some(Fault::DamagedPart) && request.method == "PUT" {
            request.body[0] ^= 1;
        }
        match fault {
            Some(Fault::LostRequest) => return Ok(()),
            Some(Fault::Error(status, code)) => (fault, error(status, code)),
            _ => (fault, contents.serve(request)),
        }
    };
    let Response { status, headers, body } = response;
    let length = body.len();
    let head = format!("HTTP/1.1 {status} -\r\n{headers}Connection: close\r\nContent-Length: {length}\r\n\r\n");
    let bytes = [head.as_bytes(), &body].concat();
    let sent = match fault {
        Some(Fault::LostResponse) => 0,
        Some(Fault::CutResponse | Fault::StalledResponse) => bytes.len() - length.div_ceil(2).max(1),
        _ => bytes.len(),
    };
    stream.write_all(&bytes[..sent]).await?;
    if fault == Some(Fault::StalledResponse) {
        stream.read_u8().await?;
    }
    Ok(())
}

impl Server {
    pub async fn start() -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let contents = Arc::new(Mutex::new(Contents::default()));
        let shared = contents.clone();
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, shared.clone()));
            }
        });
        Server {
            address,
            contents,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// Lets `faults` decide what happens to each request.
    pub fn fail(&self, faults: impl FnMut(&Request) -> Option<Fault> + Send + 'static) {
        self.contents.lock().faults = Some(Box::new(faults));
    }
}
