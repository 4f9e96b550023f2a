//! Erases stored versions of objects. Who has changed an object, and when, stays in the history.

use super::Journal;
use super::block::{self, Block};
use super::changes::Reader;
use super::entry::{CLASSES, Entry};
use crate::view::View;
use crate::{GROUP, Request, Result};
use jiff::Timestamp;
use keelson_machinery::status::ApiError;
use keelson_machinery::work;
use keelson_storage::{Guarded, KeyValue};
use prost::Message;

/// Erases the content of the changes that a request selects, and returns their number.
pub async fn erase(journal: &Journal, view: &View, request: &Request) -> Result<usize> {
    let is_dry_run = match request.text("dryRun") {
        "" => false,
        "All" => true,
        _ => return Err(request.invalid("dryRun", "use All")),
    };
    if let Some(name) = ["from", "to", "content", "limit", "continue", "metadata.name"]
        .into_iter()
        .find(|name| !request.text(name).is_empty())
    {
        return Err(request.invalid(name, "select what to erase by kind, name, user, since and show"));
    }
    let mut reader = Reader::new(journal, view, request)?;
    let Some([group, resource, _]) = reader.kind.clone() else {
        return Err(request.invalid("kind", "name the kind whose versions are to be erased"));
    };
    // The path's namespace says nothing about a kind that has none.
    let name = request.text("name");
    view.require("deletecollection", GROUP, "changes", reader.namespace, "")
        .await?;
    view.require("delete", &group, &resource, reader.namespace, name)
        .await?;
    if request.text("show").is_empty() {
        reader.classes = (0..CLASSES.len() as u32).collect();
    }
    if !journal.flush().await {
        return Err(ApiError::timeout("the newest changes are not stored yet: try again", 1));
    }
    let mut erasure = Erasure {
        journal,
        view,
        reader,
        is_dry_run,
    };
    let count = erasure.erase_in_all_blocks().await?;
    if !is_dry_run {
        let user = &request.user.name;
        let namespace = erasure.reader.namespace;
        tracing::info!(
            user,
            group,
            resource,
            namespace,
            name,
            count,
            "erased versions in the history"
        );
    }
    Ok(count)
}

struct Erasure<'a> {
    journal: &'a Journal,
    view: &'a View,
    reader: Reader<'a>,
    is_dry_run: bool,
}

impl Erasure<'_> {
    fn since_micros(&self) -> i64 {
        self.reader.since.map_or(0, Timestamp::as_microsecond)
    }

    async fn erase_in_all_blocks(&mut self) -> Result<usize> {
        let mut count = 0;
        let mut page_charge = self.view.charge();
        for ring in self.reader.rings() {
            let mut blocks = ring.blocks(self.journal, self.since_micros(), i64::MAX);
            while let Some((_, kv)) = blocks.next().await? {
                page_charge.set(kv.value.len() + blocks.held_bytes())?;
                count += self.erase_in_block(kv).await?;
            }
        }
        Ok(count)
    }

    /// The Events about an object are selected with it, but erasing them needs a right of its own.
    async fn selects(&mut self, entry: &Entry) -> Result<bool> {
        Ok((entry.before_len > 0 || entry.after_len > 0)
            && entry.time_micros >= self.since_micros()
            && self.reader.selects(entry)
            && self.reader.may_see(entry).await?
            && self
                .view
                .may("delete", &entry.group, &entry.resource, &entry.namespace, &entry.name)
                .await)
    }

    async fn erase_in_block(&mut self, mut stored: KeyValue) -> Result<usize> {
        loop {
            let block = Block::decode(stored.value.clone()).unwrap_or_default();
            let mut is_selected = Vec::new();
            for (entry, _) in block.entries().unwrap_or_default() {
                work::step(30);
                is_selected.push(self.selects(&entry).await?);
            }
            let count = is_selected.iter().filter(|is_selected| **is_selected).count();
            if count == 0 || self.is_dry_run {
                return Ok(count);
            }
            let mut is_selected = is_selected.into_iter();
            work::step(stored.value.len());
            let rewritten = block::rewrite(stored.value, |(entry, content)| {
                if is_selected.next() == Some(true) {
                    entry.is_erased = true;
                    *content = Default::default();
                }
                true
            });
            // A block whose content cannot be read may still hold the text, so it is deleted.
            let storage = &self.journal.storage;
            let outcome = match rewritten.unwrap_or(None) {
                Some(block) => storage.put(&stored.key, block, stored.mod_revision, 0).await?,
                None => storage.delete(&stored.key, stored.mod_revision).await?,
            };
            match outcome {
                Guarded::Conflict {
                    current: Some(current), ..
                } => stored = current,
                _ => return Ok(count),
            }
        }
    }
}
