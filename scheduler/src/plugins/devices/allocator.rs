//! The structured allocator: a depth-first search over the devices of one node. The first solution wins.
use super::inventory::{Device, Reachable};
use super::requests::{Request, Wish};
use super::{capacity, failure, refusal};
use crate::framework::{Rejection, Verdict};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, RuntimeFlavor};

pub const DEVICES_PER_CLAIM_MAX: usize = 32;
/// Bounds the depth of the search, and so the stack.
const DEVICES_PER_POD_MAX: usize = 512;
/// A longer search leaves the async runtime, which the API server may share.
const BRIEF: Duration = Duration::from_millis(5);
pub const TIMED_OUT: &str = "timed out trying to allocate devices";

/// The chosen devices in the order of the requests, each with what it satisfies.
pub type Solution = Vec<(Arc<Wish>, Device)>;

/// A device that matches a wish, or for which a selector failed. The failure counts only if the search gets there.
type Match<'a> = Result<&'a Device, String>;

/// A wish on this node.
struct Offer<'a> {
    wish: &'a Arc<Wish>,
    matches: Vec<Match<'a>>,
    count: usize,
}

struct Search<'a> {
    chosen: Vec<(&'a Arc<Wish>, &'a Device)>,
    deadline: Option<Instant>,
}

/// A timeout of zero is none.
pub fn allocate(requests: &[Request], node: &Reachable, timeout: Duration) -> Result<Solution, Rejection> {
    let within = |time: Duration| {
        search(
            requests,
            node,
            Instant::now().checked_add(time).filter(|_| !time.is_zero()),
        )
    };
    if !Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread) {
        return within(timeout);
    }
    match within(BRIEF) {
        Err(rejection) if rejection == refusal(TIMED_OUT) => tokio::task::block_in_place(|| within(timeout)),
        result => result,
    }
}

fn search(requests: &[Request], node: &Reachable, deadline: Option<Instant>) -> Result<Solution, Rejection> {
    let mut search = Search {
        chosen: Vec::new(),
        deadline,
    };
    let offers = requests
        .iter()
        .map(|request| request.iter().map(|wish| search.offer(wish, node)).collect());
    let offers: Vec<Vec<Offer>> = offers.collect::<Result<_, _>>()?;
    check_sizes(&offers)?;
    match search.satisfy(&offers)? {
        true => Ok(search
            .chosen
            .into_iter()
            .map(|(wish, device)| (wish.clone(), device.clone()))
            .collect()),
        false if node.invalid.is_some() => Err(refusal("invalid resource pools were encountered")),
        false => Err(refusal("cannot allocate all claims")),
    }
}

fn check_sizes(requests: &[Vec<Offer>]) -> Verdict {
    let smallest: Vec<_> = requests
        .iter()
        .filter_map(|offers| offers.iter().min_by_key(|offer| offer.count))
        .collect();
    for offers in smallest.chunk_by(|a, b| a.wish.is_of(&b.wish.claim)) {
        let count = offers.iter().map(|offer| offer.count).fold(0, usize::saturating_add);
        if count > DEVICES_PER_CLAIM_MAX {
            let key = offers[0].wish.claim.metadata.key();
            return Err(failure(format!(
                "claim {key}: number of requested devices {count} exceeds the claim limit of {DEVICES_PER_CLAIM_MAX}"
            )));
        }
    }
    Ok(())
}

fn failure_of(wish: &Wish, why: &str) -> Rejection {
    failure(format!(
        "claim {}, request {}: {why}",
        wish.claim.metadata.key(),
        wish.name
    ))
}

impl<'a> Search<'a> {
    fn check_limits(&self) -> Verdict {
        if self.deadline.is_some_and(|deadline| Instant::now() > deadline) {
            return Err(refusal(TIMED_OUT));
        }
        if self.chosen.len() > DEVICES_PER_POD_MAX {
            return Err(refusal(format!(
                "cannot allocate more than {DEVICES_PER_POD_MAX} devices for a pod"
            )));
        }
        Ok(())
    }

