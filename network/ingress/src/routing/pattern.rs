//! Users' regular expressions, with PCRE's look-around and atomic groups.
//!
//! The `regex` crate has neither. Engines that have them limit backtracking but not the work in between, and these
//! patterns run in the node's process. So each such group is compiled as a named group, and a search that counts every
//! step gives it its meaning.

use crate::limits::{LOOK_AROUNDS_MAX, MATCH_STEPS_MAX};
use regex::bytes::{Regex, RegexBuilder};
use regex_automata::PatternID;
use regex_automata::nfa::thompson::{NFA, State};
use regex_automata::util::{primitives::StateID, syntax};
use std::collections::{HashMap, HashSet};

/// How far a look-behind reaches, in bytes. PCRE has the same limit for those of variable length.
const BEHIND_BYTES: usize = 255;
/// How the special groups begin.
const OPENINGS: [(&str, Group); 5] = [
    ("(?=", Group::Ahead(true)),
    ("(?!", Group::Ahead(false)),
    ("(?<=", Group::Behind(true)),
    ("(?<!", Group::Behind(false)),
    ("(?>", Group::Atomic),
];

/// A compiled expression that matches bytes.
pub enum Pattern {
    Linear(Regex),
    Backtracking(Program),
}

/// The start and end of the groups 0 to 9.
#[derive(Clone, Copy, Default)]
pub struct Groups([u32; 20]);

impl Groups {
    /// The part of `text` that a group has matched. It is empty if the group took no part.
    pub fn get<'a>(&self, text: &'a str, group: usize) -> &'a [u8] {
        let range = self.0[2 * group] as usize..self.0[2 * group + 1] as usize;
        text.as_bytes().get(range).unwrap_or_default()
    }
}

impl Pattern {
    /// Returns `None` if the program is larger than `size` bytes.
    pub fn compile(pattern: &str, size: usize) -> Option<Result<Pattern, String>> {
        let invalid = |why: &str| Some(Err(format!("invalid regular expression ({why})")));
        let (pattern, special) = name_special_groups(pattern);
        if special.len() > LOOK_AROUNDS_MAX {
            return invalid(&format!("it exceeds the limit of {LOOK_AROUNDS_MAX} look-arounds"));
        }
        match RegexBuilder::new(&pattern)
            .unicode(false)
            .size_limit(size)
            .dfa_size_limit(2 * size)
            .build()
        {
            Ok(regex) if special.is_empty() => Some(Ok(Pattern::Linear(regex))),
            Ok(_) => Program::compile(&pattern, &special, size).map(|program| Ok(Pattern::Backtracking(program))),
            Err(regex::Error::CompiledTooBig(_)) => None,
            Err(error) => invalid(error.to_string().lines().last().unwrap_or_default()),
        }
    }

    /// Returns `None` if the search takes more than [`MATCH_STEPS_MAX`].
    pub fn is_match(&self, text: &str) -> Option<bool> {
        match self {
            Pattern::Linear(regex) => Some(regex.is_match(text.as_bytes())),
            Pattern::Backtracking(program) => program.search(text).ok().map(|groups| groups.is_some()),
        }
    }

    /// Whether it has a look-around or an atomic group.
    pub fn looks_around(&self) -> bool {
        matches!(self, Pattern::Backtracking(_))
    }

    /// The groups of the first match.
    pub fn groups(&self, text: &str) -> Option<Groups> {
        match self {
            Pattern::Linear(regex) => {
                let found = regex.captures(text.as_bytes())?;
                let bound = |slot: usize| {
                    found
                        .get(slot / 2)
                        .map_or(0, |group| [group.start(), group.end()][slot % 2] as u32)
                };
                Some(Groups(std::array::from_fn(bound)))
            }
            Pattern::Backtracking(program) => program.search(text).ok()?,
        }
    }
}

