//! Any text in any object. The stored bytes are scanned, and only an object that has the text in them is decoded.

use crate::request::item;
use crate::view::{View, built_in};
use crate::{List, Request, Result, excerpt, fingerprint};
use keelson_kinds::Kind;
use keelson_kinds::stored::{Object, digest};
use keelson_machinery::status::ApiError;
use keelson_machinery::{codec, meta, work};
use regex::bytes::Regex;
use serde_json::{Value, json};

const TEXT_BYTES_MAX: usize = 256;
/// Events are read from the store, which takes longer.
const EVENTS_MAX: usize = 20_000;
const EVENT_PAGE: u64 = 500;
/// Of a long value, so much is shown before the match.
const LEAD_BYTES: usize = 30;

struct Search {
    pattern: Regex,
    /// A number as protobuf stores it. Those below 128 are one byte, which every object has.
    number: Option<Regex>,
    limit: usize,
    items: Vec<Value>,
}

pub async fn list(view: &View, request: &Request) -> Result<List> {
    let mut kinds = match request.text("kind") {
        "" => view.kinds(),
        word => vec![view.kind(word)?],
    };
    let Some(mut search) = Search::new(request)? else {
        view.warn("name the text with --field-selector text=TEXT".into());
        return Ok(List::default());
    };
    // What people wrote comes before the many objects that follow from it.
    kinds.sort_by_key(|kind| {
        matches!(
            &*kind.plural,
            "replicasets" | "pods" | "endpoints" | "endpointslices" | "leases"
        )
    });
    let mut all = Vec::new();
    for kind in &kinds {
        if !kind.is("", "events") && (kind.namespaced || view.namespace.is_empty() || kinds.len() == 1) {
            match view.select(kind, request).await {
                Ok(objects) => all.push((kind, objects)),
                Err(error) => view.warn(format!("{} are not searched: {}", kind.plural, error.reason)),
            }
        }
    }
    for look in [Search::in_name, Search::in_content] {
        for (kind, objects) in &all {
            objects.iter().for_each(|object| look(&mut search, kind, object));
        }
    }
    if kinds.iter().any(|kind| kind.is("", "events")) {
        search.in_events(view, request).await?;
    }
    if search.is_full() {
        view.warn(format!(
            "there are more than these {} results: name a namespace or a kind",
            search.limit
        ));
    }
    Ok(search.items.into_iter().take(search.limit).collect())
}

impl Search {
    fn new(request: &Request) -> Result<Option<Search>> {
        let text = match request.text("text") {
            "" => return Ok(None),
            text if text.len() > TEXT_BYTES_MAX => {
                return Err(request.invalid("text", &format!("limit is {TEXT_BYTES_MAX} bytes")));
            }
            text => text,
        };
        let number = text.parse::<u64>().ok().filter(|number| *number >= 128).map(|number| {
            let mut bytes = Vec::new();
            prost::encoding::encode_varint(number, &mut bytes);
            Regex::new(&String::from_iter(
                bytes.iter().map(|byte| format!(r"(?-u:\x{byte:02x})")),
            ))
        });
        // Custom objects are JSON, in which some characters are escaped; Go escapes more of them.
        let quoted = [
            Value::from(text).to_string(),
            keelson_machinery::go_text::json(&text.into()),
        ];
        let [ours, gos] = quoted.each_ref().map(|json| &json[1..json.len() - 1]);
        let forms = std::collections::BTreeSet::from([text, ours, gos].map(regex::escape));
        let mut pattern = regex::bytes::RegexBuilder::new(&Vec::from_iter(forms).join("|"));
        Ok(Some(Search {
            pattern: pattern
                .case_insensitive(true)
                .unicode(!text.is_ascii())
                .build()
                .map_err(ApiError::internal)?,
            number: number.transpose().map_err(ApiError::internal)?,
            limit: request.limit()?,
            items: Vec::new(),
        }))
    }

    fn is_full(&self) -> bool {
        self.items.len() > self.limit
    }

