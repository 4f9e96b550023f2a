//! What the journal lacks. One document in the datastore has its gaps, and the servers that write to it.

use super::Journal;
use super::rings::{AGE_MICROS_MAX, ROOT, Ring};
use super::shares::Owner;
use jiff::Timestamp;
use keelson_storage::{Error, Guarded, keys};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashSet};

/// Beyond this, the two oldest become one.
const GAPS_MAX: usize = 64;
/// The number of owners whose trims are noted apart in each ring. The oldest note beyond that holds for all.
const TRIMMED_OWNERS_MAX: usize = 128;
/// Losses of one owner that are no further apart are one gap.
const JOINED_SECONDS: i64 = 60;
const MASTER_LEASES: &str = "/registry/masterleases/";
const CRASHED: &str = "an API server ended abruptly, and its last second of changes may be missing";
const OFF: &str = "an API server had the history switched off";
const LOST: &str = "the datastore did not take the history in time, or was full";

/// A time in which changes may be missing.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Gap {
    /// `None`: all time before `to`.
    pub from: Option<Timestamp>,
    pub to: Timestamp,
    pub reason: String,
    /// The only owner whose changes may be missing. Responses do not have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    owner: Option<Owner>,
}

impl Gap {
    /// Returns the gap of writes that were queued and not stored.
    pub fn lost(owner: Option<Owner>, [from, to]: [Timestamp; 2]) -> Gap {
        Gap {
            from: Some(from),
            to,
            reason: LOST.into(),
            owner,
        }
    }

    fn join(&mut self, other: &Gap) {
        self.from = self.from.min(other.from);
        self.to = self.to.max(other.to);
        self.owner.take_if(|owner| Some(*owner) != other.owner);
    }

    fn until(to: Timestamp, reason: String) -> Gap {
        Gap {
            from: None,
            to,
            reason,
            owner: None,
        }
    }
}

/// A server that has not stopped in order.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Server {
    /// Nothing is missing before this.
    since: Timestamp,
    is_recording: bool,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Coverage {
    /// When the journal began, unless that was with the cluster.
    began: Option<Timestamp>,
    /// By ring: the newest entry that was deleted of all owners.
    trimmed: BTreeMap<String, Timestamp>,
    /// The same of single owners.
    trimmed_owners: BTreeMap<String, BTreeMap<Owner, Timestamp>>,
    servers: BTreeMap<String, Server>,
    gaps: Vec<Gap>,
}

impl Server {
    fn gap(&self) -> Gap {
        Gap {
            from: Some(self.since),
            to: Timestamp::now(),
            reason: if self.is_recording { CRASHED } else { OFF }.into(),
            owner: None,
        }
    }
}

impl Coverage {
    pub fn add(&mut self, gap: Gap) {
        self.gaps
            .retain(|old| gap.to.as_microsecond() - old.to.as_microsecond() < AGE_MICROS_MAX);
        let is_continued = |old: &&mut Gap| {
            let pause = gap.from.unwrap_or(gap.to).duration_since(old.to);
            old.owner.is_some() && old.owner == gap.owner && pause.as_secs() < JOINED_SECONDS
        };
        if let Some(old) = self.gaps.iter_mut().find(is_continued) {
            old.join(&gap);
            return;
        }
        self.gaps.push(gap);
        if self.gaps.len() > GAPS_MAX {
            let oldest = self.gaps.remove(0);
            self.gaps[0].join(&oldest);
        }
    }

    /// Notes the newest entry that a ring has lost of each of these owners. `None` stands for all.
    pub fn trimmed(&mut self, ring: &str, lost_until: &BTreeMap<Option<Owner>, Timestamp>) {
        let owners = self.trimmed_owners.entry(ring.into()).or_default();
        let mut of_all = self.trimmed.get(ring).max(lost_until.get(&None)).copied();
        for (owner, until) in lost_until {
            if let Some(owner) = owner {
                let known = owners.entry(*owner).or_insert(*until);
                *known = (*known).max(*until);
            }
        }
        let mut times: Vec<Timestamp> = owners.values().copied().collect();
        times.sort_unstable();
        of_all = of_all.max(times.into_iter().nth_back(TRIMMED_OWNERS_MAX));
        owners.retain(|_, until| Some(*until) > of_all);
        if let Some(until) = of_all {
            self.trimmed.insert(ring.into(), until);
        }
    }

    /// Returns the newest entry that a ring has lost of the wanted owners.
    fn trimmed_until(&self, ring: &str, is_wanted: impl Fn(Owner) -> bool) -> Option<Timestamp> {
        let owners = self.trimmed_owners.get(ring).into_iter().flatten();
        let of_owners = owners.filter(|(owner, _)| is_wanted(**owner));
        of_owners
            .map(|(_, until)| until)
            .chain(self.trimmed.get(ring))
            .max()
            .copied()
    }

    /// `server` has recorded all until now, and goes on.
    pub fn confirm(&mut self, server: &str, since: Timestamp) {
        self.servers.insert(
            server.into(),
            Server {
                since,
                is_recording: true,
            },
        );
    }

