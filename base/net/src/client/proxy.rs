//! HTTP and SOCKS5 proxies, and Go's rules for `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`.

use super::{Alpn, BoxError, BoxFuture, Egress, Origin, Route, Stream, authority, http1};
use crate::tls;
use base64::prelude::{BASE64_STANDARD, Engine};
use http::{HeaderValue, Request, Uri, header};
use http_body_util::{BodyExt, Empty};
use hyper_util::client::legacy::connect::proxy::SocksV5;
use hyper_util::rt::TokioIo;
use ipnet::IpNet;
use std::io;
use std::net::IpAddr;
use tower::ServiceExt;

/// Which requests go through which proxy. The default is none.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Proxies {
    http: String,
    https: String,
    /// The value of `NO_PROXY`. `None`: loopback is no exception either.
    exceptions: Option<String>,
    /// How the server, or the proxy for it, is reached.
    pub egress: Egress,
}

impl std::fmt::Debug for Proxies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // The URLs may hold passwords.
        f.debug_struct("Proxies").finish_non_exhaustive()
    }
}

impl Proxies {
    /// From the variables, in upper case or else in lower case.
    pub fn from_env() -> Proxies {
        let var = |name: &str| {
            let mut values = [name, &name.to_lowercase()].map(std::env::var).into_iter().flatten();
            values.find(|value| !value.is_empty()).unwrap_or_default()
        };
        Proxies {
            http: var("HTTP_PROXY"),
            https: var("HTTPS_PROXY"),
            exceptions: Some(var("NO_PROXY").to_lowercase()),
            egress: Egress::default(),
        }
    }

    /// One proxy for all requests.
    pub fn always(url: &str) -> Result<Proxies, String> {
        Proxy::parse(url).map(|_| Proxies {
            http: url.into(),
            https: url.into(),
            exceptions: None,
            egress: Egress::default(),
        })
    }

    pub(super) fn select(&self, origin: &Origin) -> Result<Option<Proxy>, String> {
        let (url, host) = (
            if origin.is_tls { &self.https } else { &self.http },
            origin.host.to_lowercase(),
        );
        let is_loopback = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.to_canonical().is_loopback());
        let is_excepted =
            |list: &String| is_loopback || list.split(',').any(|entry| excepts(entry.trim(), &host, origin.port));
        let is_direct = url.is_empty() || origin.address.is_some() || self.exceptions.as_ref().is_some_and(is_excepted);
        (!is_direct).then(|| Proxy::parse(url)).transpose()
    }
}

/// One entry of `NO_PROXY`: `*`, a range, an address, a domain with its subdomains, or after a dot only these.
fn excepts(entry: &str, host: &str, port: u16) -> bool {
    let ip = host.parse::<IpAddr>().ok();
    if let Ok(range) = entry
        .parse::<IpNet>()
        .or_else(|_| entry.parse::<IpAddr>().map(IpNet::from))
    {
        return ip.is_some_and(|ip| range.contains(&ip));
    }
    let name = match entry.rsplit_once(':') {
        Some((name, only)) if only.parse() == Ok(port) => name.trim_matches(['[', ']']),
        Some(_) => return false,
        None => entry,
    };
    match name.strip_prefix("*.").or(name.strip_prefix('.')) {
        _ if entry == "*" => true,
        _ if ip.is_some() => name.parse().ok() == ip,
        Some(domain) => host.ends_with(&format!(".{domain}")),
        None => !name.is_empty() && (host == name || host.ends_with(&format!(".{name}"))),
    }
}

#[derive(Clone)]
pub(super) struct Proxy(url::Url);

impl Proxy {
    fn parse(text: &str) -> Result<Proxy, String> {
        let whole = if text.contains("://") {
            text.to_owned()
        } else {
            format!("http://{text}")
        };
        let url = url::Url::parse(&whole).map_err(|error| format!("invalid proxy address: {error}"))?;
        match url.scheme() {
            "http" | "https" | "socks5" | "socks5h" => Ok(Proxy(url)),
            other => Err(format!("unsupported proxy scheme {other:?}: use http, https or socks5")),
        }
    }

