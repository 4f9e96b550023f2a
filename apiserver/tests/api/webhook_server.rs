//! A webhook on loopback. At `/convert` it converts; at `/NAME` it answers what the object's annotation `NAME` says.
use super::https;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use keelson_client::Body;
use keelson_client::transport::full;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::{Arc, Mutex};

#[derive(Default)]
pub struct Log {
    pub connections: usize,
    /// Admission reviews, each with the name in its path.
    pub reviews: Vec<(String, Value)>,
    /// The number of objects in each conversion review.
    pub conversions: Vec<usize>,
    pub fails_conversions: bool,
}

pub struct WebhookServer {
    pub port: u16,
    pub ca_bundle: String,
    pub log: Arc<Mutex<Log>>,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for WebhookServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl WebhookServer {
    /// With a self-signed authority as its certificate, which is also valid for the Service `default/hook`.
    pub async fn start() -> Self {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned(), "hook.default.svc".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().unwrap();
        let cert = params.self_signed(&key).unwrap().pem();
        Self::serve(&cert, &cert, &key.serialize_pem(), None).await
    }

    /// With the certificates of the cluster in `dir`. Clients must show one too.
    pub async fn mutual(dir: &Path) -> Self {
        let [ca, cert, key] =
            ["ca.pem", "server.pem", "server.key"].map(|f| std::fs::read_to_string(dir.join(f)).unwrap());
        Self::serve(&ca, &cert, &key, Some(&ca)).await
    }

    async fn serve(ca: &str, cert: &str, key: &str, clients: Option<&str>) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, log) = (listener.local_addr().unwrap().port(), Arc::<Mutex<Log>>::default());
        let shared = log.clone();
        let task = https::serve(listener, https::acceptor(cert, key, clients), move || {
            let log = shared.clone();
            log.lock().unwrap().connections += 1;
            hyper::service::service_fn(move |request| answer(request, log.clone()))
        });
        WebhookServer {
            port,
            ca_bundle: STANDARD.encode(ca),
            log,
            task,
        }
    }

    pub fn client_config(&self, name: &str) -> Value {
        json!({"url": format!("https://127.0.0.1:{}/{name}", self.port), "caBundle": self.ca_bundle})
    }

    /// A webhook for every write of `resources`.
    pub fn webhook(&self, name: &str, resources: &[&str]) -> Value {
        json!({"name": format!("{name}.example.com"), "clientConfig": self.client_config(name),
            "sideEffects": "None", "admissionReviewVersions": ["v1"], "timeoutSeconds": 30,
            "rules": [{"apiGroups": ["*"], "apiVersions": ["v1"], "operations": ["*"], "resources": resources}]})
    }

    /// Boxes have `spec.size` in v1, which is stored, and `spec.volume` in v2.
    pub fn definition(&self) -> Value {
        let version = |name: &str, field: &str| {
            let spec =
                json!({"type": "object", "properties": {field: {"type": "integer"}, "color": {"type": "string"}}});
            let path = format!(".spec.{field}");
            json!({"name": name, "served": true, "storage": name == "v1", "selectableFields": [{"jsonPath": path}],
                "additionalPrinterColumns": [{"name": field, "type": "integer", "jsonPath": path}],
                "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}}})
        };
        json!({"metadata": {"name": "boxes.example.com"}, "spec": {
            "group": "example.com", "scope": "Namespaced", "names": {"plural": "boxes", "kind": "Box"},
            "versions": [version("v1", "size"), version("v2", "volume")],
            "conversion": {"strategy": "Webhook", "webhook": {
                "conversionReviewVersions": ["v1"], "clientConfig": self.client_config("convert")}}}})
    }
}

async fn answer(request: Request<Incoming>, log: Arc<Mutex<Log>>) -> hyper::Result<Response<Body>> {
    let name = request.uri().path().trim_start_matches('/').to_owned();
    let review: Value = serde_json::from_slice(&request.into_body().collect().await?.to_bytes()).unwrap();
    let mut response = if name == "convert" {
        convert(&review["request"], &mut log.lock().unwrap())
    } else {
        log.lock().unwrap().reviews.push((name.clone(), review.clone()));
        admit(&name, &review["request"])
    };
    if response["hang"] == true {
        std::future::pending::<()>().await;
    }
    response["uid"] = response.get("uid").unwrap_or(&review["request"]["uid"]).clone();
    let answer = json!({"apiVersion": review["apiVersion"], "kind": review["kind"], "response": response});
    Ok(Response::builder()
        .header("content-type", "application/json")
        .body(full(answer.to_string()))
        .unwrap())
}

fn admit(name: &str, request: &Value) -> Value {
    let told = request["object"]["metadata"]["annotations"][name]
        .as_str()
        .unwrap_or("{}");
    let mut response: Value = serde_saphyr::from_str(told).unwrap();
    response["allowed"] = (response["allowed"] != false && request["operation"] != "CONNECT").into();
    if let Some(members) = response["add"].as_object() {
        let patch: Value = members
            .iter()
            .map(|(path, value)| json!({"op": "add", "path": path, "value": value}))
            .collect();
        response["patch"] = STANDARD.encode(patch.to_string()).into();
        response["patchType"] = "JSONPatch".into();
    }
    response
}

fn convert(request: &Value, log: &mut Log) -> Value {
    let mut objects = request["objects"].as_array().unwrap().clone();
    log.conversions.push(objects.len());
    if log.fails_conversions {
        return json!({"result": {"status": "Failure", "message": "out of order"}});
    }
    let wanted = &request["desiredAPIVersion"];
    let (from, to) = if wanted == "example.com/v2" {
        ("size", "volume")
    } else {
        ("volume", "size")
    };
    for object in &mut objects {
        object["apiVersion"] = wanted.clone();
        if let Some(value) = object
            .get_mut("spec")
            .and_then(|spec| spec.as_object_mut()?.remove(from))
        {
            object["spec"][to] = value;
            // The server must drop this.
            object["metadata"]["finalizers"] = json!(["example.com/forged"]);
        }
        if object["spec"]["color"] == "renamed" {
            object["metadata"]["name"] = "other".into();
        }
    }
    json!({"result": {"status": "Success"}, "convertedObjects": objects})
}