#[derive(Clone, Copy)]
enum Group {
    /// With the number that the user knows it by.
    Capture(usize),
    /// With whether it must match.
    Ahead(bool),
    Behind(bool),
    Atomic,
}

fn name_special_groups(pattern: &str) -> (String, HashMap<String, Group>) {
    let (mut named, mut special, mut rest, mut in_class) = (String::new(), HashMap::new(), pattern, false);
    while !rest.is_empty() {
        if !in_class && let Some((opening, group)) = OPENINGS.iter().find(|(opening, _)| rest.starts_with(opening)) {
            let name = format!("__{}", special.len());
            named.extend(["(?P<", &name, ">"]);
            special.insert(name, *group);
            rest = &rest[opening.len()..];
            continue;
        }
        let length;
        (length, in_class) = match (rest.as_bytes(), in_class) {
            ([b'\\', ..], _) => (2, in_class),
            ([b'[', b':', ..], true) => (rest.find(":]").map_or(1, |end| end + 2), true),
            ([b'[', b'^', b']', ..], false) => (3, true),
            ([b'[', b']', ..], false) => (2, true),
            ([b'[', ..], _) => (1, true),
            ([b']', ..], _) => (1, false),
            _ => (1, in_class),
        };
        let (token, after) = rest.split_at(rest.ceil_char_boundary(length));
        named.push_str(token);
        rest = after;
    }
    (named, special)
}

/// An automaton in which some groups are special.
pub struct Program {
    nfa: NFA,
    groups: Vec<Group>,
    /// The state after a special group, by the state that opens it.
    exits: HashMap<StateID, StateID>,
}

struct OutOfSteps;

/// A place in the automaton and in the text.
#[derive(Clone, Copy)]
struct Thread {
    state: StateID,
    at: usize,
    groups: Groups,
}

impl Program {
    fn compile(pattern: &str, special: &HashMap<String, Group>, size: usize) -> Option<Program> {
        let nfa = NFA::compiler()
            .syntax(syntax::Config::new().unicode(false).utf8(false))
            .configure(NFA::config().utf8(false).nfa_size_limit(Some(size)))
            .build(pattern)
            .ok()?;
        let mut numbers = (0..).map(Group::Capture);
        let names = nfa.group_info().pattern_names(PatternID::ZERO);
        let groups: Vec<_> = names
            .filter_map(|name| {
                name.and_then(|name| special.get(name).copied())
                    .or_else(|| numbers.next())
            })
            .collect();
        let mut exits = HashMap::new();
        for (id, state) in nfa.states().iter().enumerate() {
            if let State::Capture {
                next,
                group_index,
                slot,
                ..
            } = *state
                && slot.as_usize() % 2 == 0
                && !matches!(groups[group_index.as_usize()], Group::Capture(_))
            {
                exits.insert(StateID::new(id).ok()?, state_after(&nfa, next, slot.as_usize() + 1)?);
            }
        }
        Some(Program { nfa, groups, exits })
    }

    fn search(&self, text: &str) -> Result<Option<Groups>, OutOfSteps> {
        let mut search = Search {
            program: self,
            text: text.as_bytes(),
            steps_left: MATCH_STEPS_MAX,
        };
        for at in 0..=text.len() {
            let start = Thread {
                state: self.nfa.start_anchored(),
                at,
                groups: Groups::default(),
            };
            if let Some(end) = search.run(start, None)? {
                return Ok(Some(end.groups));
            }
        }
        Ok(None)
    }
}

