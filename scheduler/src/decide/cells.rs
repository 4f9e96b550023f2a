//! Nodes grouped into cells, and ordered by a score within each. A node moves in constant time.
use crate::framework::Slot;
use ahash::AHashMap;
use std::collections::BTreeMap;

/// Where a node belongs.
#[derive(Clone, Copy, PartialEq)]
pub struct Address {
    pub cell: u64,
    pub score: i64,
}

#[derive(Default)]
pub struct Cell {
    pub len: usize,
    by_score: BTreeMap<i64, Vec<Slot>>,
}

impl Cell {
    /// The nodes of the highest score.
    pub fn best(&self) -> &[Slot] {
        self.by_score.last_key_value().map_or(&[], |(_, slots)| slots)
    }
}

#[derive(Default)]
pub struct Cells {
    cells: AHashMap<u64, Cell>,
    /// By slot: the address, and the position among the nodes there.
    places: Vec<Option<(Address, usize)>>,
}

impl Cells {
    /// All cells. None is empty.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Cell> {
        self.cells.values()
    }

    /// Moves a node; `None` removes it.
    pub fn put(&mut self, slot: Slot, address: Option<Address>) {
        let at = slot as usize;
        if self.places.len() <= at {
            self.places.resize(at + 1, None);
        }
        if self.places[at].map(|(old, _)| old) == address {
            return;
        }
        self.remove(at);
        if let Some(address) = address {
            let cell = self.cells.entry(address.cell).or_default();
            let slots = cell.by_score.entry(address.score).or_default();
            self.places[at] = Some((address, slots.len()));
            slots.push(slot);
            cell.len += 1;
        }
    }

    fn remove(&mut self, at: usize) -> Option<()> {
        let (address, position) = self.places[at].take()?;
        let cell = self.cells.get_mut(&address.cell)?;
        let slots = cell.by_score.get_mut(&address.score)?;
        slots.swap_remove(position);
        if let Some(moved) = slots.get(position) {
            self.places[*moved as usize] = Some((address, position));
        }
        if slots.is_empty() {
            cell.by_score.remove(&address.score);
        }
        cell.len -= 1;
        if cell.len == 0 {
            self.cells.remove(&address.cell);
        }
        Some(())
    }
}
