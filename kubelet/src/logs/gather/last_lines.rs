//! Passes on the last lines of a query. A long tail is read twice, so that a slow reader holds little of the node's memory.

use super::Gatherer;
use keelson_reports::logs::{PodFacts, Record, Tail};

/// The size up to which a tail is kept in memory, and so read only once.
const KEPT_BYTES_MAX: usize = 256 << 10;

impl Gatherer {
    /// Passes on the last `count` lines. A long tail may have a few more, which the API server drops when it merges.
    pub fn read_last(
        &mut self,
        count: usize,
        live: &dyn Fn(&str) -> Option<PodFacts>,
        is_wanted: &dyn Fn() -> bool,
        send: &mut dyn FnMut(Record),
    ) {
        let changed_since = self.changed_since;
        let mut times = Tail::new(count);
        let mut kept = Some(Tail::new(count));
        self.read(live, is_wanted, &mut |line| {
            times.push(line.size_bytes(), line.time);
            kept.take_if(|_| times.size_bytes() > KEPT_BYTES_MAX);
            if let Some(kept) = &mut kept {
                kept.push(line.size_bytes(), line);
            }
        });
        if let Some(kept) = kept {
            return kept.into_records().for_each(send);
        }
        if let Some(warning) = times.warning() {
            send(warning);
        }
        let first_time = times.into_kept().next();
        self.pods.clear();
        self.changed_since = changed_since;
        let mut has_begun = false;
        self.read(live, is_wanted, &mut |line| {
            has_begun |= Some(line.time) >= first_time;
            if has_begun {
                send(Record::Line(line));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_reports::logs::{Filter, Query};

    #[test]
    fn a_tail_is_the_same_whether_it_is_read_once_or_twice() {
        const LINES: usize = 1000;
        let directory = tempfile::tempdir().unwrap();
        let container = directory.path().join("n_a_1/c");
        std::fs::create_dir_all(&container).unwrap();
        let line = |number| format!("2020-01-01T00:00:00.{number:09}Z stdout F {number:010000}\n");
        std::fs::write(container.join("0.log"), String::from_iter((0..LINES).map(line))).unwrap();
        for count in [0, 3, 100, LINES] {
            let query = Query {
                namespace: "n".into(),
                ..Query::default()
            };
            let roots = [directory.path().into(), directory.path().join("gone")];
            let mut gatherer = Gatherer::new(Filter::new(query).unwrap(), roots);
            let mut numbers = Vec::new();
            let mut is_cut = false;
            gatherer.read_last(count, &|_| None, &|| true, &mut |record| match record {
                Record::Line(line) => numbers.push(line.message.parse::<usize>().unwrap()),
                _ => is_cut = true,
            });
            assert_eq!(is_cut, count == LINES);
            assert!(numbers.len() == count || is_cut && (800..840).contains(&numbers.len()));
            assert_eq!(numbers, Vec::from_iter(LINES - numbers.len()..LINES));
            gatherer.read(&|_| None, &|| true, &mut |line| panic!("{:?} comes again", line.time));
        }
    }
}
