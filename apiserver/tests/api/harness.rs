//! A server over the embedded store, in a folder of its own, and the ways in.
use super::{ACCOUNTS, named};
use http::{Method, Request};
use http_body_util::BodyExt;
use keelson_apiserver::{Access, Limits, Options, Server, streaming};
use keelson_client::Transport;
use keelson_client::config::{Auth, Config, Source};
use keelson_client::net::NetTransport;
use keelson_machinery::{codec, meta, resources};
use keelson_proto::etcdserverpb::RangeRequest;
use keelson_storage::{Storage, etcd_client};
use keelson_upstream::{Features, KubernetesVersion};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use serde_json::Value;
use std::borrow::Cow;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// A wait that a test may take before it is a failure.
pub const WAIT_MAX: Duration = Duration::from_secs(60);
pub const JSON: &str = "application/json";
pub const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";
pub const TABLE: &str = "application/json;as=Table;v=v1;g=meta.k8s.io";

/// Waits for a condition.
pub async fn until(what: &str, holds: impl AsyncFn() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(WAIT_MAX, wait).await.expect(what);
}

pub struct Cluster {
    pub dir: tempfile::TempDir,
    store: keelson_kvstore::Server,
    pub server: Server,
    pub options: Options,
}

/// Where the server's objects are.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Store {
    /// In the server's process.
    Embedded,
    /// Behind a socket, as etcd is.
    Remote,
}

pub struct Answer {
    pub code: u16,
    pub headers: http::HeaderMap,
    pub body: Vec<u8>,
}

impl Answer {
    pub fn text(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.body)
    }
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("{}", self.text()))
    }
    /// The tree of an answer that must have succeeded.
    pub fn ok(self) -> Value {
        assert!(self.code < 300, "{}: {}", self.code, self.text());
        self.json()
    }
    /// Code and message of an answer that must have failed.
    pub fn err(self) -> (u16, String) {
        let v = self.json();
        assert!(self.code >= 300, "{v}");
        (self.code, v["message"].as_str().unwrap_or_default().to_owned())
    }
    /// The message of an answer that must have failed with `code`.
    #[track_caller]
    pub fn refusal(self, code: u16) -> String {
        let (found, message) = self.err();
        assert_eq!(found, code, "{message:.1000}");
        message
    }
    /// It must have failed with `code`, and with `words` in its message.
    #[track_caller]
    pub fn assert_refused(self, code: u16, words: &str) {
        let message = self.refusal(code);
        assert!(message.contains(words), "{message:.1000}");
    }
}

/// The texts of the `Warning` headers.
pub fn warnings(answer: &Answer) -> Vec<String> {
    let all = answer.headers.get_all("warning").iter();
    let text = |v: &http::HeaderValue| {
        let text = v.to_str().unwrap().strip_prefix("299 - \"").unwrap();
        let text = text.strip_suffix('"').unwrap();
        text.replace("\\\"", "\"").replace("\\\\", "\\")
    };
    all.map(text).collect()
}

/// The names of the items of a list.
pub fn names(list: &Value) -> Vec<&str> {
    list["items"].as_array().unwrap().iter().map(meta::name).collect()
}

/// An object of a built-in kind as protobuf, in its envelope.
pub fn protobuf(object: &Value) -> Vec<u8> {
    let (api_version, kind) = (object["apiVersion"].as_str().unwrap(), object["kind"].as_str().unwrap());
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    let (mut raw, mut value) = (Vec::new(), Vec::new());
    codec::value_to_proto(resources::type_of(group, version, kind).unwrap(), object, &mut raw).unwrap();
    codec::wrap_envelope(api_version, kind, &raw, &mut value);
    value
}

/// The result of a future that must not take longer than [`WAIT_MAX`].
pub async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(WAIT_MAX, future).await.unwrap()
}

/// A client under one identity.
#[derive(Clone)]
pub struct User(pub Arc<dyn Transport>);

