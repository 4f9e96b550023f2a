//! The conditions of nodes, and what their kubelets have found.

use super::{Action, Evidence, Layer, NextStep, Problem, Subject, Survey, decoder, quote};
use crate::Result;
use crate::view::{self, built_in, condition};
use keelson_kinds::stored::Object;
use keelson_machinery::meta;
use keelson_machinery::tree::{items, text};
use keelson_reports::{FINDINGS, FINDINGS_MAX, Finding};
use serde_json::Value;
use std::collections::HashMap;

/// A node is nearly full with this share of the pods that it takes. None is looked at with fewer than `PODS_MIN`.
const PODS_PERCENT: usize = 95;
const PODS_MIN: usize = 100;

fn see_status() -> NextStep {
    NextStep::new("The node has the cause and the remedy", Action::on_node("status"))
}

impl Survey<'_> {
    pub(super) async fn nodes(&mut self) -> Result<()> {
        let (pods, mut pod_counts) = (self.pods.clone(), HashMap::<&str, usize>::new());
        for pod in pods.iter().filter(|pod| pod.digest.phase() == "Running") {
            *pod_counts.entry(view::node_name(pod)).or_default() += 1;
        }
        let decode = decoder(
            "nodes",
            "metadata(annotations),spec(unschedulable),status(conditions,allocatable)",
        )?;
        let (sees_nodes, mut of_pods) = (self.view.may_list("", "nodes", "").await, HashMap::<_, Vec<_>>::new());
        // A finding about a pod is for whoever may see that pod.
        for object in self.view.unchecked().objects(built_in("nodes")?, "", "").await? {
            let pod_count = pod_counts.get(&*object.meta.name).copied().unwrap_or(0);
            if object.digest.is_well && pod_count < PODS_MIN {
                self.has_usable_node = true;
                continue;
            }
            let node = decode(&object);
            if sees_nodes && self.is_readable("Node", &object) {
                self.node(&node, pod_count);
                if node["spec"]["unschedulable"] == true {
                    self.cordoned_nodes.insert(object.meta.name.to_string());
                }
            }
            let findings: Vec<Value> = meta::annotation(&node, FINDINGS)
                .and_then(|text| serde_json::from_str(text).ok())
                .unwrap_or_default();
            // A later kubelet may know more reasons.
            for finding in findings.into_iter().take(FINDINGS_MAX).flat_map(serde_json::from_value) {
                match &finding {
                    Finding::CertificateExpiring { role, at } if sees_nodes => {
                        let what = format!("has a {role:.6} certificate that ends at {at}, and has not renewed it");
                        let next = NextStep::new(
                            "See whether its request waits",
                            Action::list("CertificateSigningRequest", "", ""),
                        )
                        .and("Look at the node", Action::on_node("status"));
                        self.add(
                            Subject::from_object(&node)
                                .warning("CertificateExpiring", what, next)
                                .critical_if(at.duration_since(self.now).as_hours() < 24)
                                .at(Layer::Node),
                        );
                    }
                    Finding::DiskFillingUp { percent }
                        if sees_nodes && !self.pressed_nodes.contains_key(&*object.meta.name) =>
                    {
                        let what = format!("has used over {percent}% of the disk that its local volumes share");
                        let next = "Free space on it, or enlarge its disk";
                        self.add(
                            Subject::from_object(&node)
                                .warning("NodeDiskFillingUp", what, next)
                                .critical_if(*percent > 95)
                                .at(Layer::Node),
                        );
                    }
                    Finding::CertificateExpiring { .. } | Finding::DiskFillingUp { .. } => {}
                    Finding::VolumeFillingUp { pod, .. }
                    | Finding::MemoryNearLimit { pod }
                    | Finding::CpuThrottled { pod } => {
                        of_pods
                            .entry(pod.clone())
                            .or_default()
                            .push((object.meta.name.to_string(), finding));
                    }
                }
            }
        }
        for pod in pods.iter() {
            for (_, finding) in of_pods
                .get(&*pod.meta.uid)
                .into_iter()
                .flatten()
                .filter(|(node, _)| node == view::node_name(pod))
            {
                let workload = super::pods::workload(pod);
                if let Some(problem) = from_finding(finding, pod, &workload)? {
                    self.add(problem).affects(&workload, 1);
                }
            }
        }
        Ok(())
    }

    fn node(&mut self, node: &Value, pod_count: usize) {
        let (subject, ready) = (Subject::from_object(node), condition(node, "Ready"));
        if ready["status"] != "True" {
            let since = text(&ready["lastHeartbeatTime"]);
            let problem = match text(&ready["status"]) {
                "Unknown" if node["metadata"]["annotations"]["test.keelson.io/power"] == "off" => subject.critical(
                    "NodeUnreachable",
                    format!("is simulated, and has been switched off since {since}"),
                    NextStep::new("Switch it on", subject.power_on()),
                ),
                "Unknown" => subject.critical(
                    "NodeUnreachable",
                    format!("has stopped reporting; its last status is of {since}"),
                    NextStep::new("Check its power and network, and look there", Action::on_node("status"))
                        .and("If it is gone for good", subject.delete()),
                ),
                _ if self.lifetime(node) < self.settle_seconds || ready.is_null() => return,
                _ => subject.critical(
                    "NodeNotReady",
                    format!("is not ready: {}", quote(&ready["message"])),
                    see_status(),
                ),
            };
            let problem = problem.at(Layer::Node).shown_by(Evidence::from_condition(ready));
            let problem = self.add(problem).clone();
            self.lost_nodes.insert(subject.name, problem);
            return;
        }
        for bad in items(&node["status"]["conditions"])
            .iter()
            .filter(|c| c["status"] == "True" && c["type"] != "Ready")
        {
            let (reason, what, next) = match text(&bad["type"]) {
                "DiskPressure" => (
                    "NodeDiskPressure",
                    "is short of disk, and evicts pods",
                    "Free space on it, or enlarge its disk".into(),
                ),
                "MemoryPressure" => (
                    "NodeMemoryPressure",
                    "is short of memory, and evicts pods",
                    NextStep::new("Find its largest pods, and give them limits", Action::usage()),
                ),
                "PIDPressure" => (
                    "NodePIDPressure",
                    "is short of process ids, and evicts pods",
                    "Set podPidsLimit in its kubelet's configuration".into(),
                ),
                "NetworkUnavailable" => ("NodeNetworkUnavailable", "has no pod network", see_status()),
                "DatastoreDamaged" => {
                    let what = "has a damaged file in its datastore";
                    self.add(
                        subject
                            .critical("DatastoreDamaged", what, see_status())
                            .at(Layer::ControlPlane),
                    );
                    continue;
                }
                "DatastoreRepaired" => {
                    let what = "has repaired damaged files of its datastore, so its disk may be failing";
                    self.add(
                        subject
                            .warning("DatastoreRepaired", what, see_status())
                            .at(Layer::ControlPlane),
                    );
                    continue;
                }
                "DatastoreSnapshotFailed" => {
                    let what = "has failed to save or upload its last snapshot of the datastore";
                    self.add(
                        subject
                            .warning("DatastoreSnapshotFailed", what, see_status())
                            .at(Layer::ControlPlane),
                    );
                    continue;
                }
                other => {
                    let what = format!("reports {other:.100}: {}", quote(&bad["message"]));
                    self.add(
                        subject
                            .warning(
                                "NodeCondition",
                                what,
                                NextStep::new("See its Events", subject.describe()),
                            )
                            .at(Layer::Node),
                    );
                    continue;
                }
            };
            let problem = subject.critical(reason, what, next).at(Layer::Node);
            let problem = self.add(problem.shown_by(Evidence::from_condition(bad))).clone();
            self.pressed_nodes.insert(subject.name.clone(), problem);
        }
        self.has_usable_node |= !self.pressed_nodes.contains_key(&subject.name);
        if let Ok(room @ 1..=1_000_000) = text(&node["status"]["allocatable"]["pods"]).parse::<usize>()
            && pod_count * 100 > room * PODS_PERCENT
        {
            self.add(subject.info(
                "NodeNearlyFull",
                format!("runs {pod_count} of the {room} pods that it takes"),
                "Add a node, or raise maxPods",
            ));
        }
    }
}

