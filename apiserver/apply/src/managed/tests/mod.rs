//! Cases by value: a live object, what somebody does, and what comes of it.
#![allow(clippy::unwrap_used)]
use super::*;
use keelson_machinery::resources::type_of;
use keelson_machinery::status::ApiError;
use keelson_machinery::{codec, meta};
use serde_json::json;

mod cases;
mod properties;

/// An object and the steps that it goes through.
struct Story {
    node: SchemaCursor<'static>,
    kind: &'static str,
    api_version: &'static str,
    live: Option<Value>,
    /// Seconds of the next write.
    now: u32,
}

impl Story {
    fn of(api_version: &'static str, kind: &'static str) -> Self {
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        Story {
            node: SchemaCursor::of_type(type_of(group, version, kind).unwrap()),
            kind,
            api_version,
            live: None,
            now: 0,
        }
    }

    fn write<'a>(&'a self, manager: &'a str, time: &'a str) -> Write<'a> {
        Write {
            node: self.node,
            api_version: self.api_version,
            kind: self.kind,
            versions: &(),
            subresource: "",
            manager,
            time,
            reset: Reset::Fields(&[&["status"]]),
        }
    }

    fn body(&self, fields: Value) -> Value {
        let mut body = fields;
        body["apiVersion"] = self.api_version.into();
        body["kind"] = self.kind.into();
        body
    }

    /// As the API server does it: protobuf knows no empty lists and no nulls.
    fn store(&mut self, mut object: Value) {
        meta::set(&mut object, "uid", "u");
        if let Some(live) = &self.live {
            keep_times(self.node, live, &mut object);
        }
        let (id, mut bytes) = (self.node.type_id().unwrap(), Vec::new());
        codec::value_to_proto(id, &object, &mut bytes).unwrap();
        self.live = Some(self.body(codec::proto_to_value(id, &bytes).unwrap()));
    }

    fn apply(&mut self, manager: &str, fields: Value, force: bool) -> Result<(), ApiError> {
        self.now += 1;
        let time = format!("2026-01-01T00:00:{:02}Z", self.now);
        let object = apply(
            &self.write(manager, &time),
            self.live.as_ref(),
            &self.body(fields),
            force,
        )?;
        self.store(object);
        Ok(())
    }

    fn update(&mut self, manager: &str, change: impl FnOnce(&mut Value)) {
        self.now += 1;
        let time = format!("2026-01-01T00:00:{:02}Z", self.now);
        let mut object = self.live.clone().unwrap_or_else(|| self.body(json!({})));
        change(&mut object);
        update(&self.write(manager, &time), self.live.as_ref(), &mut object);
        self.store(object);
    }

    /// The entries as `manager operation fields`, with a mark at those that the last write touched.
    fn owners(&self) -> Vec<String> {
        let last = format!("2026-01-01T00:00:{:02}Z", self.now);
        let entries = update::list_of(self.live.as_ref().unwrap()).iter();
        let line = |e: &Value| {
            let text = keelson_machinery::codec::raw_json::fields_text(e);
            let mark = if e["time"] == last { "*" } else { "" };
            format!(
                "{}{mark} {} {text}",
                e["manager"].as_str().unwrap(),
                e["operation"].as_str().unwrap()
            )
        };
        entries.map(line).collect()
    }
}
