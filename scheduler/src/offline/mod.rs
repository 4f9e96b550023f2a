//! The scheduler's decisions on a copy of a cluster. Nothing is written, and no extender is called.
//!
//! `keelson explain pod`, the comparison with kube-scheduler and the benchmark use it.
mod explain;

use crate::config::Config;
use crate::decide::{Decider, Failure};
use crate::decode::{DecodedPod, Header, NodeDecoder, PodDecoder};
use crate::framework::{Cluster, Feed, Handle, Nomination, PodInfo, Profile};
use crate::{DEFAULT_SCHEDULER, Error, watch};
pub use explain::{Explanation, NodeRejection, NodeReport, Preemption};
use futures::executor::block_on;
use keelson_client::Client;
use keelson_client::reflector::{Sink, Unreadable};
use keelson_upstream::{Features, KubernetesVersion};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// A cluster in memory, with the profiles of one configuration.
pub struct Simulator {
    pub(crate) cluster: Cluster,
    profiles: BTreeMap<String, Arc<Profile>>,
    feeds: Vec<Arc<Feed>>,
    pods: PodDecoder,
    nodes: NodeDecoder,
    decider: Decider,
}

/// Adds the objects of one kind to a simulator. Like the scheduler, it goes on without those that it cannot read.
struct Copier<'a>(&'a mut Simulator, &'static str);

impl Sink for Copier<'_> {
    fn begin_list(&mut self) {}

    fn take(&mut self, json: &str, _: bool) -> serde_json::Result<String> {
        let added = self.0.add_as(self.1, json);
        added.map(|()| String::new()).map_err(serde::de::Error::custom)
    }

    fn take_unreadable(&mut self, _: &Arc<Unreadable>, _: bool) {}

    fn end_list(&mut self) {}
}

impl Simulator {
    /// An empty cluster. `config` is the text of a KubeSchedulerConfiguration.
    pub fn new(config: Option<&str>) -> Result<Self, Error> {
        Self::with_features(config, Features::default())
    }

    /// Returns an empty cluster of a Kubernetes version.
    pub fn with_features(config: Option<&str>, features: Features) -> Result<Self, Error> {
        let config = match config {
            Some(text) => Config::parse(text, DEFAULT_SCHEDULER, &features),
            None => Config::default_for(DEFAULT_SCHEDULER, &features),
        };
        config.map(|config| Self::with(config, features))
    }

    fn with(mut config: Config, features: Features) -> Self {
        config.extenders.clear();
        let handle = Handle::new(None, features);
        Simulator {
            cluster: Cluster::default(),
            profiles: crate::plugins::profiles(&config, &handle),
            feeds: handle.feeds(),
            pods: PodDecoder::default(),
            nodes: NodeDecoder::default(),
            decider: Decider::new(&Default::default()),
        }
    }

    /// A copy of a live cluster. The client needs to list what the scheduler lists.
    pub async fn of_cluster(client: &Client, config: Option<&Path>) -> Result<Self, Error> {
        let version = keelson_client::untyped::send(client, Default::default(), "/version", None).await?;
        let minor = version["minor"]
            .as_str()
            .and_then(|minor| minor.trim_end_matches('+').parse().ok());
        let features = Features::new(minor.map_or(KubernetesVersion::DEFAULT, KubernetesVersion::nearest));
        let config = Config::load(config, DEFAULT_SCHEDULER, &features)?;
        let mut simulator = Self::with(config, features);
        let mut kinds = vec![("Node", watch::NODES), ("Pod", watch::PODS)];
        kinds.extend(simulator.feeds.iter().map(|feed| (feed.kind, feed.path)));
        kinds.sort_unstable();
        kinds.dedup();
        for (kind, path) in kinds {
            let mut sink = Copier(&mut simulator, kind);
            match watch::reflector(client.clone(), path).list_once(&mut sink).await {
                // The gate of this kind is off.
                Err(error) if error.is_not_found() => {}
                listed => drop(listed?),
            }
        }
        Ok(simulator)
    }

    /// Adds or replaces an object. A kind that no plugin reads has no effect, nor has a pod that is neither bound nor
    /// nominated.
    pub fn add(&mut self, json: &str) -> Result<(), Error> {
        self.add_as(&serde_json::from_str::<Header>(json)?.kind, json)
    }

    fn add_as(&mut self, kind: &str, json: &str) -> Result<(), Error> {
        match kind {
            "" => return Err(Error::Decode(serde::de::Error::missing_field("kind"))),
            "Node" => drop(self.cluster.put_node(self.nodes.decode(json)?.0)),
            "Pod" => {
                let DecodedPod { pod, node, ended, .. } = self.pods.decode(json)?;
                self.cluster.withdraw(pod.id);
                self.cluster.remove_pod(pod.id);
                match (node, pod.nominated_node()) {
                    _ if ended => {}
                    (Some(node), _) => drop(self.cluster.put_pod(pod, &node)),
                    (None, Some(node)) => self.cluster.nominate(pod.clone(), node),
                    (None, None) => {}
                }
            }
            _ => {
                let key = serde_json::from_str::<Header>(json)?.metadata.key();
                for feed in self.feeds.iter().filter(|feed| feed.kind == kind) {
                    feed.put(&key, json)?;
                }
            }
        }
        Ok(())
    }

    /// Reads a pod for [`Simulator::schedule`].
    pub fn decode(&mut self, json: &str) -> Result<Arc<PodInfo>, Error> {
        Ok(self.pods.decode(json)?.pod)
    }

    /// Decides as the scheduler does, and leaves the pod on its node. Victims go at once. The error is the pod's message.
    pub fn schedule(&mut self, pod: &Arc<PodInfo>) -> Result<Arc<str>, String> {
        let profile = self.profile(pod).map_err(|error| error.to_string())?;
        profile.pre_enqueue(pod).map_err(|gate| gate.message())?;
        let mut nominated = self.cluster.withdraw(pod.id);
        loop {
            match block_on(self.decider.decide(&profile, &self.cluster, pod, nominated.as_deref())) {
                Ok((info, mut state)) => {
                    let node = info.node.name.clone();
                    if let Err(rejection) = profile.reserve(&mut state, pod, info) {
                        block_on(profile.unreserve(&mut state, pod, &node));
                        return Err(rejection.message());
                    }
                    self.cluster.put_pod(pod.clone(), &node);
                    return Ok(node);
                }
                Err(Failure::NoFit(_, Nomination::Preempt(candidate))) => {
                    candidate
                        .victims
                        .iter()
                        .for_each(|victim| drop(self.cluster.remove_pod(victim.id)));
                    nominated = Some(candidate.node);
                }
                Err(failure) => return Err(failure.message()),
            }
        }
    }

    pub(crate) fn profile(&self, pod: &PodInfo) -> Result<Arc<Profile>, Error> {
        let name = &pod.class.scheduler_name;
        self.profiles
            .get(name)
            .cloned()
            .ok_or_else(|| Error::Config(format!("there is no profile for the scheduler {name:?}")))
    }
}
