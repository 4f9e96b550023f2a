//! Groups of twins sorted into cells, and ordered by a score within each. A group moves in constant time.
use crate::cache::{Group, GroupId};
use ahash::AHashMap;
use std::collections::BTreeMap;

/// Where a group belongs.
#[derive(Clone, Copy, PartialEq)]
pub struct Address {
    pub cell: u64,
    pub score: i64,
}

#[derive(Default)]
pub struct Cell {
    pub nodes: usize,
    by_score: BTreeMap<i64, Vec<GroupId>>,
}

impl Cell {
    /// The groups of the highest score.
    pub fn best(&self) -> &[GroupId] {
        self.by_score.last_key_value().map_or(&[], |(_, groups)| groups)
    }
}

#[derive(Clone, Copy)]
struct Place {
    likeness: u64,
    address: Address,
    /// Among the groups of the same address.
    position: u32,
    nodes: u32,
}

#[derive(Default)]
pub struct Cells {
    cells: AHashMap<u64, Cell>,
    /// By group.
    places: Vec<Option<Place>>,
}

impl Cells {
    /// All cells. None is empty.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Cell> {
        self.cells.values()
    }

    /// Records what is at a group's position now. `address` is called only for a group that is new here.
    pub fn put(&mut self, id: GroupId, group: Option<&Group>, address: impl FnOnce(&Group) -> Option<Address>) {
        let at = id as usize;
        if self.places.len() <= at {
            self.places.resize(at + 1, None);
        }
        if let (Some(place), Some(group)) = (&mut self.places[at], group)
            && place.likeness == group.likeness
            && let Some(cell) = self.cells.get_mut(&place.address.cell)
        {
            cell.nodes = cell.nodes + group.slots.len() - place.nodes as usize;
            place.nodes = group.slots.len() as u32;
            return;
        }
        self.remove(at);
        if let Some(group) = group
            && let Some(address) = address(group)
        {
            let cell = self.cells.entry(address.cell).or_default();
            let groups = cell.by_score.entry(address.score).or_default();
            self.places[at] = Some(Place {
                likeness: group.likeness,
                address,
                position: groups.len() as u32,
                nodes: group.slots.len() as u32,
            });
            groups.push(id);
            cell.nodes += group.slots.len();
        }
    }

    fn remove(&mut self, at: usize) -> Option<()> {
        let place = self.places[at].take()?;
        let cell = self.cells.get_mut(&place.address.cell)?;
        let groups = cell.by_score.get_mut(&place.address.score)?;
        groups.swap_remove(place.position as usize);
        if let Some(moved) = groups.get(place.position as usize) {
            self.places[*moved as usize].as_mut()?.position = place.position;
        }
        if groups.is_empty() {
            cell.by_score.remove(&place.address.score);
        }
        cell.nodes -= place.nodes as usize;
        if cell.nodes == 0 {
            self.cells.remove(&place.address.cell);
        }
        Some(())
    }
}
