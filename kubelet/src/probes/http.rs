//! An HTTP GET: 200 to 399 is success (upstream: pkg/probe/http).
use super::{OUTPUT_BYTES_MAX, Outcome};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use keelson_net::client::{Alpn, Route, authority, is_not_tls};
use keelson_net::tls;
use std::time::Duration;
use tokio::time::timeout_at;
use url::Url;

const REDIRECTS_MAX: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpTarget {
    /// The user agent, unless the headers name one.
    pub user_agent: String,
    pub tls: bool,
    pub host: String,
    pub port: u16,
    /// With its query.
    pub path: String,
    pub headers: Vec<(String, String)>,
}

/// Why a request got no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// The server does not speak TLS: plain HTTP, most likely.
    #[error("http: server gave HTTP response to HTTPS client")]
    NotTls,
    #[error("{0}")]
    Other(String),
}

fn other(e: impl std::fmt::Display) -> Failure {
    Failure::Other(e.to_string())
}

impl HttpTarget {
    pub fn authority(&self) -> String {
        authority(&self.host, self.port)
    }
    fn url(&self) -> String {
        format!(
            "{}://{}{}",
            if self.tls { "https" } else { "http" },
            self.authority(),
            self.path
        )
    }
}

pub async fn probe(target: &HttpTarget, timeout: Duration) -> Outcome {
    let deadline = tokio::time::Instant::now() + timeout;
    let late = "context deadline exceeded (Client.Timeout exceeded while awaiting headers)";
    let (code, body) = match timeout_at(deadline, send(target))
        .await
        .unwrap_or_else(|_| Err(other(late)))
    {
        Ok(response) => response,
        Err(why) => return Outcome::Failure(format!("Get {:?}: {why}", target.url())),
    };
    // A body that breaks off or stalls counts neither for nor against the container.
    let late = "context deadline exceeded (Client.Timeout or context cancellation while reading body)";
    match (
        code,
        timeout_at(deadline, read_start(body))
            .await
            .unwrap_or_else(|_| Err(other(late))),
    ) {
        (_, Err(why)) => Outcome::Error(why.to_string()),
        (200..300, _) => Outcome::Success,
        (300..400, Ok(body)) => Outcome::Warning(format!("Probe terminated redirects, Response body: {body}")),
        _ => Outcome::Failure(format!("HTTP probe failed with statuscode: {code}")),
    }
}

/// Returns when the response has ended, in whatever way.
pub async fn get(target: &HttpTarget) -> Result<(), Failure> {
    read_start(send(target).await?.1).await.map(drop).or(Ok(()))
}

async fn read_start(mut body: Incoming) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    while bytes.len() < OUTPUT_BYTES_MAX
        && let Some(frame) = body.frame().await
    {
        bytes.extend_from_slice(&frame.map_err(other)?.into_data().unwrap_or_default());
    }
    Ok(super::clipped(&bytes))
}

/// The status and the body. Redirects are followed on the same host only; one elsewhere is the response.
async fn send(target: &HttpTarget) -> Result<(u16, Incoming), Failure> {
    let mut at = target.clone();
    for _ in 0..REDIRECTS_MAX {
        let (code, location, body) = once(&at).await?;
        let next = match location {
            Some(l) if matches!(code, 301 | 302 | 303 | 307 | 308) => follow(&at, &l)?,
            _ => None,
        };
        match next {
            Some(next) => at = next,
            None => return Ok((code, body)),
        }
    }
    Err(Failure::Other(format!("stopped after {REDIRECTS_MAX} redirects")))
}

