//! What is refused and what is warned of: the stock kube-apiserver is asked the same, and its words count.
use super::harness::{Answer, Cluster, User, until, warnings};
use super::peer::Peer;
pub use super::pointer::set;
use super::*;
use futures::future::join_all;
use keelson_kinds::crd::is_true;
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use keelson_upstream::Features;
use regex::Regex;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;

/// Requests under way at once.
const AT_ONCE: usize = 16;
const TRIES_MAX: usize = 20;
/// Fewer cases mean that they were not found.
const CASES_MIN: usize = 1500;
const MODIFIED: &str = "the object has been modified";

/// A valid object, and changes that each make it wrong, or worth a warning, in one way.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kind {
    pub path: String,
    pub object: Value,
    #[serde(default)]
    create: Vec<Change>,
    /// As `create`, but no dry run, which does not look at everything: both must refuse it.
    #[serde(default)]
    refused: Vec<Change>,
    /// The object is there already, and is changed so.
    #[serde(default)]
    update: Vec<Change>,
}

impl Kind {
    /// The path of the object itself.
    pub fn object_path(&self) -> String {
        format!("{}/{}", self.path, meta::name(&self.object))
    }

    /// How the server knows it.
    pub fn served(&self) -> &'static keelson_kinds::Kind {
        let api_version = self.object["apiVersion"].as_str().unwrap();
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        keelson_kinds::find(group, version, self.path.rsplit('/').next().unwrap()).unwrap()
    }
}

/// Values by JSON pointer; null removes, and one past the end of a list appends. Under `why` stands the reason where
/// our answer is another one.
pub type Change = BTreeMap<String, Value>;

/// What servers choose at random: uids, the names of the volumes that they add, and of types in rules.
static RANDOM: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new("kube-api-access-[a-z0-9]{5}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|selfType[0-9]*").unwrap()
});

/// Without what differs from run to run; `name` is the object's own, which the server may have made.
pub fn steady(text: &str, name: &str) -> String {
    let text = match name {
        "" => text.to_owned(),
        name => text.replace(name, "NAME"),
    };
    RANDOM.replace_all(&text, "RANDOM").into_owned()
}

/// Everything that a user is told, in an order of its own, and each thing once: upstream has some causes twice.
pub(super) fn told(answer: &Answer) -> Vec<String> {
    let mut all: Vec<String> = warnings(answer).iter().map(|w| format!("Warning: {w}")).collect();
    if answer.code >= 300 {
        let v = answer.json();
        let name = text(&v["details"]["name"]);
        // Short names are part of other words.
        let name = if name.len() > 6 { name } else { "" };
        all.push(format!("{} {}", answer.code, text(&v["reason"])));
        let causes = items(&v["details"]["causes"]);
        for cause in causes {
            let [field, message, reason] = ["field", "message", "reason"].map(|key| text(&cause[key]));
            all.push(steady(&format!("{field}: {message} ({reason})"), name));
        }
        if causes.is_empty() {
            all.push(steady(text(&v["message"]), name));
        }
    }
    all.sort();
    all.dedup();
    all
}

/// Our server and the stock one.
pub struct Pair {
    ours: User,
    pub peer: User,
}

impl Pair {
    pub async fn new(ours: &Cluster, peer: &Peer) -> Pair {
        peer.admin.create(ACCOUNTS, named("ServiceAccount", "default")).await;
        Pair {
            ours: ours.admin(),
            peer: peer.admin.clone(),
        }
    }

    pub async fn post(&self, path: &str, object: &Value) -> [Answer; 2] {
        let (ours, peer) = (
            self.ours.post(path, object.clone()),
            self.peer.post(path, object.clone()),
        );
        tokio::join!(ours, peer).into()
    }

    /// Both must take it.
    pub async fn make(&self, path: &str, object: &Value) {
        for (who, answer) in ["ours", "kube-apiserver"].iter().zip(self.post(path, object).await) {
            let text = answer.text();
            assert!(answer.code < 300, "{who} refuses what is to be valid: {object}\n{text}");
        }
    }

    /// Some fields of a definition become immutable only when it is established.
    pub async fn wait_until_established(&self, kind: &Kind) {
        if kind.object["kind"] != "CustomResourceDefinition" {
            return;
        }
        let path = kind.object_path();
        for user in [&self.ours, &self.peer] {
            let is_established = async || is_true(&user.get(&path).await.ok(), "Established");
            until(&format!("{path} is established"), is_established).await;
        }
    }

