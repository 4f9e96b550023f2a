//! What clients ask for: each type is one connection's share of a workload.

use crate::client::{Method, Request};
use crate::load::Work;
use crate::objects::{self, FILLED, WORK, advance};
use std::sync::atomic::{AtomicU64, Ordering};

/// Numbers that no other request of this run has had.
static NAMES: AtomicU64 = AtomicU64::new(0);

/// Stands in the text of an object where its name goes.
const NAME: &str = "NAME-OF-IT";

/// Creates objects, each under a name of its own.
pub struct Creates {
    path: String,
    /// The object before and after its name.
    text: Vec<String>,
    /// What names begin with.
    base: &'static str,
}

impl Creates {
    /// Pods in a namespace.
    pub fn new(namespace: &str, base: &'static str) -> Creates {
        Creates::of(objects::pods(namespace), base, |name| objects::pod(namespace, name))
    }

    /// What `object` makes of a name, in the collection at `path`.
    pub fn of(path: String, base: &'static str, object: impl Fn(&str) -> serde_json::Value) -> Creates {
        let text = object(NAME).to_string();
        Creates {
            path,
            text: text.split(NAME).map(str::to_owned).collect(),
            base,
        }
    }
}

impl Work for Creates {
    fn next(&mut self, _: usize, request: &mut Request) {
        let name = format!("{}-{:08}", self.base, NAMES.fetch_add(1, Ordering::Relaxed));
        request.method = Method::Post;
        request.path.clone_from(&self.path);
        request.body.clear();
        for (n, part) in self.text.iter().enumerate() {
            if n > 0 {
                request.body.extend_from_slice(name.as_bytes());
            }
            request.body.extend_from_slice(part.as_bytes());
        }
    }
}

/// Reads pods by name, one after the other.
pub struct Gets {
    pub names: Vec<String>,
    pub accept: &'static str,
    pub turn: usize,
}

impl Work for Gets {
    fn next(&mut self, _: usize, request: &mut Request) {
        self.turn += 1;
        let name = self.names.get(self.turn % self.names.len().max(1));
        request.path = format!("{}/{}", objects::pods(WORK), name.map_or("", String::as_str));
        request.accept = self.accept;
    }
}

/// Writes objects back as they were answered, with one value changed: a slot has an object of its own.
pub struct Updates {
    pub paths: Vec<String>,
    pub objects: Vec<Vec<u8>>,
    /// What stands before the value.
    pub mark: &'static [u8],
}

impl Work for Updates {
    const KEEPS: bool = true;
    fn next(&mut self, slot: usize, request: &mut Request) {
        request.method = Method::Put;
        if let (Some(path), Some(object)) = (self.paths.get(slot), self.objects.get_mut(slot)) {
            advance(object, self.mark);
            request.path.clone_from(path);
            request.body.clone_from(object);
        }
    }
    fn answered(&mut self, slot: usize, answer: &[u8]) {
        if let Some(object) = self.objects.get_mut(slot) {
            object.clear();
            object.extend_from_slice(answer);
        }
    }
}

/// Changes an annotation by a patch: a slot has an object of its own.
pub struct Patches {
    pub paths: Vec<String>,
    pub content_type: &'static str,
}

impl Work for Patches {
    fn next(&mut self, slot: usize, request: &mut Request) {
        let turn = NAMES.fetch_add(1, Ordering::Relaxed);
        request.method = Method::Patch;
        request.content_type = self.content_type;
        if let Some(path) = self.paths.get(slot) {
            request.path.clone_from(path);
        }
        request.body = format!("{{\"metadata\":{{\"annotations\":{{\"turn\":\"{turn:08}\"}}}}}}").into_bytes();
    }
}

/// Lists everything of a kind.
pub struct Lists {
    pub path: String,
    pub accept: &'static str,
}

impl Lists {
    pub fn of_pods(accept: &'static str) -> Lists {
        Lists {
            path: objects::pods(FILLED),
            accept,
        }
    }
}

impl Work for Lists {
    fn next(&mut self, _: usize, request: &mut Request) {
        request.path.clone_from(&self.path);
        request.accept = self.accept;
    }
}
