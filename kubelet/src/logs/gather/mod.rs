//! The lines of many pods, filtered and merged by time: from live logs, rotated ones and the archive. It blocks.
//!
//! A file is known by its container and its first line's time. So it is read once, wherever rotation or the archive put it.

mod last_lines;
mod source;

use super::archive::{FACTS, logs_in};
use super::{entries, file_name};
use keelson_reports::logs::{Filter, Line, PodFacts};
use source::{FileId, Source};
use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// File times are coarse, and a line is written a moment after its time was taken.
const CLOCK_SLACK: Duration = Duration::from_secs(5);

/// One query, and how far it has read.
pub struct Gatherer {
    pub filter: Filter,
    /// Of the live logs and of the archive.
    roots: [PathBuf; 2],
    /// By the name of a pod's directory: `None` if the pod is not selected, else the bytes read of each file.
    pods: HashMap<String, Option<HashMap<FileId, u64>>>,
    /// Files that have not changed since then have nothing new.
    changed_since: Option<SystemTime>,
}

impl Gatherer {
    pub fn new(filter: Filter, roots: [PathBuf; 2]) -> Gatherer {
        Gatherer {
            changed_since: filter.query.since.map(SystemTime::from),
            filter,
            roots,
            pods: HashMap::new(),
        }
    }

    /// Passes on the lines since the last call, until `is_wanted` fails. `live` finds a pod by its uid.
    pub fn read(
        &mut self,
        live: &dyn Fn(&str) -> Option<PodFacts>,
        is_wanted: &dyn Fn() -> bool,
        take: &mut dyn FnMut(Line),
    ) {
        let (began, mut sources) = (SystemTime::now(), self.sources(live));
        self.changed_since = Some(began);
        // A file waits under its first time, and is opened only when the merge gets there.
        let mut heads = BinaryHeap::from_iter(
            sources
                .iter()
                .enumerate()
                .map(|(at, source)| Reverse((source.id.1, at, None))),
        );
        while let Some(Reverse((_, at, line))) = heads.pop().filter(|_| is_wanted()) {
            line.into_iter().for_each(&mut *take);
            let source = &mut sources[at];
            if let Some(line) = source.next(&self.roots, &self.filter, is_wanted) {
                heads.push(Reverse((line.time, at, Some(line))));
            } else if let Some(Some(offsets)) = self.pods.get_mut(&source.pod_dir) {
                offsets.insert(source.id.clone(), source.offset);
            }
        }
    }

    fn sources(&mut self, live: &dyn Fn(&str) -> Option<PodFacts>) -> Vec<Source> {
        let (mut known, mut sources, query) = (std::mem::take(&mut self.pods), HashMap::new(), &self.filter.query);
        for pod_dir in self.roots.iter().flat_map(entries) {
            let name = file_name(&pod_dir);
            let [namespace, pod, uid] = Vec::from_iter(name.split('_'))[..] else {
                continue;
            };
            if namespace != query.namespace {
                continue;
            }
            let select = || {
                let facts = live(uid).or_else(|| archived(&self.roots[1].join(name)));
                self.filter
                    .selects(&facts.unwrap_or_else(|| PodFacts {
                        name: pod.into(),
                        ..PodFacts::default()
                    }))
                    .then(HashMap::new)
            };
            let Some(offsets) = self
                .pods
                .entry(name.into())
                .or_insert_with(|| known.remove(name).unwrap_or_else(select))
            else {
                continue;
            };
            for (path, about) in logs_in(pod_dir.clone()) {
                if about.modified().ok().map(|time| time + CLOCK_SLACK) >= self.changed_since
                    && let Some((id, _)) = source::open(&path)
                    && (query.container.is_empty() || query.container == id.0)
                {
                    let range = offsets.get(&id).copied().unwrap_or(0)..about.len();
                    sources
                        .entry((name.to_owned(), id.clone()))
                        .or_insert_with(|| Source::new(name, pod, id, path, range));
                }
            }
        }
        sources.into_values().collect()
    }
}

fn archived(pod_dir: &Path) -> Option<PodFacts> {
    serde_json::from_slice(&std::fs::read(pod_dir.join(FACTS)).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_reports::logs::Query;
    use std::io::Write;

    #[test]
    fn each_line_comes_once_and_in_order_wherever_its_file_goes() {
        let dir = tempfile::tempdir().unwrap();
        let at = |path: &str| dir.path().join(path);
        let write = |path: &str, lines: &[(u8, &str)]| {
            std::fs::create_dir_all(at(path).parent().unwrap()).unwrap();
            let mut file = std::fs::File::options()
                .create(true)
                .append(true)
                .open(at(path))
                .unwrap();
            lines
                .iter()
                .for_each(|(second, rest)| writeln!(file, "2020-01-01T00:00:0{second}Z {rest}").unwrap());
        };
        let query = Query {
            namespace: "n".into(),
            grep: "^[a-z]".into(),
            follow: true,
            ..Query::default()
        };
        let mut gatherer = Gatherer::new(Filter::new(query).unwrap(), [at("live"), at("gone")]);
        let mut read = || {
            let mut lines = Vec::new();
            gatherer.read(&|_| None, &|| true, &mut |line| {
                lines.push(format!("{}:{}", line.pod, line.message))
            });
            lines.join(" ")
        };
        write(
            "live/n_a_1/c/0.log",
            &[
                (1, "stdout F one"),
                (3, "stdout F 3"),
                (4, "stdout P fo"),
                (4, "stdout F ur"),
                (5, "stdout P fi"),
            ],
        );
        write("gone/n_b_2/c/0.log", &[(2, "stderr F two")]);
        write("live/other_a_3/c/0.log", &[(2, "stdout F secret")]);
        assert_eq!(read(), "a:one b:two a:four");
        write("live/n_a_1/c/0.log", &[(5, "stdout F ve")]);
        std::fs::rename(at("live/n_a_1/c/0.log"), at("live/n_a_1/c/0.log.1")).unwrap();
        write("live/n_a_1/c/0.log", &[(6, "stdout F six")]);
        assert_eq!(read(), "a:five a:six");
        write("live/n_a_1/c/0.log", &[(7, "stdout F seven")]);
        std::fs::rename(at("live/n_a_1"), at("gone/n_a_1")).unwrap();
        assert_eq!([read(), read()], ["a:seven", ""]);
    }

    #[test]
    fn a_search_without_a_match_ends_with_its_client() {
        let directory = tempfile::tempdir().unwrap();
        let container = directory.path().join("n_a_1/c");
        std::fs::create_dir_all(&container).unwrap();
        let lines = "2020-01-01T00:00:00Z stdout F hay\n".repeat(1000) + "2020-01-01T00:00:01Z stdout F needle\n";
        std::fs::write(container.join("0.log"), lines).unwrap();
        let query = Query {
            namespace: "n".into(),
            grep: "needle".into(),
            ..Query::default()
        };
        let roots = [directory.path().into(), directory.path().join("gone")];
        let mut gatherer = Gatherer::new(Filter::new(query).unwrap(), roots);
        let checks = std::cell::Cell::new(0);
        let is_wanted = || checks.replace(checks.get() + 1) < 10;
        gatherer.read(&|_| None, &is_wanted, &mut |line| panic!("it has read on to {line:?}"));
        assert!(checks.get() <= 12);
    }
}