/// Where a redirect leads: any reference, resolved against the place that gave it (RFC 3986, 5). `None` is elsewhere.
fn follow(at: &HttpTarget, location: &str) -> Result<Option<HttpTarget>, Failure> {
    let wrong = |e: url::ParseError| Failure::Other(format!("failed to parse Location header {location:?}: {e}"));
    let base = Url::parse(&at.url()).map_err(wrong)?;
    let to = base.join(location).map_err(wrong)?;
    if to.host() != base.host() {
        return Ok(None);
    }
    let Some(port) = to.port_or_known_default() else {
        return Err(Failure::Other(format!("unsupported protocol scheme {:?}", to.scheme())));
    };
    let mut next = HttpTarget {
        tls: to.scheme() == "https",
        port,
        path: match to.query() {
            Some(query) => format!("{}?{query}", to.path()),
            None => to.path().to_owned(),
        },
        ..at.clone()
    };
    if (next.tls || !at.tls) && !at.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("referer")) {
        next.headers.push(("Referer".into(), at.url()));
    }
    if Url::parse(location).is_ok() {
        // A whole URL names its host itself.
        next.headers.retain(|(name, _)| !name.eq_ignore_ascii_case("host"));
    }
    Ok(Some(next))
}

async fn once(t: &HttpTarget) -> Result<(u16, Option<String>, Incoming), Failure> {
    // As upstream: a container's certificate is its own affair, and no proxy is used.
    let config = t
        .tls
        .then(|| tls::client_config(&Default::default(), None, tls::trust_anyone()));
    let connected = Route::new(&t.host, t.port, config).connect(Alpn::Http1).await;
    let (stream, _) = connected.map_err(|error| {
        if is_not_tls(&error) {
            Failure::NotTls
        } else {
            other(error)
        }
    })?;
    let mut sender = keelson_net::client::lenient_http1(stream).await.map_err(other)?;
    let first = |name: &str| {
        t.headers
            .iter()
            .find(|(k, _)| k.eq_ignore_ascii_case(name))
            .map(|(_, v)| v.trim())
    };
    let host = first("host")
        .filter(|host| !host.is_empty())
        .map_or_else(|| t.authority(), str::to_owned);
    let mut request = http::Request::get(&t.path).header("Host", host);
    // An empty value removes these two.
    for (name, value) in [
        ("User-Agent", first("user-agent").unwrap_or(&t.user_agent)),
        ("Accept", first("accept").map_or("*/*", |_| "")),
    ] {
        if !value.is_empty() {
            request = request.header(name, value);
        }
    }
    for (name, value) in &t.headers {
        match name.to_ascii_lowercase().as_str() {
            "host" | "user-agent" | "content-length" | "transfer-encoding" | "trailer" => {}
            "accept" if first("accept") == Some("") => {}
            _ => request = request.header(name, value.trim()),
        }
    }
    if first("connection") != Some("close") {
        request = request.header("Connection", "close");
    }
    let request = request.body(keelson_client::transport::empty()).map_err(other)?;
    let answer = sender.send_request(request).await.map_err(other)?;
    let code = answer.status().as_u16();
    let location = answer
        .headers()
        .get("location")
        .and_then(|l| l.to_str().ok())
        .map(str::to_owned);
    Ok((code, location, answer.into_body()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    /// Answers one connection after another; gives back the first lines of what it was asked.
    async fn server(answers: Vec<&'static str>) -> (HttpTarget, tokio::task::JoinHandle<Vec<String>>) {
        let l = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = l.local_addr().unwrap().port();
        let asked = tokio::spawn(async move {
            let mut asked = Vec::new();
            for a in answers {
                let (mut s, _) = l.accept().await.unwrap();
                let mut buffer = [0u8; 2048];
                let n = s.read(&mut buffer).await.unwrap_or(0);
                let text = String::from_utf8_lossy(&buffer[..n]).into_owned();
                asked.push(text.lines().next().unwrap_or_default().to_owned());
                s.write_all(a.as_bytes()).await.unwrap();
            }
            asked
        });
        let target = HttpTarget {
            user_agent: "kube-probe/1.35".into(),
            tls: false,
            host: "127.0.0.1".into(),
            port,
            path: "/x/y?z=1".into(),
            headers: vec![],
        };
        (target, asked)
    }

    const BOUND: Duration = Duration::from_secs(5);
    const OK: &str = "HTTP/1.1 200 x\r\ncontent-length: 2\r\n\r\nok";
    const BROKEN: &str = "HTTP/1.1 500 x\r\ncontent-length: 0\r\n\r\n";

    #[tokio::test]
    async fn codes_and_redirects() {
        let failed = Outcome::Failure("HTTP probe failed with statuscode: 500".into());
        let (t, _) = server(vec![BROKEN]).await;
        assert_eq!(probe(&t, BOUND).await, failed);
        let (t, _) = server(vec!["HTTP/1.1 200 x\r\ncontent-length: 9\r\n\r\ncut"]).await;
        assert!(matches!(probe(&t, BOUND).await, Outcome::Error(_)));
        for (answer, then, asked) in [
            (
                "HTTP/1.1 302 x\r\nlocation: /login\r\ncontent-length: 0\r\n\r\n",
                OK,
                "GET /login HTTP/1.1",
            ),
            (
                "HTTP/1.1 302 x\r\nlocation: login\r\ncontent-length: 0\r\n\r\n",
                BROKEN,
                "GET /x/login HTTP/1.1",
            ),
            (
                "HTTP/1.1 307 x\r\nlocation: ?a=b\r\ncontent-length: 0\r\n\r\n",
                OK,
                "GET /x/y?a=b HTTP/1.1",
            ),
        ] {
            let (t, lines) = server(vec![answer, then]).await;
            let wanted = if then == OK { Outcome::Success } else { failed.clone() };
            assert_eq!(probe(&t, BOUND).await, wanted, "{answer}");
            assert_eq!(lines.await.unwrap(), ["GET /x/y?z=1 HTTP/1.1", asked]);
        }
        // Where somebody else would answer, the redirect itself is the answer; and not every 3xx is one.
        for last in [
            "HTTP/1.1 302 x\r\nlocation: http://elsewhere/\r\ncontent-length: 0\r\n\r\n",
            "HTTP/1.1 304 x\r\nlocation: /login\r\n\r\n",
        ] {
            let (t, lines) = server(vec![last]).await;
            assert!(matches!(probe(&t, BOUND).await, Outcome::Warning(_)), "{last}");
            assert_eq!(lines.await.unwrap().len(), 1);
        }
        let (t, _) = server(vec![
            "HTTP/1.1 302 x\r\nlocation: http://[\r\ncontent-length: 0\r\n\r\n",
        ])
        .await;
        assert!(matches!(probe(&t, BOUND).await, Outcome::Failure(why) if why.contains("failed to parse Location")));
    }

    #[tokio::test]
    async fn a_server_without_tls_is_told_from_a_broken_one() {
        let (mut t, _) = server(vec!["HTTP/1.1 400 x\r\ncontent-length: 0\r\n\r\n"]).await;
        t.tls = true;
        assert_eq!(get(&t).await, Err(Failure::NotTls));
        let (mut t, _) = server(vec![""]).await;
        t.tls = true;
        assert!(matches!(get(&t).await, Err(Failure::Other(_))));
    }

    #[tokio::test]
    async fn tls_may_end_without_close_notify() {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let (certificate, key) = (made.cert.pem(), made.signing_key.serialize_pem());
        let pair = keelson_pki::KeyPair::from_pem(certificate.as_bytes(), key.as_bytes()).unwrap();
        let config = tls::server_config(&Default::default(), pair.into(), tls::Clients::Ignore);
        for (response, is_whole) in [
            ("HTTP/1.0 200 x\r\n\r\nok", true),
            ("HTTP/1.0 200 x\r\ncontent-length: 9\r\n\r\ncut", false),
        ] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let target = HttpTarget {
                user_agent: "kube-probe/1.35".into(),
                tls: true,
                host: "127.0.0.1".into(),
                port: listener.local_addr().unwrap().port(),
                path: "/".into(),
                headers: vec![],
            };
            let serve = async {
                let (tcp, _) = listener.accept().await.unwrap();
                let mut stream = tls::accept(tcp, |_| Ok(config.clone())).await.unwrap();
                assert!(stream.read(&mut [0; 2048]).await.unwrap() > 0);
                stream.write_all(response.as_bytes()).await.unwrap();
                stream.flush().await.unwrap();
            };
            let (outcome, ()) = tokio::join!(probe(&target, BOUND), serve);
            assert_eq!(outcome == Outcome::Success, is_whole, "{outcome:?}");
        }
    }
}
