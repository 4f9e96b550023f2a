//! The requests of unallocated claims, with their classes looked up and their selectors compiled.
use super::capacity::{self, Amounts};
use super::inventory::Device;
use super::kinds::{Alternative, DeviceClass, ResourceClaim};
use super::{failure, refusal};
use crate::framework::{Rejection, Store};
use keelson_cel::devices::Selector;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;

const SELECTORS_CACHED_MAX: usize = 64;

/// One request: its alternatives, the preferred one first.
pub type Request = Vec<Arc<Wish>>;

/// One way to satisfy a request.
pub struct Wish {
    pub claim: Arc<ResourceClaim>,
    /// `request` or `request/subrequest`.
    pub name: String,
    /// The position in `firstAvailable`.
    pub rank: Option<usize>,
    pub class: Arc<DeviceClass>,
    /// `None` asks for all devices that match.
    pub count: Option<usize>,
    pub admin_access: bool,
    pub tolerations: Vec<serde_json::Value>,
    /// The amounts that it needs of a device.
    capacity: Amounts,
    /// Each with its origin, as errors name it.
    selectors: Vec<(String, Arc<Selector>)>,
}

impl Wish {
    pub fn selects(&self, device: &Device) -> Result<bool, String> {
        for (origin, selector) in &self.selectors {
            let matches = selector.matches(&device.slice.spec.driver, device.json());
            if !matches.map_err(|e| format!("{origin}: CEL runtime error: {e}"))? {
                return Ok(false);
            }
        }
        let needs_capacity = device.is_shareable || !self.capacity.is_empty();
        Ok(!needs_capacity || capacity::share(&device.spec().capacity, &self.capacity).is_some())
    }

    /// Returns what it takes of a device that it selects, or `None` if it takes the whole device.
    pub fn share(&self, device: &Device) -> Option<Amounts> {
        device
            .is_shareable
            .then(|| capacity::share(&device.spec().capacity, &self.capacity))?
    }

    /// Whether the `requests` of a constraint or configuration mean this one.
    pub fn is_among(&self, requests: &[String]) -> bool {
        let parent = self.name.split('/').next();
        requests.is_empty()
            || requests
                .iter()
                .any(|name| *name == self.name || Some(name.as_str()) == parent)
    }

    pub fn is_of(&self, claim: &Arc<ResourceClaim>) -> bool {
        Arc::ptr_eq(&self.claim, claim)
    }
}

pub struct Compiler {
    classes: Store<DeviceClass>,
    cache: Mutex<HashMap<String, Arc<Selector>>>,
}

impl Compiler {
    pub fn new(classes: Store<DeviceClass>) -> Self {
        Compiler {
            classes,
            cache: Mutex::default(),
        }
    }

    pub fn requests(&self, claim: &Arc<ResourceClaim>) -> Result<Vec<Request>, Rejection> {
        let (devices, key) = (&claim.spec.devices, claim.metadata.key());
        if let Some(n) = devices
            .constraints
            .iter()
            .position(|c| c.match_attribute.is_empty() && c.distinct_attribute.is_empty())
        {
            return Err(failure(format!(
                "claim {key}, constraint #{n}: empty constraint (unsupported constraint type?)"
            )));
        }
        let compiled = devices.requests.iter().map(|request| {
            let name = &request.name;
            let subrequest =
                |(rank, sub): (_, &Alternative)| self.wish(claim, format!("{name}/{}", sub.name), Some(rank), sub);
            match (&request.exactly, request.first_available.as_slice()) {
                (Some(exactly), _) => Ok(vec![self.wish(claim, name.clone(), None, exactly)?]),
                (None, []) => Err(refusal(format!(
                    "resource claim {key}, request {name}: unknown request type"
                ))),
                (None, list) => list.iter().enumerate().map(subrequest).collect(),
            }
        });
        compiled.collect()
    }

    /// Returns a request for any one device of a class.
    pub fn any_device(&self, device_class_name: String) -> Result<Arc<Wish>, Rejection> {
        let alternative = Alternative {
            device_class_name,
            ..Alternative::default()
        };
        self.wish(&Arc::default(), String::new(), None, &alternative)
    }

    fn wish(
        &self,
        claim: &Arc<ResourceClaim>,
        name: String,
        rank: Option<usize>,
        spec: &Alternative,
    ) -> Result<Arc<Wish>, Rejection> {
        let (class_name, key) = (&spec.device_class_name, &claim.metadata.key());
        let class = self
            .classes
            .get(class_name)
            .ok_or_else(|| refusal(format!("request {name}: device class {class_name} does not exist")))?;
        let count = match spec.allocation_mode.as_str() {
            "" | "ExactCount" => Some(spec.count.unwrap_or(1).max(1)),
            "All" => None,
            mode => {
                return Err(failure(format!(
                    "claim {key}, request {name}: unsupported count mode {mode}"
                )));
            }
        };
        let mut selectors = Vec::new();
        for (kind, owner, list) in [
            ("class", class_name, &class.spec.selectors),
            ("claim", key, &spec.selectors),
        ] {
            for (n, selector) in list.iter().enumerate() {
                let origin = format!("{kind} {owner}: selector #{n}");
                let compiled = self
                    .selector(&selector.cel.expression)
                    .map_err(|e| failure(format!("{origin}: CEL compile error: {e}")))?;
                selectors.push((origin, compiled));
            }
        }
        Ok(Arc::new(Wish {
            claim: claim.clone(),
            name,
            rank,
            class,
            count,
            admin_access: spec.admin_access,
            tolerations: spec.tolerations.clone(),
            capacity: spec.capacity.requests.clone(),
            selectors,
        }))
    }

    fn selector(&self, text: &str) -> Result<Arc<Selector>, String> {
        let mut cache = self.cache.lock();
        if let Some(known) = cache.get(text) {
            return Ok(known.clone());
        }
        if cache.len() >= SELECTORS_CACHED_MAX {
            cache.clear();
        }
        let selector = Arc::new(Selector::compile(text)?);
        cache.insert(text.to_owned(), selector.clone());
        Ok(selector)
    }
}
