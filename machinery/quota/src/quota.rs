//! One ResourceQuota, and whether a write fits into it.
use crate::pod::{Unstated, unstated};
use crate::scope::Scope;
use crate::{Amounts, Footprint, PODS, resource_of};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

/// The scopes and the status of a ResourceQuota. Limits are enforced once the controller has copied them to the status.
#[derive(Clone, Debug)]
pub struct Quota {
    name: String,
    scopes: Vec<Scope>,
    /// `status.hard`.
    pub hard: Amounts,
    /// `status.used`.
    pub used: Amounts,
}

/// A create or an update, as quotas see it.
#[derive(Debug)]
pub struct Request {
    resource: String,
    /// The footprint after the write.
    pub new: Footprint,
    old: Option<Footprint>,
    unstated: Unstated,
    /// Whether the write reports what has happened already, so that it is charged even beyond the limit.
    pub may_exceed: bool,
}

impl Request {
    /// Returns `None` for an update that leaves the footprint as it was.
    pub fn new(resource: &str, object: &Value, old: Option<&Value>, now: Timestamp) -> Option<Request> {
        let new = Footprint::of(resource, object, now);
        let old = old.map(|old| Footprint::of(resource, old, now));
        (old.as_ref() != Some(&new)).then(|| Request {
            resource: resource.to_owned(),
            new,
            old,
            unstated: if resource == PODS {
                unstated(object)
            } else {
                Unstated::new()
            },
            may_exceed: false,
        })
    }
}

impl Quota {
    /// Reads a quota from the parts of its object.
    pub fn read(name: &str, spec: &Value, status: &Value) -> Quota {
        Quota {
            name: name.to_owned(),
            scopes: Scope::all_of(spec),
            hard: Amounts::read(&status["hard"]),
            used: Amounts::read(&status["used"]),
        }
    }

    /// Whether the object is in all scopes of the quota.
    pub fn selects(&self, footprint: &Footprint) -> bool {
        self.scopes.iter().all(|scope| scope.matches(&footprint.traits))
    }

    /// How much more of the quota `to` consumes than `from`. With the states exchanged, this is what a change frees.
    pub fn growth(&self, from: Option<&Footprint>, to: &Footprint) -> Amounts {
        let nothing = Amounts::default();
        if !self.selects(to) {
            return nothing;
        }
        let before = from
            .filter(|from| self.selects(from))
            .map_or(&nothing, |from| &from.usage);
        to.usage.excess_over(before).masked_by(&self.hard)
    }

    /// Returns what the write adds to `used`, or why the quota refuses it.
    pub fn admit(&self, request: &Request) -> Result<Amounts, String> {
        if self.selects(&request.new) {
            self.check_countable(request)?;
        }
        let requested = self.growth(request.old.as_ref(), &request.new);
        let exceeds = |name: &&str| self.used.quantity(name) + requested.quantity(name) > self.hard.quantity(name);
        let exceeded: Vec<&str> = requested.names().filter(exceeds).collect();
        if exceeded.is_empty() || request.may_exceed {
            return Ok(requested);
        }
        let [requested, used, limited] = [&requested, &self.used, &self.hard].map(|list| {
            let entries = exceeded.iter().map(|name| format!("{name}={}", list.text(name)));
            entries.collect::<Vec<_>>().join(",")
        });
        Err(format!(
            "exceeded quota: {}, requested: {requested}, used: {used}, limited: {limited}",
            self.name
        ))
    }

    /// Checks that both the request and the current usage are known for every name that concerns the resource.
    fn check_countable(&self, request: &Request) -> Result<(), String> {
        let names: Vec<&str> = self
            .hard
            .names()
            .filter(|name| resource_of(name) == Some(&request.resource))
            .collect();
        let missing = names.iter().filter_map(|name| {
            let containers: Vec<&str> = request.unstated.get(*name)?.iter().map(String::as_str).collect();
            Some(format!("{name} for: {}", containers.join(",")))
        });
        let missing: Vec<String> = missing.collect();
        if !missing.is_empty() {
            return Err(format!(
                "failed quota: {}: must specify {}",
                self.name,
                missing.join("; ")
            ));
        }
        if names.iter().any(|name| self.used.get(name).is_none()) {
            return Err(format!(
                "status unknown for quota: {}, resources: {}",
                self.name,
                names.join(",")
            ));
        }
        Ok(())
    }
}
