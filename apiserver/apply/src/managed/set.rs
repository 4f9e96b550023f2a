//! Sets of fields, as tries (upstream: structured-merge-diff, `fieldpath/set.go`).
use super::element::Element;
use crate::schema_cursor::SchemaCursor;
use keelson_machinery::work;
use std::cmp::Ordering;

/// A set of paths. Nothing in it is empty: an entry is a member, or has members below.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Set<'a> {
    /// Sorted by element, each of which occurs once.
    pub(super) entries: Vec<Entry<'a>>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Entry<'a> {
    pub element: Element<'a>,
    /// Whether the path that ends here is in the set.
    pub member: bool,
    pub below: Set<'a>,
}

impl<'a> Set<'a> {
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// A set of paths that consist of fields only.
    pub fn of_fields(paths: &[&[&'a str]]) -> Set<'a> {
        let mut set = Set::default();
        for path in paths {
            let one = path.iter().rev().fold(Set::default(), |below: Set<'a>, name| Set {
                entries: vec![Entry {
                    element: Element::field(name),
                    member: below.is_empty(),
                    below,
                }],
            });
            set.add(one);
        }
        set
    }

    /// A set of entries in any order. Entries of one element become one.
    pub(super) fn of_entries(mut entries: Vec<Entry<'a>>) -> Set<'a> {
        work::step(entries.len());
        if entries.is_sorted_by(|a, b| a.element < b.element) {
            return Set { entries };
        }
        entries.sort_by(|a, b| a.element.cmp(&b.element));
        let (mut set, mut rest) = (Set::default(), entries.into_iter().peekable());
        while let Some(mut entry) = rest.next() {
            let mut more = Vec::new();
            while let Some(same) = rest.next_if(|next| next.element == entry.element) {
                entry.member |= same.member;
                more.push(same.below);
            }
            entry.below.add_all(more);
            set.entries.push(entry);
        }
        set
    }

    /// The union with many sets. Adding them one by one would copy this set for each.
    pub(super) fn add_all(&mut self, others: Vec<Set<'a>>) {
        if !others.is_empty() {
            self.add(Set::of_entries(
                others.into_iter().flat_map(|set| set.entries).collect(),
            ));
        }
    }

    /// Adds what is known to come after all entries, unless it is empty.
    pub(super) fn push(&mut self, element: Element<'a>, member: bool, below: Set<'a>) {
        if member || !below.is_empty() {
            self.entries.push(Entry { element, member, below });
        }
    }

    /// Adds an entry at its place, or to the one that is there.
    pub(super) fn insert(&mut self, entry: Entry<'a>) {
        let Some(last) = self.entries.last() else {
            return self.entries.push(entry);
        };
        if last.element < entry.element {
            return self.entries.push(entry);
        }
        match self.entries.binary_search_by(|e| e.element.cmp(&entry.element)) {
            Ok(i) => {
                if let Some(there) = self.entries.get_mut(i) {
                    there.member |= entry.member;
                    there.below.add(entry.below);
                }
            }
            Err(i) => {
                work::step(self.entries.len() - i);
                self.entries.insert(i, entry);
            }
        }
    }

    pub(super) fn find(&self, element: &Element) -> Option<&Entry<'a>> {
        let found = self.entries.binary_search_by(|e| e.element.cmp(element)).ok()?;
        self.entries.get(found)
    }

    /// Whether the path is in the set.
    pub fn has(&self, path: &[Element]) -> bool {
        match path {
            [] => false,
            [last] => self.find(last).is_some_and(|e| e.member),
            [first, rest @ ..] => self.find(first).is_some_and(|e| e.below.has(rest)),
        }
    }

    /// The union.
    pub fn add(&mut self, other: Set<'a>) {
        if self.is_empty() {
            *self = other;
            return;
        }
        if other.is_empty() {
            return;
        }
        work::step(self.entries.len() + other.entries.len());
        let mut out = Vec::with_capacity(self.entries.len() + other.entries.len());
        let mut mine = std::mem::take(&mut self.entries).into_iter().peekable();
        let mut theirs = other.entries.into_iter().peekable();
        while let (Some(a), Some(b)) = (mine.peek(), theirs.peek()) {
            match a.element.cmp(&b.element) {
                Ordering::Less => out.extend(mine.next()),
                Ordering::Greater => out.extend(theirs.next()),
                Ordering::Equal => {
                    if let (Some(mut a), Some(b)) = (mine.next(), theirs.next()) {
                        a.member |= b.member;
                        a.below.add(b.below);
                        out.push(a);
                    }
                }
            }
        }
        out.extend(mine);
        out.extend(theirs);
        self.entries = out;
    }

    /// Keeps the entries for which `keep`, given the one of `other` at the same path, leaves anything.
    fn filter(&mut self, other: &Set, keep: impl Fn(&mut Entry<'a>, Option<&Entry>)) {
        work::step(self.entries.len());
        let mut rest = other.entries.as_slice();
        self.entries.retain_mut(|e| {
            // Doubling finds a near entry at once, and a far one without passing all before it.
            let mut reach = 1;
            while rest.get(reach - 1).is_some_and(|o| o.element < e.element) {
                reach *= 2;
            }
            let (from, to) = (reach / 2, (reach - 1).min(rest.len()));
            rest = &rest[from + rest[from..to].partition_point(|o| o.element < e.element)..];
            keep(e, rest.first().filter(|o| o.element == e.element));
            e.member || !e.below.is_empty()
        });
    }

    /// The difference: the paths of `other` leave, those below them stay.
    pub fn remove(&mut self, other: &Set) {
        if other.is_empty() {
            return;
        }
        self.filter(other, |e, there| {
            if let Some(o) = there {
                e.member &= !o.member;
                e.below.remove(&o.below);
            }
        });
    }

    /// The paths of `other` leave, with all below.
    pub fn remove_with_children(&mut self, other: &Set) {
        if other.is_empty() {
            return;
        }
        self.filter(other, |e, there| match there {
            Some(o) if o.member => {
                e.member = false;
                e.below = Set::default();
            }
            Some(o) => e.below.remove_with_children(&o.below),
            None => {}
        });
    }

    /// The intersection.
    pub fn keep(&mut self, other: &Set) {
        self.filter(other, |e, there| match there {
            Some(o) => {
                e.member &= o.member;
                e.below.keep(&o.below);
            }
            None => {
                e.member = false;
                e.below = Set::default();
            }
        });
    }

    /// Replaces what is below a place that has become atomic by the place itself (upstream: `typed/reconcile_schema.go`).
    pub(super) fn fit(&mut self, node: SchemaCursor) {
        for e in self.entries.iter_mut().filter(|e| !e.below.is_empty()) {
            let below = match &e.element {
                Element::Field(name) if node.is_map() => node.child(name),
                _ if node.is_map() => node.value(),
                _ => node.item(),
            };
            let Some(below) = below else { continue };
            if below.is_one_value() {
                e.member = true;
                e.below = Set::default();
            } else {
                e.below.fit(below);
            }
        }
    }

    /// Keeps what is on one of these paths or below it. `*` stands for any element.
    pub(super) fn keep_only(&mut self, paths: &[&[&str]]) {
        self.entries.retain_mut(|e| {
            let matches = |name: &str| name == "*" || matches!(&e.element, Element::Field(f) if f == name);
            let rest = paths.iter().filter_map(|p| p.split_first());
            let rest: Vec<&[&str]> = rest.filter(|(first, _)| matches(first)).map(|(_, rest)| rest).collect();
            if rest.is_empty() {
                return false;
            }
            if !rest.iter().any(|r| r.is_empty()) {
                e.below.keep_only(&rest);
            }
            e.member || !e.below.is_empty()
        });
    }

    /// Makes members of the declared fields that have members below. Structs are no members by themselves, unlike
    /// maps and the items of lists.
    pub(super) fn add_declared(&mut self, node: Option<SchemaCursor>) {
        for e in &mut self.entries {
            let below = match &e.element {
                Element::Field(name) => {
                    let declared = node.and_then(|n| n.field(name));
                    e.member |= declared.is_some() && !e.below.is_empty();
                    declared.or_else(|| node?.value())
                }
                Element::Key(_) => node.and_then(SchemaCursor::item),
                Element::Value(_) | Element::Index(_) => None,
            };
            e.below.add_declared(below);
        }
    }

    /// Calls `f` with each path as text: those that end at a level before those that go on.
    pub fn each_path(&self, f: &mut impl FnMut(&str)) {
        self.each_below(&mut String::new(), f);
    }

    fn each_below(&self, path: &mut String, f: &mut impl FnMut(&str)) {
        let length = path.len();
        for e in self.entries.iter().filter(|e| e.member) {
            path.push_str(&e.element.to_string());
            f(path);
            path.truncate(length);
        }
        for e in self.entries.iter().filter(|e| !e.below.is_empty()) {
            path.push_str(&e.element.to_string());
            e.below.each_below(path, f);
            path.truncate(length);
        }
    }
}