    /// Whether it takes plain requests with their whole URL, in place of a tunnel.
    pub fn speaks_http(&self) -> bool {
        self.0.scheme().starts_with("http")
    }

    fn login(&self) -> Option<(String, String)> {
        let decode = |text| {
            percent_encoding::percent_decode_str(text)
                .decode_utf8_lossy()
                .into_owned()
        };
        (!self.0.username().is_empty())
            .then(|| (decode(self.0.username()), decode(self.0.password().unwrap_or_default())))
    }

    /// The value of `Proxy-Authorization`.
    pub fn authorization(&self) -> Option<HeaderValue> {
        let (user, password) = self.login()?;
        format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
            .try_into()
            .ok()
    }

    /// A stream that leads to `target`.
    pub async fn open(&self, target: &Route) -> io::Result<Stream> {
        let opened = tokio::time::timeout(target.connect_timeout, Box::pin(self.tunnel(target))).await;
        opened?.map_err(|error| io::Error::other(format!("proxyconnect tcp: {}", keelson_stdx::error_chain(&*error))))
    }

    async fn tunnel(&self, target: &Route) -> Result<Stream, BoxError> {
        // As in Go, a proxy with TLS is verified like the server behind it.
        let system = || tls::client_config(&Default::default(), None, tls::trust_system());
        let tls = (self.0.scheme() == "https").then(|| target.tls.as_ref().map_or_else(system, |(_, tls)| tls.clone()));
        let host = self.0.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let route = Route::new(host, self.0.port_or_known_default().unwrap_or(1080), tls).with_egress(&target.egress);
        let to = authority(&target.host, target.port);
        if !self.speaks_http() {
            let dial = tower::service_fn(move |_: Uri| {
                let route = route.clone();
                async move { route.dial().await.map(TokioIo::new) }
            });
            let mut socks = SocksV5::new(Uri::default(), dial);
            if let Some((user, password)) = self.login() {
                socks = socks.with_auth(user, password);
            }
            // The compiler cannot prove this future `Send` while its type stays visible.
            let opening: BoxFuture<'static, _> = Box::pin(socks.oneshot(format!("https://{to}").parse()?));
            return Ok(opening.await?.into_inner());
        }
        let (stream, _) = route.secure(route.dial().await?, Alpn::Http1).await?;
        if target.tls.is_none() {
            return Ok(stream);
        }
        http_connect(stream, &to, self.authorization()).await
    }
}

/// Asks the HTTP proxy at the other end of `stream` for a connection to `address`.
pub async fn http_connect(
    stream: Stream,
    address: &str,
    authorization: Option<HeaderValue>,
) -> Result<Stream, BoxError> {
    let mut request = Request::connect(address)
        .header(header::HOST, address)
        .body(Empty::new().map_err(Into::into).boxed())?;
    request
        .headers_mut()
        .extend(authorization.map(|value| (header::PROXY_AUTHORIZATION, value)));
    let response = http1(stream).await?.send_request(request).await?;
    if !response.status().is_success() {
        return Err(format!("the proxy responded with {}", response.status()).into());
    }
    Ok(Box::new(TokioIo::new(hyper::upgrade::on(response).await?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_are_read_as_in_go() {
        let list = "corp.example, .svc,*.local,10.0.0.0/8,192.0.2.1,fd00::1,[fd00::2]:443,one.example:8443,,";
        let proxies = Proxies {
            http: String::new(),
            https: "proxy:3128".into(),
            exceptions: Some(list.into()),
            egress: Egress::default(),
        };
        let is_direct = |url: &str| {
            proxies
                .select(&Origin::new(&url.parse().unwrap(), None).unwrap())
                .unwrap()
                .is_none()
        };
        for host in "CORP.example a.corp.example a.b.svc a.local 10.1.2.3 192.0.2.1:1 [fd00::1] [fd00::2] one.example:8443 localhost 127.0.0.2 [::1]".split(' ') {
            assert!(is_direct(&format!("https://{host}")), "{host}");
        }
        for host in "mycorp.example svc local 11.0.0.1 192.0.2.2 [fd00::2]:1 one.example".split(' ') {
            assert!(
                !is_direct(&format!("https://{host}")) && is_direct(&format!("http://{host}")),
                "{host}"
            );
        }
    }
}
