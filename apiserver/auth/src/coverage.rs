//! Whether a user's rules hold everything that another rule grants: the check that nobody grants more than they have
//! (upstream: component-helpers, auth/rbac/validation.Covers).
//!
//! A rule grants the product of its lists, which is too large to walk. So each entry becomes the set of held rules that
//! cover it, and entries with the same set count once. The rule is covered if no choice of one set from each list has an
//! empty intersection.
use super::rule::Rule;
use keelson_api_common::limits::COVERAGE_STEPS_MAX;
use keelson_machinery::status::ApiError;
use keelson_machinery::work;
use std::collections::{BTreeSet, HashMap};

/// Held rules, one bit each.
type Holders = Vec<u64>;
/// The distinct sets of holders that the entries of one list have.
type Choices = BTreeSet<Holders>;

/// Steps that a set counts as beside its words: it is allocated and sorted in.
const SET_STEPS: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Entry<'a> {
    Verb(&'a str),
    Group(&'a str),
    Resource(&'a str),
    /// `*/scale`, by its subresource.
    Subresource(&'a str),
    Name(&'a str),
    AnyName,
    Url(&'a str),
}

/// The rules of one user, for the checks of one request.
pub struct Coverage<'a> {
    /// The numbers of the rules that have an entry.
    rules: HashMap<Entry<'a>, Vec<usize>>,
    /// URLs that end with `*`, without it.
    prefixes: Vec<(&'a str, usize)>,
    words: usize,
    steps: usize,
}

impl<'a> Coverage<'a> {
    /// Fails with 413, as the checks do, once all of them together are past [`COVERAGE_STEPS_MAX`].
    pub fn new(held: impl IntoIterator<Item = &'a Rule>) -> Result<Self, ApiError> {
        let mut this = Coverage {
            rules: HashMap::new(),
            prefixes: Vec::new(),
            words: 0,
            steps: 0,
        };
        for (i, rule) in held.into_iter().enumerate() {
            this.spend(rule.entry_count() * SET_STEPS)?;
            this.words = i / 64 + 1;
            let resource = |r: &'a str| r.strip_prefix("*/").map_or(Entry::Resource(r), Entry::Subresource);
            let entries = (rule.verbs.iter().map(|verb| Entry::Verb(verb)))
                .chain(rule.groups.iter().map(|group| Entry::Group(group)))
                .chain(rule.resources.iter().map(|r| resource(r)))
                .chain(
                    rule.names
                        .iter()
                        .filter(|name| !name.is_empty())
                        .map(|name| Entry::Name(name)),
                )
                .chain(rule.names.is_empty().then_some(Entry::AnyName))
                .chain(rule.urls.iter().map(|url| Entry::Url(url)));
            for entry in entries {
                let numbers = this.rules.entry(entry).or_default();
                if numbers.last() != Some(&i) {
                    numbers.push(i);
                }
            }
            let prefixes = rule.urls.iter().filter_map(|url| url.strip_suffix('*'));
            this.prefixes.extend(prefixes.map(|prefix| (prefix, i)));
        }
        Ok(this)
    }

    /// The verbs of a rule for which some of what it grants is not held.
    pub fn missing_verbs(&mut self, wanted: &'a Rule) -> Result<Vec<String>, ApiError> {
        let groups = self.choices(&wanted.groups, |group| vec![Entry::Group(group), Entry::Group("*")])?;
        let resources = self.choices(&wanted.resources, |r| {
            let own = [Entry::Resource(r), Entry::Resource("*")].into_iter();
            own.chain(r.split_once('/').map(|(_, sub)| Entry::Subresource(sub)))
                .collect()
        })?;
        let mut names = self.choices(&wanted.names, |name| vec![Entry::Name(name), Entry::AnyName])?;
        if wanted.names.is_empty() {
            names.insert(self.holders(&[Entry::AnyName])?);
        }
        let mut grants = self.product(&groups, &resources)?;
        grants = self.product(&grants, &names)?;
        for url in &wanted.urls {
            let mut holders = self.holders(&[Entry::Url(url)])?;
            self.spend(self.prefixes.len())?;
            for (_, i) in self.prefixes.iter().filter(|(prefix, _)| url.starts_with(*prefix)) {
                holders[i / 64] |= 1 << (i % 64);
            }
            grants.insert(holders);
        }
        let mut lacking = BTreeSet::new();
        for verb in wanted.verbs.iter().collect::<BTreeSet<_>>() {
            let holders = self.holders(&[Entry::Verb(verb), Entry::Verb("*")])?;
            self.spend(grants.len() * self.words)?;
            let meets = |grant: &Holders| grant.iter().zip(&holders).any(|(a, b)| a & b != 0);
            if !grants.iter().all(meets) {
                lacking.insert(verb);
            }
        }
        Ok(wanted
            .verbs
            .iter()
            .filter(|verb| lacking.contains(verb))
            .cloned()
            .collect())
    }

    fn spend(&mut self, steps: usize) -> Result<(), ApiError> {
        work::step(steps / SET_STEPS);
        self.steps = self.steps.saturating_add(steps);
        if self.steps > COVERAGE_STEPS_MAX {
            return Err(ApiError::too_large(format!(
                "Request entity too large: limit is {COVERAGE_STEPS_MAX} steps to check that the user holds these permissions; use fewer and shorter rules, or have a user with the verb \"escalate\" or \"bind\" make the change"
            )));
        }
        Ok(())
    }

    /// The rules that have one of the entries.
    fn holders(&mut self, entries: &[Entry<'a>]) -> Result<Holders, ApiError> {
        let (mut holders, mut steps) = (vec![0; self.words], SET_STEPS + self.words);
        for i in entries.iter().filter_map(|entry| self.rules.get(entry)).flatten() {
            holders[i / 64] |= 1 << (i % 64);
            steps += 1;
        }
        self.spend(steps).map(|()| holders)
    }

    /// `covering` gives the held entries that cover one of the list.
    fn choices(
        &mut self,
        list: &'a [String],
        covering: impl Fn(&'a str) -> Vec<Entry<'a>>,
    ) -> Result<Choices, ApiError> {
        let (mut choices, mut has_unknown) = (Choices::new(), false);
        for entry in list.iter().map(String::as_str).collect::<BTreeSet<_>>() {
            let entries = covering(entry);
            // All entries that only a wildcard covers have the same holders.
            let is_unknown = entries.len() == 2 && !self.rules.contains_key(&entries[0]);
            if !(is_unknown && has_unknown) {
                choices.insert(self.holders(&entries)?);
            }
            has_unknown |= is_unknown;
        }
        Ok(choices)
    }

    fn product(&mut self, a: &Choices, b: &Choices) -> Result<Choices, ApiError> {
        self.spend((a.len() * b.len()).saturating_mul(SET_STEPS + self.words))?;
        let pairs = a.iter().flat_map(|x| b.iter().map(move |y| (x, y)));
        Ok(pairs
            .map(|(x, y)| x.iter().zip(y).map(|(x, y)| x & y).collect())
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{Rng, SeedableRng, rngs::StdRng};

    /// The definition: each single grant is held by one rule.
    fn is_held(verb: &str, wanted: &Rule, held: &[Rule]) -> bool {
        let has = |list: &[String], what: &str| list.iter().any(|x| x == what || x == "*");
        let holders = || held.iter().filter(|h| has(&h.verbs, verb));
        let has_url = |url: &String| {
            let covers = |h: &String| h == url || h.strip_suffix('*').is_some_and(|prefix| url.starts_with(prefix));
            holders().any(|h| h.urls.iter().any(covers))
        };
        let has_grant = |group: &str, r: &str, name: &str| {
            let of_any = r.split_once('/').map(|(_, sub)| format!("*/{sub}"));
            holders().any(|h| {
                has(&h.groups, group)
                    && (has(&h.resources, r) || of_any.as_ref().is_some_and(|r| h.resources.contains(r)))
                    && (h.names.is_empty() || (!name.is_empty() && h.names.iter().any(|n| n == name)))
            })
        };
        let mut names = wanted.names.clone();
        names.extend(wanted.names.is_empty().then(String::new));
        wanted.urls.iter().all(has_url)
            && (wanted.groups.iter())
                .all(|group| (wanted.resources.iter()).all(|r| names.iter().all(|name| has_grant(group, r, name))))
    }

    fn random_rule(rng: &mut StdRng) -> Rule {
        let mut some = |all: &[&str]| {
            let chosen = all.iter().filter(|_| rng.random_bool(0.3));
            chosen.map(|entry| (*entry).to_owned()).collect()
        };
        Rule {
            verbs: some(&["get", "list", "get", "*"]),
            groups: some(&["", "apps", "batch", "*"]),
            resources: some(&["pods", "jobs", "pods/log", "jobs/scale", "*/scale", "*"]),
            names: some(&["", "a", "b", "*"]),
            urls: some(&["/a", "/a/b", "/a/*", "*"]),
        }
    }

    #[test]
    fn coverage_agrees_with_walking_the_product() {
        let (mut rng, mut outcomes) = (StdRng::seed_from_u64(27), [0; 2]);
        for round in 0..3000 {
            let count = if round % 50 == 0 { 70 } else { round % 12 };
            let held: Vec<Rule> = (0..count).map(|_| random_rule(&mut rng)).collect();
            let wanted = random_rule(&mut rng);
            let mut expected = wanted.verbs.clone();
            expected.retain(|verb| !is_held(verb, &wanted, &held));
            let found = Coverage::new(&held).unwrap().missing_verbs(&wanted).unwrap();
            assert_eq!(found, expected, "{wanted:?} by {held:?}");
            outcomes[usize::from(found.is_empty())] += 1;
        }
        assert!(outcomes.iter().all(|count| *count > 500), "{outcomes:?}");
    }
}