fn from_finding(finding: &Finding, pod: &Object, workload: &Subject) -> Result<Option<Problem>> {
    let raise = |resource| workload.correct_pods(format!("Raise limits.{resource}"));
    Ok(match finding {
        Finding::VolumeFillingUp {
            volume,
            percent,
            inodes,
            ..
        } => {
            let volume = &decoder("pods", "spec(volumes)")?(pod)["spec"]["volumes"][volume];
            super::storage::claim_name(&pod.meta.name, volume).map(|name| {
                let claim = Subject::new("PersistentVolumeClaim", &pod.meta.namespace, &name);
                let what = format!(
                    "is nearly full: over {percent}% of its volume's {} are used",
                    if *inodes { "inodes" } else { "bytes" }
                );
                let next = NextStep::new("Delete files in it, or request more", claim.edit());
                claim
                    .warning("VolumeFillingUp", what, next)
                    .critical_if(*percent > 95)
                    .at(Layer::Storage)
            })
        }
        Finding::MemoryNearLimit { .. } => Some(workload.warning(
            "MemoryNearLimit",
            "has used over 95% of its memory limit for five minutes",
            raise("memory"),
        )),
        Finding::CpuThrottled { .. } => Some(workload.info(
            "CPUThrottled",
            "has hit its CPU limit over a quarter of the time for five minutes",
            raise("cpu"),
        )),
        Finding::CertificateExpiring { .. } | Finding::DiskFillingUp { .. } => None,
    })
}