    /// Each server's own object, changed alike: what it filled in must not count as a change.
    pub async fn change(&self, path: &str, change: &Change) -> [Answer; 2] {
        let put = async |user: &User| {
            for _ in 0..TRIES_MAX {
                let mut object = user.get(path).await.ok();
                apply(&mut object, change);
                let answer = user.put(&format!("{path}?dryRun=All"), object).await;
                // A controller within the server was faster.
                if !answer.text().contains(MODIFIED) || change.keys().any(|k| k.contains("Version")) {
                    return answer;
                }
            }
            panic!("{path} never rests")
        };
        tokio::join!(put(&self.ours), put(&self.peer)).into()
    }
}

fn apply(object: &mut Value, change: &Change) {
    for (pointer, value) in change.iter().filter(|(k, _)| *k != "why") {
        set(object, pointer, value);
    }
}

#[derive(Default)]
struct Outcome {
    compared: usize,
    wrong: Vec<String>,
}

impl Outcome {
    fn compare(&mut self, what: &str, changes: &[Change], answers: &[[Answer; 2]]) {
        self.compared += changes.len();
        for (change, answers) in changes.iter().zip(answers) {
            self.compare_one(what, change, answers);
        }
    }

    fn compare_one(&mut self, what: &str, change: &Change, answers: &[Answer; 2]) {
        let [ours, peer] = answers.each_ref().map(told);
        let change_text = serde_json::to_string(change).unwrap();
        match (ours == peer, change.contains_key("why")) {
            (true, false) | (false, true) => {}
            (true, true) => self
                .wrong
                .push(format!("{what} {change_text}\n  is no different any more")),
            (false, false) => self
                .wrong
                .push(format!("{what} {change_text}\n{}", difference(&ours, &peer))),
        }
    }
}

/// The lines that only one of the servers answered.
pub fn difference(ours: &[String], peer: &[String]) -> String {
    let only = |a: &[String], b: &[String]| {
        let lines = a.iter().filter(|line| !b.contains(line));
        lines.map(|line| format!("\n    {line}")).collect::<String>()
    };
    format!(
        "  only ours:{}\n  only kube-apiserver:{}",
        only(ours, peer),
        only(peer, ours)
    )
}

pub fn kinds() -> Vec<Kind> {
    kinds_in(&Features::default())
}

/// Returns the cases of the kinds that a server with these features serves.
pub fn kinds_in(features: &Features) -> Vec<Kind> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/api/cases");
    let mut files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|f| f.unwrap().path()).collect();
    files.sort();
    let read = |file: &std::path::PathBuf| -> Vec<Kind> {
        let text = std::fs::read_to_string(file).unwrap();
        serde_saphyr::from_str(&text).unwrap_or_else(|e| panic!("{}: {e}", file.display()))
    };
    let is_served = |kind: &Kind| keelson_kinds::served(features).any(|served| served.id == kind.served().id);
    files.iter().flat_map(read).filter(is_served).collect()
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs kube-apiserver")]
async fn objects_are_refused_and_warned_of_as_upstream_does() {
    let c = Cluster::start().await;
    let peer = Peer::start(&c).await;
    let pair = Pair::new(&c, &peer).await;
    let mut outcome = Outcome::default();
    for kind in kinds() {
        let what = kind.object["kind"].as_str().unwrap();
        let dry = format!("{}?dryRun=All", kind.path);
        pair.make(&dry, &kind.object).await;
        let post = async |path: &str, change: &Change| {
            let mut object = kind.object.clone();
            apply(&mut object, change);
            pair.post(path, &object).await
        };
        for changes in kind.create.chunks(AT_ONCE) {
            let answers = join_all(changes.iter().map(|change| post(&dry, change))).await;
            outcome.compare(what, changes, &answers);
        }
        for change in &kind.refused {
            let answers = post(&kind.path, change).await;
            if answers.iter().any(|a| a.code < 300) {
                outcome.wrong.push(format!("{what} {change:?} is taken"));
                let path = kind.object_path();
                tokio::join!(pair.ours.delete(&path), pair.peer.delete(&path));
            }
            outcome.compare(what, std::slice::from_ref(change), &[answers]);
        }
        if kind.update.is_empty() {
            continue;
        }
        pair.make(&kind.path, &kind.object).await;
        pair.wait_until_established(&kind).await;
        let path = kind.object_path();
        for changes in kind.update.chunks(AT_ONCE) {
            let answers = join_all(changes.iter().map(|change| pair.change(&path, change))).await;
            outcome.compare(&format!("{what} that is there"), changes, &answers);
        }
    }
    let (count, wrong) = (outcome.compared, outcome.wrong);
    assert!(count >= CASES_MIN, "{count} cases");
    assert!(wrong.is_empty(), "{} of {count}\n{}", wrong.len(), wrong.join("\n"));
}
