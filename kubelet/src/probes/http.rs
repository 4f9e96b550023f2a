//! An HTTP GET: 200 to 399 is success (upstream: pkg/probe/http).
use super::{OUTPUT_BYTES_MAX, Outcome};
use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use keelson_net::client::{Route, authority, is_not_tls};
use keelson_net::tls;
use std::time::Duration;
use url::Url;

const REDIRECTS_MAX: usize = 10;
const USER_AGENT: &str = "kube-probe/1.35";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpTarget {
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
    match tokio::time::timeout(timeout, get(target)).await {
        Ok(Ok((200..300, _))) => Outcome::Success,
        Ok(Ok((300..400, body))) => Outcome::Warning(format!(
            "Probe terminated redirects, Response body: {}",
            super::clipped(&body)
        )),
        Ok(Ok((code, _))) => Outcome::Failure(format!("HTTP probe failed with statuscode: {code}")),
        Ok(Err(why)) => Outcome::Failure(format!("Get {:?}: {why}", target.url())),
        Err(_) => Outcome::Failure(format!(
            "Get {:?}: context deadline exceeded (Client.Timeout exceeded while awaiting headers)",
            target.url()
        )),
    }
}

/// The status and the body. Redirects are followed on the same host only; one elsewhere is the answer.
pub async fn get(target: &HttpTarget) -> Result<(u16, Bytes), Failure> {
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
    if Url::parse(location).is_ok() {
        // A whole URL names its host itself.
        next.headers.retain(|(name, _)| !name.eq_ignore_ascii_case("host"));
    }
    Ok(Some(next))
}

async fn once(t: &HttpTarget) -> Result<(u16, Option<String>, Bytes), Failure> {
    // As upstream: a container's certificate is its own affair, and no proxy is used.
    let config = t
        .tls
        .then(|| tls::client_config(&Default::default(), None, tls::trust_anyone()));
    let connected = Route::new(&t.host, t.port, config).connect_http1().await;
    let mut sender = connected.map_err(|error| {
        if is_not_tls(&error) {
            Failure::NotTls
        } else {
            other(error)
        }
    })?;
    let mut request = http::Request::get(&t.path);
    let named = |n: &str| t.headers.iter().any(|(k, _)| k.eq_ignore_ascii_case(n));
    if !named("host") {
        request = request.header("Host", t.authority());
    }
    if !named("user-agent") {
        request = request.header("User-Agent", USER_AGENT);
    }
    if !named("accept") {
        request = request.header("Accept", "*/*");
    }
    request = request.header("Connection", "close");
    for (k, v) in t
        .headers
        .iter()
        .filter(|(k, v)| !(k.eq_ignore_ascii_case("accept") && v.is_empty()))
    {
        request = request.header(k, v);
    }
    let request = request.body(keelson_client::transport::empty()).map_err(other)?;
    let answer = sender.send_request(request).await.map_err(other)?;
    let code = answer.status().as_u16();
    let location = answer
        .headers()
        .get("location")
        .and_then(|l| l.to_str().ok())
        .map(str::to_owned);
    // A body that is too long or cut off does not fail the probe.
    let body = Limited::new(answer.into_body(), OUTPUT_BYTES_MAX).collect().await;
    Ok((code, location, body.map(|body| body.to_bytes()).unwrap_or_default()))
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
}