    pub fn close(&mut self, server: &str) {
        self.servers.remove(server);
    }

    /// `server` is known to have ended.
    fn bury(&mut self, server: &str) {
        if let Some(ended) = self.servers.remove(server) {
            self.add(ended.gap());
        }
    }
}

fn key() -> Vec<u8> {
    format!("{ROOT}coverage").into()
}

impl Journal {
    /// With its revision, which is 0 if there is none.
    async fn coverage(&self) -> Result<(Coverage, u64), Error> {
        let Some(kv) = self.storage.get(&key()).await?.0 else {
            return Ok(Default::default());
        };
        let unknown = |_| Coverage {
            began: Some(Timestamp::now()),
            ..Coverage::default()
        };
        Ok((
            serde_json::from_slice(&kv.value).unwrap_or_else(unknown),
            kv.mod_revision,
        ))
    }

    pub(super) async fn update_coverage(&self, change: impl Fn(&mut Coverage)) -> Result<(), Error> {
        loop {
            let (mut coverage, revision) = self.coverage().await?;
            change(&mut coverage);
            let text = serde_json::to_vec(&coverage).map_err(|error| Error::Other(error.to_string()))?;
            if let Guarded::Done(_) = self.storage.put(&key(), text.into(), revision, 0).await? {
                return Ok(());
            }
        }
    }

    /// Notes that this server has started, with the history on or off.
    pub async fn open(&self, is_recording: bool) -> Result<(), Error> {
        let (is_new, since) = (self.coverage().await?.1 == 0, Timestamp::now());
        if is_new && !is_recording {
            return Ok(());
        }
        let is_late = is_new && self.storage.get(b"/registry/namespaces/kube-system").await?.0.is_some();
        self.update_coverage(|coverage| {
            coverage.began = coverage.began.or(is_late.then_some(since));
            coverage.bury(&self.server);
            coverage
                .servers
                .insert(self.server.clone(), Server { since, is_recording });
        })
        .await
    }

    /// The other servers that are noted and have no master lease.
    async fn lost_servers(&self, coverage: &Coverage) -> Result<Vec<String>, Error> {
        let leases = self
            .storage
            .list(
                MASTER_LEASES.as_bytes(),
                &keys::prefix_end(MASTER_LEASES.as_bytes()),
                0,
                0,
            )
            .await?
            .items;
        let has_lease = |name: &str| {
            leases
                .iter()
                .any(|lease| lease.key[MASTER_LEASES.len()..] == *name.as_bytes())
        };
        // One that has just started has none yet. Without a lease of this server, they are not in use.
        let is_lost = |name: &str, server: &Server| {
            !has_lease(name) && Timestamp::now().duration_since(server.since).as_secs() > 10
        };
        Ok(coverage
            .servers
            .iter()
            .filter(|(name, server)| has_lease(&self.server) && is_lost(name, server))
            .map(|(name, _)| name.clone())
            .collect())
    }

    /// Returns the owners that have gaps of their own.
    pub(super) async fn owners_with_gaps(&self) -> Result<HashSet<Owner>, Error> {
        let (coverage, _) = self.coverage().await?;
        let mut owners: HashSet<Owner> = coverage.gaps.iter().filter_map(|gap| gap.owner).collect();
        owners.extend(coverage.trimmed_owners.values().flat_map(BTreeMap::keys));
        owners.extend(self.queue.lock().lost.keys().flatten());
        Ok(owners)
    }

    /// Returns the gaps of these rings after `since` that concern everybody or a wanted owner.
    pub(super) async fn gaps(
        &self,
        rings: &[&Ring],
        is_wanted: impl Fn(Owner) -> bool,
        since: Option<Timestamp>,
    ) -> Result<Vec<Gap>, Error> {
        let (mut coverage, _) = self.coverage().await?;
        for server in self.lost_servers(&coverage).await? {
            coverage.bury(&server);
            // Stored, so that the gap has an end.
            self.update_coverage(|coverage| coverage.bury(&server)).await?;
        }
        let mut gaps = Vec::from_iter(
            coverage
                .began
                .map(|to| Gap::until(to, "the history had not begun".into())),
        );
        for ring in rings {
            let reason = format!("older entries of {} have made room", ring.name);
            gaps.extend(
                coverage
                    .trimmed_until(ring.name, &is_wanted)
                    .map(|to| Gap::until(to, reason)),
            );
        }
        gaps.extend(coverage.gaps);
        gaps.extend(
            coverage
                .servers
                .values()
                .filter(|server| !server.is_recording)
                .map(Server::gap),
        );
        gaps.extend(
            self.queue
                .lock()
                .lost
                .iter()
                .map(|(owner, times)| Gap::lost(*owner, *times)),
        );
        gaps.retain_mut(|gap| gap.owner.take().is_none_or(&is_wanted) && Some(gap.to) >= since);
        Ok(gaps)
    }
}