impl User {
    /// A client over TLS that trusts the authority in `dir`.
    pub fn remote(dir: &Path, address: SocketAddr, auth: Auth) -> User {
        let mut config = Config::new(format!("https://{address}"));
        config.ca = Some(Source::File(dir.join("ca.pem")));
        config.auth = auth;
        User(Arc::new(NetTransport::new(config).unwrap()))
    }
    /// The same with the administrator's certificate.
    pub fn remote_admin(dir: &Path, address: SocketAddr) -> User {
        let [certificate, key] = ["admin.pem", "admin.key"].map(|name| Source::File(dir.join(name)));
        User::remote(dir, address, Auth::ClientCertificate { certificate, key })
    }
    pub async fn send(&self, method: Method, path: &str, headers: &[(&str, &str)], body: Vec<u8>) -> Answer {
        let mut request = Request::builder().method(method).uri(path);
        for (k, v) in headers {
            request = request.header(*k, *v);
        }
        let request = request.body(keelson_client::transport::full(body)).unwrap();
        let answer = in_time(self.0.send(request)).await.unwrap();
        let (head, body) = answer.into_parts();
        let body = in_time(body.collect()).await.unwrap();
        Answer {
            code: head.status.as_u16(),
            headers: head.headers,
            body: body.to_bytes().to_vec(),
        }
    }
    pub async fn get(&self, path: &str) -> Answer {
        self.get_as(path, JSON).await
    }
    pub async fn get_as(&self, path: &str, accept: &str) -> Answer {
        self.send(Method::GET, path, &[("accept", accept)], Vec::new()).await
    }
    async fn write(&self, method: Method, path: &str, content_type: &str, body: &Value) -> Answer {
        let headers = [("content-type", content_type)];
        self.send(method, path, &headers, body.to_string().into()).await
    }
    pub async fn post(&self, path: &str, object: Value) -> Answer {
        self.write(Method::POST, path, JSON, &object).await
    }
    /// A POST that must succeed.
    pub async fn create(&self, path: &str, object: Value) -> Value {
        self.post(path, object).await.ok()
    }
    pub async fn put(&self, path: &str, object: Value) -> Answer {
        self.write(Method::PUT, path, JSON, &object).await
    }
    /// `kind` is `json`, `merge` or `strategic-merge`.
    pub async fn patch(&self, path: &str, kind: &str, patch: Value) -> Answer {
        let kind = format!("application/{kind}-patch+json");
        self.write(Method::PATCH, path, &kind, &patch).await
    }
    /// A merge patch that must succeed.
    pub async fn merge(&self, path: &str, patch: Value) -> Value {
        self.patch(path, "merge", patch).await.ok()
    }
    /// A server-side apply; the query of `path` names the manager.
    pub async fn apply(&self, path: &str, object: &Value) -> Answer {
        self.write(Method::PATCH, path, "application/apply-patch+yaml", object)
            .await
    }
    /// A DELETE with `DeleteOptions` as its body.
    pub async fn delete_with(&self, path: &str, options: Value) -> Answer {
        self.write(Method::DELETE, path, JSON, &options).await
    }
    /// The page of metrics.
    pub async fn metrics(&self) -> String {
        String::from_utf8(self.get("/metrics").await.body).unwrap()
    }
    /// Waits until a GET is answered with `code`.
    pub async fn until_code(&self, path: &str, code: u16) {
        let what = format!("{path} answers {code}");
        until(&what, async || self.get(path).await.code == code).await;
    }
    pub async fn delete(&self, path: &str) -> Answer {
        self.send(Method::DELETE, path, &[], Vec::new()).await
    }
    pub async fn watch(&self, path: &str) -> Watch {
        let request = Request::get(path)
            .header("accept", JSON)
            .body(keelson_client::transport::empty())
            .unwrap();
        let answer = in_time(self.0.send(request)).await.unwrap();
        assert_eq!(answer.status(), 200, "{path}");
        Watch {
            body: answer.into_body(),
            buffer: Vec::new(),
        }
    }
}

/// Lines of a JSON watch.
pub struct Watch {
    body: keelson_client::Body,
    buffer: Vec<u8>,
}