/// The state that follows the first one, from `start` on, that closes a group by writing `closing`.
fn state_after(nfa: &NFA, start: StateID, closing: usize) -> Option<StateID> {
    let (mut pending, mut seen) = (vec![start], HashSet::new());
    while let Some(id) = pending.pop() {
        match nfa.state(id) {
            _ if !seen.insert(id) => {}
            State::Capture { next, slot, .. } if slot.as_usize() == closing => return Some(*next),
            State::Capture { next, .. } | State::Look { next, .. } => pending.push(*next),
            State::ByteRange { trans } => pending.push(trans.next),
            State::Sparse(sparse) => pending.extend(sparse.transitions.iter().map(|range| range.next)),
            State::Dense(dense) => pending.extend((0..=u8::MAX).filter_map(|byte| dense.matches_byte(byte))),
            State::Union { alternates } => pending.extend(alternates),
            State::BinaryUnion { alt1, alt2 } => pending.extend([alt1, alt2]),
            State::Fail | State::Match { .. } => {}
        }
    }
    None
}

struct Search<'a> {
    program: &'a Program,
    text: &'a [u8],
    steps_left: usize,
}

impl Search<'_> {
    fn spend(&mut self, steps: usize) -> Result<(), OutOfSteps> {
        self.steps_left = self.steps_left.checked_sub(steps).ok_or(OutOfSteps)?;
        Ok(())
    }

    /// The first thread that reaches the end of the pattern or of its special group, at `end` if that is given.
    fn run(&mut self, start: Thread, end: Option<usize>) -> Result<Option<Thread>, OutOfSteps> {
        let (Program { nfa, groups, exits }, text) = (self.program, self.text);
        let (mut current, mut pending, mut tried) = (Some(start), Vec::new(), HashSet::new());
        while let Some(mut thread) = current.or_else(|| pending.pop()) {
            self.spend(1)?;
            let at = thread.at;
            let (go, consume) = (
                move |state| Thread { state, ..thread },
                move |state| Thread {
                    state,
                    at: at + 1,
                    ..thread
                },
            );
            current = match nfa.state(thread.state) {
                State::ByteRange { trans } => trans.matches(text, at).then(|| consume(trans.next)),
                State::Sparse(sparse) => sparse.matches(text, at).map(consume),
                State::Dense(dense) => dense.matches(text, at).map(consume),
                State::Look { look, next } => nfa.look_matcher().matches(*look, text, at).then(|| go(*next)),
                State::Union { .. } | State::BinaryUnion { .. } if !tried.insert((thread.state, at)) => None,
                State::Union { alternates } => {
                    self.spend(alternates.len())?;
                    pending.extend(alternates.iter().rev().copied().map(go));
                    None
                }
                State::BinaryUnion { alt1, alt2 } => {
                    pending.push(go(*alt2));
                    Some(go(*alt1))
                }
                State::Capture {
                    next,
                    group_index,
                    slot,
                    ..
                } => match (groups[group_index.as_usize()], exits.get(&thread.state)) {
                    (Group::Capture(number), _) => {
                        if let Some(bound) = thread.groups.0.get_mut(2 * number + slot.as_usize() % 2) {
                            *bound = at as u32;
                        }
                        Some(Thread { state: *next, ..thread })
                    }
                    (group, Some(&state)) => self.enter(group, go(*next))?.map(|after| Thread { state, ..after }),
                    _ if end.is_none_or(|end| end == at) => return Ok(Some(thread)),
                    _ => None,
                },
                State::Fail => None,
                State::Match { .. } => return Ok(Some(thread)),
            };
        }
        Ok(None)
    }

    /// Runs a special group, and returns the position and groups with which the search goes on.
    fn enter(&mut self, group: Group, inside: Thread) -> Result<Option<Thread>, OutOfSteps> {
        let at = inside.at;
        let (must_match, reach, end) = match group {
            Group::Ahead(must_match) => (must_match, 0, None),
            Group::Behind(must_match) => (must_match, BEHIND_BYTES, Some(at)),
            Group::Atomic | Group::Capture(_) => return self.run(inside, None),
        };
        for start in (at.saturating_sub(reach)..=at).rev() {
            if let Some(found) = self.run(Thread { at: start, ..inside }, end)? {
                return Ok(must_match.then_some(Thread { at, ..found }));
            }
        }
        Ok((!must_match).then_some(inside))
    }
}