    fn offer(&self, wish: &'a Arc<Wish>, node: &'a Reachable) -> Result<Offer<'a>, Rejection> {
        let wants_all = wish.count.is_none();
        for (pool, state) in [(&node.incomplete, "being updated"), (&node.invalid, "invalid")] {
            if wants_all && let Some(pool) = pool {
                return Err(failure_of(
                    wish,
                    &format!("asks for all devices, but resource pool {pool} is currently {state}"),
                ));
            }
        }
        let mut matches = Vec::new();
        for device in node
            .devices
            .iter()
            .filter(|device| wants_all || wish.admin_access || !device.in_use)
            .filter(|device| wants_all || device.admits(&wish.tolerations))
        {
            self.check_limits()?;
            matches.extend(
                wish.selects(device)
                    .map(|selects| selects.then_some(device))
                    .transpose(),
            );
        }
        Ok(Offer {
            wish,
            count: wish.count.unwrap_or(matches.len().max(1)),
            matches,
        })
    }

    fn satisfy(&mut self, requests: &[Vec<Offer<'a>>]) -> Result<bool, Rejection> {
        let Some((offers, later)) = requests.split_first() else {
            return Ok(true);
        };
        for offer in offers {
            let held = self
                .chosen
                .iter()
                .filter(|(other, _)| other.is_of(&offer.wish.claim))
                .count();
            if offer.count.saturating_add(held) <= DEVICES_PER_CLAIM_MAX
                && self.pick(offer.wish, offer.matches.iter().collect(), offer.count, later)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Picks `count` more devices, then goes on with the later requests. It tries each set of devices in one order only,
    /// and gives up as soon as too few are left.
    fn pick(
        &mut self,
        wish: &'a Arc<Wish>,
        mut from: Vec<&Match<'a>>,
        count: usize,
        later: &[Vec<Offer<'a>>],
    ) -> Result<bool, Rejection> {
        self.check_limits()?;
        if count == 0 {
            return self.satisfy(later);
        }
        from.retain(|found| !matches!(found, Ok(device) if !self.is_free(wish, device)));
        if wish.count.is_none()
            && let Some(Ok(device)) = from.first()
            && !self.meets_constraints(wish, device)
        {
            let why = format!(
                "cannot add device {} because a claim constraint would not be satisfied",
                device.id
            );
            return Err(failure_of(wish, &why));
        }
        from.retain(|found| {
            wish.count.is_none() || !matches!(found, Ok(device) if !self.meets_constraints(wish, device))
        });
        for (at, found) in from.iter().enumerate() {
            let device = found.as_ref().map_err(|why| failure(why.clone()))?;
            if from.len() - at >= count {
                self.chosen.push((wish, device));
                if self.pick(wish, from[at + 1..].to_vec(), count - 1, later)? {
                    return Ok(true);
                }
                self.chosen.pop();
            }
        }
        Ok(false)
    }

    /// Administrative access shares a device with other claims.
    fn is_free(&self, wish: &Wish, device: &Device) -> bool {
        if !device.admits(&wish.tolerations) {
            return false;
        }
        let mut users = self.chosen.iter().filter(|(_, chosen)| std::ptr::eq(*chosen, device));
        let is_available = if device.in_use && !wish.admin_access {
            false
        } else if let Some(share) = wish.share(device) {
            let chosen_shares: Vec<_> = users.filter_map(|(other, _)| other.share(device)).collect();
            let total = capacity::total(chosen_shares.iter().chain([&share, &device.consumed]));
            capacity::covers(&device.spec().capacity, &total)
        } else {
            users.all(|(other, _)| wish.admin_access && !other.is_of(&wish.claim))
        };
        is_available && self.has_counters_for(device)
    }

    /// Returns whether the counters of a pool cover a device beside those that are chosen.
    fn has_counters_for(&self, device: &Device) -> bool {
        // A shared device draws only once, with its first share.
        let draws = |device: &Device| {
            !(device.spec().consumes_counters.is_empty() || device.is_shareable && device.is_allocated)
        };
        if !draws(device) {
            return true;
        }
        let mut drawing = vec![device];
        for (_, chosen) in &self.chosen {
            let is_counted = chosen.is_shareable && drawing.iter().any(|other| std::ptr::eq(*other, *chosen));
            if Arc::ptr_eq(&chosen.counters, &device.counters) && draws(chosen) && !is_counted {
                drawing.push(chosen);
            }
        }
        device.counters.cover(drawing.into_iter().map(Device::spec))
    }

    fn meets_constraints(&self, wish: &Wish, device: &Device) -> bool {
        let constraints = wish.claim.spec.devices.constraints.iter();
        constraints
            .filter(|constraint| wish.is_among(&constraint.requests))
            .all(|constraint| {
                let must_match = !constraint.match_attribute.is_empty();
                let attribute = if must_match {
                    &constraint.match_attribute
                } else {
                    &constraint.distinct_attribute
                };
                let mut others = self
                    .chosen
                    .iter()
                    .filter(|(other, _)| other.is_of(&wish.claim) && other.is_among(&constraint.requests));
                let value = device.attribute(attribute);
                value.is_some() && others.all(|(_, other)| (other.attribute(attribute) == value) == must_match)
            })
    }
}