impl Watch {
    pub async fn next(&mut self) -> Value {
        loop {
            if let Some(end) = self.buffer.iter().position(|b| *b == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=end).collect();
                return serde_json::from_slice(&line).unwrap();
            }
            let frame = in_time(self.body.frame()).await.unwrap().unwrap();
            if let Ok(data) = frame.into_data() {
                self.buffer.extend_from_slice(&data);
            }
        }
    }
    /// The next event as `ADDED name`.
    pub async fn told(&mut self) -> String {
        let e = self.next().await;
        let text = |v: &Value| v.as_str().unwrap_or_default().to_owned();
        format!("{} {}", text(&e["type"]), text(&e["object"]["metadata"]["name"]))
    }
}

pub fn node_of(server: &Server, name: &str) -> User {
    let groups = ["system:nodes", "system:authenticated"];
    User(server.transport(&format!("system:node:{name}"), &groups))
}

pub fn write(dir: &Path, name: &str, text: &str) -> PathBuf {
    let path = dir.join(name);
    std::fs::write(&path, text).unwrap();
    path
}

/// A new authority, in `NAME.pem` and `NAME.key`.
pub fn authority(dir: &Path, name: &str) -> Issuer<'static, KeyPair> {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, name);
    let key = KeyPair::generate().unwrap();
    write(dir, &format!("{name}.key"), &key.serialize_pem());
    write(dir, &format!("{name}.pem"), &params.self_signed(&key).unwrap().pem());
    Issuer::new(params, key)
}

pub fn certificate(ca: &Issuer<'_, KeyPair>, name: &str, group: &str) -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["localhost".into(), "127.0.0.1".into()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.distinguished_name.push(DnType::OrganizationName, group);
    (params.signed_by(&key, ca).unwrap().pem(), key.serialize_pem())
}

/// Of a small datastore in `dir`.
pub fn store_options(dir: &Path, kind: Store) -> keelson_kvstore::Options {
    let mut options = keelson_kvstore::Options::new("test", dir);
    options.cache_bytes = 1 << 20;
    match kind {
        Store::Embedded => options,
        Store::Remote => options.serve_at(([127, 0, 0, 1], 0).into(), None),
    }
}

/// A client of the etcd at `url`.
pub fn etcd_at(url: String) -> Arc<dyn Storage> {
    let options = etcd_client::Options {
        endpoints: vec![url],
        ..Default::default()
    };
    Arc::new(etcd_client::connect(&options).unwrap())
}

impl Cluster {
    pub async fn start() -> Cluster {
        Self::start_in(tempfile::tempdir().unwrap()).await
    }

    /// Starts a server that speaks this version.
    pub async fn start_as(version: KubernetesVersion) -> Cluster {
        let speak = |options: &mut Options| options.features = Features::new(version);
        Self::start_with(tempfile::tempdir().unwrap(), Store::Embedded, speak).await
    }

    pub async fn start_in(dir: tempfile::TempDir) -> Cluster {
        Self::start_with(dir, Store::Embedded, |_| {}).await
    }

