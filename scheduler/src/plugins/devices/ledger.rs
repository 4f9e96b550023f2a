//! Which devices are taken: by the claims in the store, and by allocations that it does not show yet.
use super::capacity::Amounts;
use super::kinds::ResourceClaim;
use crate::plugins::stored::Meta;
use std::collections::HashMap;

/// A claim's use of one device.
#[derive(Clone)]
pub struct Hold {
    /// The device, as `driver/pool/device`.
    pub device: String,
    /// The amounts of a shared device, or `None` for the whole device.
    pub share: Option<Amounts>,
}

/// An allocation that the store of claims does not show yet.
struct Assumed {
    holds: Vec<Hold>,
    /// The claim's first version with the allocation, once that is written.
    written: Option<u64>,
}

/// The holds of all claims.
#[derive(Default)]
pub struct Ledger {
    /// The share of each hold, by device.
    shares: HashMap<String, Vec<Option<Amounts>>>,
    /// The assumed allocations, by the claim's uid.
    assumed: HashMap<String, Assumed>,
}

impl Ledger {
    /// Returns the share of each hold on a device.
    pub fn shares(&self, device: &str) -> &[Option<Amounts>] {
        self.shares.get(device).map_or(&[], Vec::as_slice)
    }

    fn add(&mut self, hold: Hold) {
        self.shares.entry(hold.device).or_default().push(hold.share);
    }

    fn release(&mut self, hold: Hold) {
        let mut shares = self.shares.remove(&hold.device).unwrap_or_default();
        if let Some(position) = shares.iter().position(|share| *share == hold.share) {
            shares.swap_remove(position);
        }
        if !shares.is_empty() {
            self.shares.insert(hold.device, shares);
        }
    }

    fn forget(&mut self, uid: &str) {
        if let Some(assumed) = self.assumed.remove(uid) {
            assumed.holds.into_iter().for_each(|hold| self.release(hold));
        }
    }

    /// Follows a change in the store of claims.
    pub fn observe(&mut self, old: Option<&ResourceClaim>, new: Option<&ResourceClaim>) {
        new.into_iter()
            .flat_map(ResourceClaim::holds)
            .for_each(|hold| self.add(hold));
        old.into_iter()
            .flat_map(ResourceClaim::holds)
            .for_each(|hold| self.release(hold));
        let Some(claim) = old.or(new) else { return };
        let uid = &claim.metadata.uid;
        let written = self.assumed.get(uid).and_then(|assumed| assumed.written);
        let is_settled = |new: &ResourceClaim| {
            new.metadata.uid != *uid
                || new.status.allocation.is_some()
                || written.is_some_and(|version| new.metadata.version() >= version)
        };
        if new.is_none_or(is_settled) {
            self.forget(uid);
        }
    }

    /// Returns whether an allocation of the claim is under way.
    pub fn is_assumed(&self, claim: &Meta) -> bool {
        self.assumed.contains_key(&claim.uid)
    }

    /// Takes the devices until the store shows the claim allocated or gone.
    pub fn assume(&mut self, claim: &Meta, holds: Vec<Hold>) {
        holds.iter().for_each(|hold| self.add(hold.clone()));
        self.assumed.insert(claim.uid.clone(), Assumed { holds, written: None });
    }

    /// Moves what is assumed for a planned claim to the claim that was created from it.
    pub fn transfer(&mut self, planned: &Meta, created: &Meta) {
        if let Some(assumed) = self.assumed.remove(&planned.uid) {
            self.assumed.insert(created.uid.clone(), assumed);
        }
    }

    /// Notes that this version of the claim is allocated.
    pub fn confirm(&mut self, claim: &Meta) {
        if let Some(assumed) = self.assumed.get_mut(&claim.uid) {
            assumed.written.get_or_insert(claim.version());
        }
    }

    /// Frees the assumed devices, unless their allocation is written and newer than the store's version `seen`.
    pub fn abandon(&mut self, claim: &Meta, seen: u64) {
        if self
            .assumed
            .get(&claim.uid)
            .is_some_and(|assumed| assumed.written <= Some(seen))
        {
            self.forget(&claim.uid);
        }
    }
}
