//! The pages `/flagz` and `/statusz`, which every component serves beside its metrics.
//!
//! This crate writes the pages. It is no server, and it leaves authorization to the component. Whoever records a
//! component's flags has to hide their secrets first.
//!
//! Entry points: [`StatusPages`] and [`record_flags`].

use http::{HeaderMap, StatusCode};
use jiff::Timestamp;
use keelson_upstream::{Features, Gate, KubernetesVersion};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const GROUP: &str = "config.k8s.io";
const TEXT: &str = "text/plain; charset=utf-8";

/// The values of a component's flags, by their names.
pub type Flags = BTreeMap<String, String>;

/// The flags of the components of this process.
static FLAGS: Mutex<BTreeMap<String, Flags>> = Mutex::new(BTreeMap::new());

/// Sets what a component of this process shows at `/flagz`.
pub fn record_flags(component: &str, flags: Flags) {
    FLAGS.lock().insert(component.to_owned(), flags);
}

/// Returns a request's `Accept` header, or an empty text.
pub fn accept_header(headers: &HeaderMap) -> &str {
    headers
        .get(http::header::ACCEPT)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}

/// The response to a request for one of the pages.
#[derive(Debug)]
pub struct Page {
    pub status: StatusCode,
    pub content_type: &'static str,
    pub body: String,
}

/// The pages of one component.
#[derive(Clone)]
pub struct StatusPages {
    component: &'static str,
    features: Features,
    other_paths: &'static [&'static str],
    start_time: Timestamp,
}

impl StatusPages {
    /// Creates the pages of a component that starts now. `/statusz` lists `other_paths`.
    pub fn new(component: &'static str, features: Features, other_paths: &'static [&'static str]) -> Self {
        StatusPages {
            component,
            features,
            other_paths,
            start_time: Timestamp::now(),
        }
    }

    /// Returns the page at `path`, or `None` if there is none or its feature gate is off.
    pub fn respond(&self, path: &str, headers: &HeaderMap) -> Option<Page> {
        let (kind, content) = match path {
            "/flagz" if self.features.has(Gate::ComponentFlagz) => (
                "Flagz",
                json!({"flags": FLAGS.lock().get(self.component).cloned().unwrap_or_default()}),
            ),
            "/statusz" if self.features.has(Gate::ComponentStatusz) => ("Statusz", self.status()),
            _ => return None,
        };
        let page = accept_header(headers)
            .split(',')
            .find_map(|media_range| self.render(kind, content.clone(), media_range));
        Some(page.unwrap_or_else(|| Page {
            status: StatusCode::NOT_ACCEPTABLE,
            content_type: TEXT,
            body: format!("accept text/plain, or application/json;g={GROUP};v=v1beta1;as={kind}\n"),
        }))
    }

    fn status(&self) -> Value {
        let mut paths = self.other_paths.to_vec();
        paths.extend(self.features.has(Gate::ComponentFlagz).then_some("/flagz"));
        paths.sort_unstable();
        json!({
            "startTime": format!("{:.0}", self.start_time),
            "uptimeSeconds": Timestamp::now().duration_since(self.start_time).as_secs(),
            "goVersion": "",
            "binaryVersion": KubernetesVersion::NEWEST.release().trim_start_matches('v'),
            "emulationVersion": self.features.version().to_string(),
            "paths": paths,
        })
    }

    fn render(&self, kind: &str, mut content: Value, media_range: &str) -> Option<Page> {
        let page = |content_type, body| {
            Some(Page {
                status: StatusCode::OK,
                content_type,
                body,
            })
        };
        let mut parts = media_range.split(';').map(str::trim);
        let media_type = parts.next()?;
        if ["", "*/*", "text/*", "text/plain"].contains(&media_type) {
            return page(TEXT, self.text(kind, &content));
        }
        let parameters: BTreeMap<&str, &str> = parts.filter_map(|part| part.split_once('=')).collect();
        let version = parameters
            .get("v")
            .filter(|version| ["v1alpha1", "v1beta1"].contains(version))?;
        if parameters.get("g") != Some(&GROUP) || parameters.get("as") != Some(&kind) {
            return None;
        }
        content["kind"] = kind.into();
        content["apiVersion"] = format!("{GROUP}/{version}").into();
        content["metadata"] = json!({"name": self.component});
        match media_type {
            "application/json" => page("application/json", content.to_string()),
            "application/yaml" => page("application/yaml", keelson_yaml::to_string(&content).ok()?),
            _ => None,
        }
    }

    fn text(&self, kind: &str, content: &Value) -> String {
        let mut text = format!(
            "{} {}\nThis text is for people and may change. Programs should request JSON.\n\n",
            self.component,
            kind.to_lowercase()
        );
        for (name, value) in content
            .get("flags")
            .unwrap_or(content)
            .as_object()
            .into_iter()
            .flatten()
        {
            let value = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            text.extend([name, ": ", &value, "\n"]);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn get(version: KubernetesVersion, path: &str, accept: &str) -> Option<Page> {
        let headers = HeaderMap::from_iter([(http::header::ACCEPT, accept.parse().unwrap())]);
        StatusPages::new("kubelet", Features::new(version), &["/metrics"]).respond(path, &headers)
    }

    #[test]
    fn the_accept_header_and_the_version_choose_the_page() {
        record_flags("kubelet", [("v".into(), "2".into())].into());
        let newest = KubernetesVersion::NEWEST;
        assert!(get(newest, "/flagz", "*/*").unwrap().body.ends_with("\nv: 2\n"));
        assert!(get(KubernetesVersion::V1_35, "/flagz", "*/*").is_none());
        assert_eq!(get(newest, "/flagz", "application/json").unwrap().status, 406);
        let page = get(
            newest,
            "/statusz",
            "application/json;v=v1beta1;g=config.k8s.io;as=Statusz",
        )
        .unwrap();
        let status: Value = serde_json::from_str(&page.body).unwrap();
        assert_eq!(status["paths"], json!(["/flagz", "/metrics"]));
        assert_eq!(status["metadata"]["name"], "kubelet");
    }
}