    pub async fn start_with(dir: tempfile::TempDir, kind: Store, change: impl FnOnce(&mut Options)) -> Cluster {
        let options = store_options(&dir.path().join("store"), kind);
        // After a restart the last task of the server before may still be letting go of the folder.
        let opened = async {
            loop {
                match keelson_kvstore::Server::start(options.clone()).await {
                    Ok(store) => return store,
                    Err(_) => tokio::task::yield_now().await,
                }
            }
        };
        let store = in_time(opened).await;
        if !dir.path().join("ca.pem").exists() {
            let ca = authority(dir.path(), "ca");
            for (file, name, group) in [
                ("server", "kube-apiserver", "x"),
                ("admin", "admin", "system:masters"),
                ("kubelet", "apiserver-kubelet-client", "system:masters"),
            ] {
                let (cert, key) = certificate(&ca, name, group);
                write(dir.path(), &format!("{file}.pem"), &cert);
                write(dir.path(), &format!("{file}.key"), &key);
            }
            write(dir.path(), "sa.key", &KeyPair::generate().unwrap().serialize_pem());
        }
        let at = |name: &str| dir.path().join(name);
        let mut options = Options {
            listen: ([127, 0, 0, 1], 0).into(),
            advertise: ([192, 0, 2, 1], 6443).into(),
            tls: Default::default(),
            tls_cert: at("server.pem"),
            tls_key: at("server.key"),
            client_ca: Some(at("ca.pem")),
            service_account_keys: vec![at("sa.key")],
            service_account_issuer: "https://kubernetes.default.svc.cluster.local".into(),
            service_cidrs: vec!["10.96.0.0/16".parse().unwrap()],
            features: Default::default(),
            master_lease_ttl: Some(Duration::from_secs(600)),
            node_port_range: (30000, 32767),
            kubelet: streaming::Options {
                identity: Some((at("kubelet.pem"), at("kubelet.key"))),
                ca: Some(at("ca.pem")),
                ..Default::default()
            },
            egress: Default::default(),
            aggregation: Default::default(),
            encryption: Default::default(),
            token_file: None,
            insight: Default::default(),
            tracing: None,
            console: None,
            audit: Default::default(),
            access: Access::default(),
            limits: Limits::default(),
        };
        change(&mut options);
        let storage: Arc<dyn Storage> = match store.client_addr().filter(|_| kind == Store::Remote) {
            None => Arc::new(keelson_embedded_storage::new(store.kv())),
            Some(at) => etcd_at(format!("http://{at}")),
        };
        let server = Server::start(options.clone(), storage).await.unwrap();
        let cluster = Cluster {
            dir,
            store,
            server,
            options,
        };
        // The controller that makes it runs elsewhere, and pods need it.
        let made = cluster.admin().post(ACCOUNTS, named("ServiceAccount", "default")).await;
        assert!(matches!(made.code, 201 | 409), "{}", made.json());
        cluster
    }

    /// Another server over the same store.
    pub async fn second_server(&self) -> Server {
        self.second_server_with(|_| {}).await
    }

    /// The same with other options.
    pub async fn second_server_with(&self, change: impl FnOnce(&mut Options)) -> Server {
        self.server_with(self.storage(), change).await.unwrap()
    }

    /// The store, past the API server.
    pub fn storage(&self) -> Arc<dyn Storage> {
        Arc::new(keelson_embedded_storage::new(self.store.kv()))
    }

    /// The URL of a [`Store::Remote`].
    pub fn store_url(&self) -> String {
        format!("http://{}", self.store.client_addr().unwrap())
    }

    /// Another server with other options, or why it does not start.
    pub async fn server_with(
        &self,
        storage: Arc<dyn Storage>,
        change: impl FnOnce(&mut Options),
    ) -> Result<Server, String> {
        let mut options = self.options.clone();
        change(&mut options);
        Server::start(options, storage).await.map_err(|e| e.to_string())
    }

    /// The lease of a key of the store, which ends it; 0: it has none.
    pub async fn lease_of(&self, key: &str) -> i64 {
        let range = RangeRequest {
            key: key.as_bytes().to_vec().into(),
            ..Default::default()
        };
        let found = self.store.kv().range(range).await.unwrap();
        found.kvs.first().unwrap_or_else(|| panic!("no key {key}")).lease
    }

    /// A kubelet's identity.
    pub fn node(&self, name: &str) -> User {
        node_of(&self.server, name)
    }

    pub fn user(&self, name: &str, groups: &[&str]) -> User {
        User(self.server.transport(name, groups))
    }

    pub fn admin(&self) -> User {
        self.user("admin", &["system:masters", "system:authenticated"])
    }

    /// A kubeconfig for the administrator's certificate.
    pub fn kubeconfig(&self) -> PathBuf {
        let at = |name: &str| self.dir.path().join(name).display().to_string();
        let text = format!(
            "apiVersion: v1\nkind: Config\ncurrent-context: t\n\
             clusters: [{{name: t, cluster: {{server: 'https://127.0.0.1:{}', certificate-authority: {}}}}}]\n\
             users: [{{name: t, user: {{client-certificate: {}, client-key: {}}}}}]\n\
             contexts: [{{name: t, context: {{cluster: t, user: t}}}}]\n",
            self.server.local_addr().port(),
            at("ca.pem"),
            at("admin.pem"),
            at("admin.key"),
        );
        write(self.dir.path(), "kubeconfig", &text)
    }

    pub async fn stop(self) -> tempfile::TempDir {
        self.server.shutdown().await;
        drop(self.server);
        self.store.shutdown().await;
        self.dir
    }
}