    fn add(&mut self, kind: &Kind, object: &Object, field: &str, text: &str) {
        let (namespace, name) = (&object.meta.namespace, &object.meta.name);
        let about = json!({"apiVersion": kind.api_version(), "kind": kind.kind, "namespace": namespace, "name": name});
        let fields = json!({"object": about, "field": excerpt(field, 200), "text": text});
        self.items
            .push(item(namespace, &fingerprint(&about.to_string()), fields));
    }

    fn in_name(&mut self, kind: &Kind, object: &Object) {
        if !self.is_full() && self.pattern.is_match(object.meta.name.as_bytes()) {
            self.add(kind, object, "metadata.name", &object.meta.name);
        }
    }

    fn in_content(&mut self, kind: &Kind, object: &Object) {
        if self.is_full() || !self.may_contain(kind, object) || self.pattern.is_match(object.meta.name.as_bytes()) {
            return;
        }
        work::step(object.value.len());
        let mut tree = object.tree(kind).unwrap_or_default();
        meta::unset(&mut tree, "managedFields");
        if kind.is("", "secrets") {
            crate::history::hide_values(&mut tree, |_, _| Value::Null);
        }
        if let Some((field, text)) = self.find(&tree) {
            self.add(kind, object, field.trim_start_matches('.'), &text);
        }
    }

    fn may_contain(&self, kind: &Kind, object: &Object) -> bool {
        work::step(object.value.len() / 64);
        if kind.custom().is_some() {
            return self.pattern.is_match(&object.value.unpack());
        }
        // `managedFields` are half of an object, and hold the name of every field.
        let raw = object.raw();
        let Some(metadata) = digest::records(&raw).next() else {
            return false;
        };
        let fields = metadata.payload.bytes().unwrap_or_default();
        let end = digest::records(fields)
            .find(|record| record.tag == 17)
            .map_or(fields.len(), |record| record.start);
        let rest = &raw[metadata.end..];
        self.pattern.is_match(&fields[..end])
            || self.pattern.is_match(rest)
            || self.number.as_ref().is_some_and(|number| number.is_match(rest))
    }

    /// The path and the text of the first match. Metadata comes last: an annotation may repeat the whole object.
    fn find(&self, value: &Value) -> Option<(String, String)> {
        let in_text = |text: &str| {
            let start =
                text.floor_char_boundary(self.pattern.find(text.as_bytes())?.start().saturating_sub(LEAD_BYTES));
            Some((
                String::new(),
                format!("{}{}", if start > 0 { "..." } else { "" }, excerpt(&text[start..], 100)),
            ))
        };
        match value {
            Value::String(text) => in_text(text),
            Value::Number(number) => in_text(&number.to_string()),
            Value::Array(items) => items
                .iter()
                .enumerate()
                .find_map(|(at, item)| self.find(item).map(|(path, text)| (format!("[{at}]{path}"), text))),
            Value::Object(fields) => {
                let others = fields
                    .iter()
                    .filter(|(key, _)| *key != "metadata" && !codec::is_original(key));
                others.chain(fields.get_key_value("metadata")).find_map(|(key, field)| {
                    self.find(field)
                        .or_else(|| in_text(key))
                        .map(|(path, text)| (format!(".{key}{path}"), text))
                })
            }
            _ => None,
        }
    }

    async fn in_events(&mut self, view: &View, request: &Request) -> Result<()> {
        let namespaces = match view.namespace.is_empty() && !view.may_list("", "events", "").await {
            true => crate::summary::namespaces(view)
                .await?
                .items
                .iter()
                .map(|item| meta::name(item).to_owned())
                .collect(),
            false => vec![view.namespace.clone()],
        };
        let (kind, mut count) = (built_in("events")?, 0);
        for namespace in namespaces {
            let mut page = view.events(&namespace, "", None, EVENT_PAGE).await?;
            while !page.is_empty() && !self.is_full() {
                if count >= EVENTS_MAX {
                    view.warn(format!("only {count} Events are searched: name a namespace"));
                    return Ok(());
                }
                for event in page
                    .iter()
                    .filter(|event| request.labels.matches(|key| event.label(key)))
                {
                    self.in_name(kind, event);
                    self.in_content(kind, event);
                }
                count += page.len();
                page = view.events(&namespace, "", page.last(), EVENT_PAGE).await?;
            }
        }
        Ok(())
    }
}
