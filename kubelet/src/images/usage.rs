//! How old each image is and when it was last used, which decides what garbage collection removes first.
use keelson_proto::cri as pb;
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};

/// Sorts what goes first to the front: images that were never used, then by last use, then by age.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Record {
    last_used: Option<Instant>,
    first_seen: Instant,
}

/// The records of all images, by id.
pub struct Usage {
    records: HashMap<String, Record>,
    /// Until the first listing: the kubelet's start, since when the images that it did not pull are here.
    started: Option<Instant>,
}

impl Usage {
    /// For a kubelet that starts `now`.
    pub fn new(now: Instant) -> Self {
        Usage {
            records: HashMap::new(),
            started: Some(now),
        }
    }

    /// Notes a pull. The least age protects a new image until its container exists.
    pub fn pulled(&mut self, id: &str, now: Instant) {
        self.record(id, now);
    }

    fn record(&mut self, id: &str, first_seen: Instant) -> &mut Record {
        self.records.entry(id.to_owned()).or_insert(Record {
            last_used: None,
            first_seen,
        })
    }

    /// The time since the image's last use, or since its arrival.
    pub fn unused_for(&self, id: &str, now: Instant) -> Duration {
        let since = self
            .records
            .get(id)
            .map(|record| record.last_used.unwrap_or(record.first_seen));
        now.duration_since(since.unwrap_or(now))
    }

    /// Notes a listing of all images, and returns those that may be removed, in order. `used` holds ids and names.
    ///
    /// Pinned images stay. So do those that were imported by hand: they have no digest of a registry, and nobody could
    /// pull them again.
    pub fn removable(
        &mut self,
        images: Vec<pb::Image>,
        used: &HashSet<String>,
        age_min: Duration,
        now: Instant,
    ) -> Vec<pb::Image> {
        let ids: HashSet<&String> = images.iter().map(|image| &image.id).collect();
        self.records.retain(|id, _| ids.contains(id));
        let first_seen = self.started.take().unwrap_or(now);
        let mut found = Vec::new();
        for image in images {
            let record = self.record(&image.id, first_seen);
            let mut names = image.repo_tags.iter().chain(&image.repo_digests);
            if used.contains(&image.id) || names.any(|name| used.contains(name)) {
                record.last_used = Some(now);
            } else if !image.pinned
                && !image.repo_digests.is_empty()
                && now.duration_since(record.first_seen) >= age_min
            {
                found.push((*record, image));
            }
        }
        found.sort_by_key(|(record, _)| *record);
        found.into_iter().map(|(_, image)| image).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_counts_from_the_arrival_and_order_from_the_last_use() {
        let start = Instant::now();
        let at = |minute: u64| start + Duration::from_secs(minute * 60);
        let mut usage = Usage::new(start);
        usage.pulled("n", at(4));
        // Each letter is an image; `p` is pinned and `i` was imported.
        for (minute, present, used, expected) in [
            (5, "abcnpi", "ab", "c"),
            (10, "abcnpi", "a", "cnb"),
            (11, "abcnpix", "", "cnba"),
            (13, "abxpi", "b", "xa"),
            (14, "abc", "", "ab"),
        ] {
            let image = |id: char| pb::Image {
                id: id.to_string(),
                repo_digests: Vec::from_iter((id != 'i').then(|| format!("{id}@sha256:0"))),
                pinned: id == 'p',
                ..Default::default()
            };
            let images = present.chars().map(image).collect();
            let used: HashSet<String> = used.chars().map(String::from).collect();
            let found = usage.removable(images, &used, Duration::from_secs(120), at(minute));
            assert_eq!(
                String::from_iter(found.into_iter().map(|image| image.id)),
                expected,
                "{minute}"
            );
        }
        assert_eq!(
            ["a", "b", "c"].map(|id| usage.unused_for(id, at(20)).as_secs() / 60),
            [10, 7, 6]
        );
    }
}
