//! How idle levels lend seats to busy ones.

/// The seats that a level's configuration gives it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Allowance {
    pub nominal: usize,
    pub lendable: usize,
    pub borrowable: usize,
    pub is_exempt: bool,
}

/// Returns the limit of each level, given its allowance and its demand.
///
/// A lender keeps its nominal limit, so it never waits for its seats to come back: the borrowers shrink at the next
/// adjustment. Exempt requests use up lendable seats first. Borrowers share the rest equally.
pub fn limits(levels: &[(Allowance, usize)]) -> Vec<usize> {
    let idle = levels
        .iter()
        .map(|(level, demand)| level.lendable.min(level.nominal.saturating_sub(*demand)));
    let mut pool: usize = idle.sum();
    let mut limits: Vec<_> = levels.iter().map(|(level, _)| level.nominal).collect();
    let mut borrowers = Vec::new();
    for ((level, demand), limit) in levels.iter().zip(&mut limits) {
        let excess = demand.saturating_sub(level.nominal);
        if level.is_exempt {
            pool = pool.saturating_sub(excess);
        } else {
            // Twice the excess, because a level that rejects never sees its whole demand.
            borrowers.push((level.borrowable.min(2 * excess), limit));
        }
    }
    borrowers.sort_by_key(|(wanted, _)| std::cmp::Reverse(*wanted));
    while let Some((wanted, limit)) = borrowers.pop() {
        let granted = wanted.min(pool / (borrowers.len() + 1));
        *limit += granted;
        pool -= granted;
    }
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn busy_levels_share_what_idle_ones_lend() {
        let levels =
            [(0, 0, 0), (100, 60, 0), (10, 0, 999), (10, 0, 40)].map(|(nominal, lendable, borrowable)| Allowance {
                nominal,
                lendable,
                borrowable,
                is_exempt: nominal == 0,
            });
        for (demands, expected) in [
            ([0, 0, 0, 0], [0, 100, 10, 10]),
            ([0, 0, 500, 0], [0, 100, 70, 10]),
            ([0, 0, 0, 500], [0, 100, 10, 50]),
            ([0, 0, 500, 500], [0, 100, 40, 40]),
            ([0, 0, 500, 15], [0, 100, 60, 20]),
            ([0, 90, 500, 0], [0, 100, 20, 10]),
            ([55, 0, 500, 0], [0, 100, 15, 10]),
            ([999, 999, 500, 0], [0, 100, 10, 10]),
        ] {
            assert_eq!(
                limits(&levels.into_iter().zip(demands).collect::<Vec<_>>()),
                expected,
                "{demands:?}"
            );
        }
    }
}
