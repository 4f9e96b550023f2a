//! Custom resources whose conditions report trouble, and definitions that are not served.

use super::{Evidence, Layer, NextStep, PATIENCE_SECONDS, Problem, Subject, Survey, decoder, quote};
use crate::Result;
use crate::view::{built_in, condition};
use keelson_machinery::tree::{items, text};
use keelson_machinery::{meta, work};
use serde_json::Value;
use std::collections::{HashMap, HashSet};

/// The conditions that mean trouble if they stay false.
const READINESS: [&str; 2] = ["Ready", "Available"];
/// The conditions of the Gateway API. Their controllers decide them at once.
const ACCEPTANCE: [&str; 3] = ["Accepted", "ResolvedRefs", "Programmed"];
/// The length of a chain of owners that is followed.
const OWNERS_MAX: usize = 8;

/// A custom object in trouble.
struct Failing {
    problem: Problem,
    owner_uids: Vec<String>,
}

/// Returns the conditions of an object, with those that the Gateway API has for each parent and listener.
fn conditions(object: &Value) -> impl Iterator<Item = &Value> {
    let status = &object["status"];
    let parts = ["parents", "listeners", "ancestors"]
        .into_iter()
        .flat_map(|field| items(&status[field]));
    std::iter::once(status)
        .chain(parts)
        .flat_map(|part| items(&part["conditions"]))
}

impl Survey<'_> {
    pub(super) async fn custom_objects(&mut self) -> Result<()> {
        self.definitions().await?;
        for migration in self.suspects_if_served("storageversionmigrations").await? {
            let failed = condition(&migration, "Failed");
            if failed["status"] == "True" {
                let subject = Subject::from_object(&migration);
                let next_step = NextStep::new("Remove the cause, and replace the migration", subject.manifest());
                let predicate = format!("has failed: {}", quote(&failed["message"]));
                self.add(subject.warning("MigrationFailed", predicate, next_step));
            }
        }
        let mut failing = Vec::new();
        let mut charge = self.view.charge();
        for (kind, objects) in self.unsettled.clone().iter() {
            for object in objects.iter().filter(|object| !object.meta.deletion_timestamp) {
                if !self.is_readable(&kind.kind, object) {
                    continue;
                }
                work::step(object.value.len() / 8);
                let tree = object.tree(kind)?;
                let subject = Subject::new(&kind.kind, &object.meta.namespace, &object.meta.name);
                let Some(problem) = self.not_ready(subject.clone().in_group(&kind.group), &tree) else {
                    continue;
                };
                let cause = self.explained.get(&subject);
                if let Some(cause) = cause.or(self.explained_owners.get(&*object.meta.uid)).cloned() {
                    self.add_consequence(&cause, problem.subject);
                    continue;
                }
                charge.add(problem.size_bytes())?;
                let owners = items(&tree["metadata"]["ownerReferences"]).iter().take(OWNERS_MAX);
                let owner_uids = owners.map(|owner| quote(&owner["uid"])).collect();
                failing.push((object.meta.uid.to_string(), Failing { problem, owner_uids }));
            }
        }
        self.add_deepest(&failing);
        Ok(())
    }

    /// An object that fails while one that it owns does is only a consequence.
    fn add_deepest(&mut self, failing: &[(String, Failing)]) {
        let by_uid: HashMap<&str, &Failing> = failing.iter().map(|(uid, one)| (uid.as_str(), one)).collect();
        let owner = |one: &Failing| one.owner_uids.iter().find_map(|uid| by_uid.get_key_value(uid.as_str()));
        let mut consequences = HashSet::new();
        let mut chains = Vec::new();
        for (uid, one) in failing {
            let chain: Vec<_> = std::iter::successors(owner(one), |(_, next)| owner(next))
                .take(OWNERS_MAX)
                .collect();
            // Objects can own each other, and then none of them is the deepest.
            if chain.len() < OWNERS_MAX {
                consequences.extend(chain.iter().map(|(uid, _)| **uid));
            }
            chains.push((uid, one, chain));
        }
        for (_, one, chain) in chains.iter().filter(|(uid, ..)| !consequences.contains(uid.as_str())) {
            let problem = self.add(one.problem.clone());
            for (_, owner) in chain {
                problem.causes(owner.problem.subject.clone());
            }
        }
    }

    fn not_ready(&self, subject: Subject, object: &Value) -> Option<Problem> {
        if self.lifetime(object) < self.settle_seconds || object["spec"]["suspend"] == true {
            return None;
        }
        let is_final = ["Stalled", "Failed"]
            .iter()
            .any(|name| condition(object, name)["status"] == "True");
        let status_writes = items(&object["metadata"]["managedFields"]).iter();
        let quiet_seconds = status_writes.map(|write| self.age(&write["time"])).min();
        let is_trouble = |condition: &&Value| {
            let name = text(&condition["type"]);
            let seconds = match condition.get("lastTransitionTime") {
                Some(time) => self.age(time),
                None => quiet_seconds.unwrap_or_default(),
            };
            let is_current = condition["observedGeneration"]
                .as_i64()
                .is_none_or(|generation| generation >= meta::generation(object));
            let is_decided = ACCEPTANCE[..2].contains(&name) && seconds >= self.settle_seconds;
            let has_lasted = seconds > PATIENCE_SECONDS || (is_final && is_current);
            condition["status"] == "False"
                && (is_decided || (has_lasted && (READINESS.contains(&name) || ACCEPTANCE.contains(&name))))
        };
        let failed = conditions(object).find(is_trouble)?;
        let words: Vec<String> = [&failed["reason"], &failed["message"]]
            .into_iter()
            .map(quote)
            .filter(|word| !word.is_empty())
            .collect();
        let why = if words.is_empty() {
            "its controller gives no reason".into()
        } else {
            words.join(": ")
        };
        let predicate = format!("has the condition {}=False: {why}", text(&failed["type"]));
        let next_step = NextStep::new("See its status and Events", subject.describe());
        let problem = subject.warning("ResourceNotReady", predicate, next_step);
        Some(problem.shown_by(Evidence::from_condition(failed)))
    }

    async fn suspects_if_served(&mut self, plural: &str) -> Result<Vec<Value>> {
        if !self
            .kinds
            .iter()
            .any(|kind| kind.plural == plural && kind.custom().is_none())
        {
            return Ok(Vec::new());
        }
        Ok(self.suspects(plural).await?.collect())
    }

    async fn definitions(&mut self) -> Result<()> {
        const PLURAL: &str = "customresourcedefinitions";
        let decode = decoder(PLURAL, "metadata(name,creationTimestamp),status(conditions)")?;
        for object in self.view.list(built_in(PLURAL)?).await? {
            if object.digest.is_well || !self.is_readable("CustomResourceDefinition", &object) {
                continue;
            }
            let definition = decode(&object);
            let mut conditions = ["NamesAccepted", "Established"]
                .into_iter()
                .map(|name| condition(&definition, name));
            let failed = conditions.find(|condition| condition["status"] == "False");
            if let Some(failed) = failed.filter(|_| self.lifetime(&definition) >= self.settle_seconds) {
                let subject = Subject::from_object(&definition);
                let predicate = format!("is not served as it is written: {}", quote(&failed["message"]));
                let next_step = NextStep::new("Correct it", subject.edit());
                let problem = subject.warning("DefinitionNotServed", predicate, next_step);
                self.add(
                    problem
                        .at(Layer::ControlPlane)
                        .shown_by(Evidence::from_condition(failed)),
                );
            }
        }
        Ok(())
    }
}
