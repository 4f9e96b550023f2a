//! What changed between two texts, in the unified form of `diff` with three lines around each change.
//!
//! Which lines count as kept is decided as upstream's messages have it (Ratcliff and Obershelp): the longest run that
//! both texts have, then the same in what is before it and in what is after it.
use keelson_api_common::limits::DIFF_STEPS_MAX;
use keelson_machinery::work;
use std::cell::Cell;
use std::collections::HashMap;
use std::fmt::Write;
use std::ops::Range;

const CONTEXT: usize = 3;
/// In longer texts, lines that are this common start no run: one in so many, and one more.
const LONG: usize = 200;
const COMMON: usize = 100;

/// Equal lines: where they begin in both texts, and their number.
#[derive(Clone, Copy)]
struct Run {
    old: usize,
    new: usize,
    count: usize,
}

struct Texts<'a> {
    old: Vec<&'a str>,
    new: Vec<&'a str>,
    /// Where a line is in `new`.
    places: HashMap<&'a str, Vec<usize>>,
    steps: Cell<usize>,
}

impl Texts<'_> {
    /// The longest run within the ranges; of several, the first in `old`.
    fn longest(&self, old: &Range<usize>, new: &Range<usize>) -> Run {
        let mut best = Run {
            old: old.start,
            new: new.start,
            count: 0,
        };
        // Lengths of the runs that end at the line before, by their last line in `new`.
        let mut ending: HashMap<usize, usize> = HashMap::new();
        for i in old.clone() {
            let mut now = HashMap::new();
            let places = self.places.get(self.old[i]).map_or(&[][..], Vec::as_slice);
            work::step(1 + places.len());
            self.steps.update(|steps| steps + 1 + places.len());
            if self.steps.get() > DIFF_STEPS_MAX {
                break;
            }
            for &j in places.iter().filter(|j| new.contains(j)) {
                let before = j.checked_sub(1).and_then(|j| ending.get(&j));
                let count = before.map_or(1, |n| n + 1);
                now.insert(j, count);
                if count > best.count {
                    best = Run {
                        old: i + 1 - count,
                        new: j + 1 - count,
                        count,
                    };
                }
            }
            ending = now;
        }
        while best.old > old.start && best.new > new.start && self.old[best.old - 1] == self.new[best.new - 1] {
            best = Run {
                old: best.old - 1,
                new: best.new - 1,
                count: best.count + 1,
            };
        }
        while best.old + best.count < old.end
            && best.new + best.count < new.end
            && self.old[best.old + best.count] == self.new[best.new + best.count]
        {
            best.count += 1;
        }
        best
    }

    /// All runs, in order. Each is at least a line, so that the ranges get smaller.
    fn runs(&self) -> Vec<Run> {
        let (mut open, mut found) = (vec![(0..self.old.len(), 0..self.new.len())], Vec::new());
        while let Some((old, new)) = open.pop() {
            if old.is_empty() || new.is_empty() {
                continue;
            }
            let run = self.longest(&old, &new);
            if run.count > 0 {
                open.push((old.start..run.old, new.start..run.new));
                open.push((run.old + run.count..old.end, run.new + run.count..new.end));
                found.push(run);
            }
        }
        found.sort_by_key(|run| run.old);
        found
    }

    /// The lines that differ: those that went, and those that came.
    fn changes(&self) -> Vec<(Range<usize>, Range<usize>)> {
        let (mut i, mut j, mut changes) = (0, 0, Vec::new());
        let end = Run {
            old: self.old.len(),
            new: self.new.len(),
            count: 0,
        };
        for run in self.runs().into_iter().chain([end]) {
            if i < run.old || j < run.new {
                changes.push((i..run.old, j..run.new));
            }
            (i, j) = (run.old + run.count, run.new + run.count);
        }
        changes
    }
}

/// `12,3`; a single line goes without its count, and none is said to be after the line before.
fn range(r: &Range<usize>) -> String {
    match r.len() {
        0 => format!("{},0", r.start),
        1 => format!("{}", r.start + 1),
        count => format!("{},{count}", r.start + 1),
    }
}

/// Empty where the texts are the same; else it ends with a new line.
pub fn unified(old: &str, new: &str) -> String {
    let mut texts = Texts {
        old: old.lines().collect(),
        new: new.lines().collect(),
        places: HashMap::new(),
        steps: Cell::new(0),
    };
    for (i, line) in texts.new.iter().enumerate() {
        texts.places.entry(line).or_default().push(i);
    }
    let length = texts.new.len();
    if length >= LONG {
        texts.places.retain(|_, places| places.len() <= length / COMMON + 1);
    }
    let changes = texts.changes();
    let mut out = String::new();
    for group in changes.chunk_by(|a, b| b.0.start - a.0.end <= 2 * CONTEXT) {
        let (Some(first), Some(last)) = (group.first(), group.last()) else {
            continue;
        };
        let before = first.0.start.min(first.1.start).min(CONTEXT);
        let after = (texts.old.len() - last.0.end).min(CONTEXT);
        let hunk = [
            first.0.start - before..last.0.end + after,
            first.1.start - before..last.1.end + after,
        ];
        // Writing to a string does not fail.
        let _ = writeln!(out, "@@ -{} +{} @@", range(&hunk[0]), range(&hunk[1]));
        let mut at = hunk[0].start;
        let mut put = |mark: char, lines: &[&str]| {
            for line in lines {
                out.push(mark);
                out.push_str(line);
                out.push('\n');
            }
        };
        for (went, came) in group {
            put(' ', &texts.old[at..went.start]);
            put('-', &texts.old[went.clone()]);
            put('+', &texts.new[came.clone()]);
            at = went.end;
        }
        put(' ', &texts.old[at..hunk[0].end]);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::unified;

    #[test]
    fn changes_have_their_surroundings() {
        assert_eq!(unified("a\nb", "a\nb"), "");
        assert_eq!(unified("a", "b"), "@@ -1 +1 @@\n-a\n+b\n");
        let (old, new) = (
            "1\n2\n3\n4\n5\n6\n7\n8\n9\n10\n11\n12",
            "1\n2\n3\n4\nx\n6\n7\n8\n9\n10\n11",
        );
        assert_eq!(
            unified(old, new),
            "@@ -2,11 +2,10 @@\n 2\n 3\n 4\n-5\n+x\n 6\n 7\n 8\n 9\n 10\n 11\n-12\n"
        );
    }
}
