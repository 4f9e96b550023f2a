//! Which plugins of a profile run at which extension points, in which order, and with which weights.
use super::args::Args;
use crate::framework::Point;
use crate::plugins::{REGISTRY, Row};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const POINTS: [(&str, Point); 12] = [
    ("preEnqueue", Point::PreEnqueue),
    ("queueSort", Point::QueueSort),
    ("preFilter", Point::PreFilter),
    ("filter", Point::Filter),
    ("postFilter", Point::PostFilter),
    ("preScore", Point::PreScore),
    ("score", Point::Score),
    ("reserve", Point::Reserve),
    ("permit", Point::Permit),
    ("preBind", Point::PreBind),
    ("bind", Point::Bind),
    ("postBind", Point::PostBind),
];

/// What the file says about one extension point.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct PluginSet {
    enabled: Vec<Named>,
    disabled: Vec<Named>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Named {
    name: String,
    weight: i32,
}

type Weighted = Vec<(&'static Row, i64)>;

fn position(list: &Weighted, row: &Row) -> Option<usize> {
    list.iter().position(|(other, _)| other.name == row.name)
}

impl PluginSet {
    fn disables(&self, row: &Row) -> bool {
        self.disabled.iter().any(|d| d.name == row.name || d.name == "*")
    }

    fn enabled(&self, point: &str) -> Result<Weighted, String> {
        let mut list = Weighted::new();
        for Named { name, weight } in &self.enabled {
            let row = REGISTRY
                .iter()
                .find(|row| row.name == name)
                .ok_or_else(|| format!("plugin {name:?} does not exist"))?;
            if position(&list, row).is_some() {
                return Err(format!("plugin {name:?} already registered as \"{point}Plugin\""));
            }
            list.push((row, i64::from(*weight)));
        }
        Ok(list)
    }
}

/// The default plugins as a profile changes them.
#[derive(Clone, Default)]
pub struct PluginChoice {
    /// In the order in which they are called, with weights.
    pub plugins: Vec<(Point, &'static Row, i64)>,
    pub args: Args,
    /// Share of the nodes that are searched for, in percent; 0 is upstream's adaptive one.
    pub percentage_of_nodes: usize,
}

impl PluginChoice {
    /// Merges a profile's `plugins` with the defaults.
    pub fn new(mut sets: BTreeMap<String, PluginSet>) -> Result<Self, String> {
        let set = sets.remove("multiPoint").unwrap_or_default();
        let mut everywhere: Weighted = REGISTRY
            .iter()
            .filter(|r| !set.disables(r))
            .map(|r| (r, r.weight))
            .collect();
        for (row, weight) in set.enabled("MultiPoint")? {
            match position(&everywhere, row) {
                Some(at) => everywhere[at].1 = weight,
                None => everywhere.push((row, weight)),
            }
        }
        let mut choice = PluginChoice::default();
        for (name, point) in POINTS {
            let set = sets.remove(name).unwrap_or_default();
            let own = set.enabled(&format!("{point:?}"))?;
            if let Some((row, _)) = own.iter().find(|(row, _)| !row.points.contains(&point)) {
                return Err(format!("plugin {:?} does not extend {point:?}Plugin plugin", row.name));
            }
            let mut inherited = everywhere.clone();
            inherited.retain(|(row, _)| row.points.contains(&point) && !set.disables(row));
            // An entry that overrides one of multiPoint comes first, and a new one last.
            let (first, last): (Weighted, Weighted) = own
                .iter()
                .copied()
                .partition(|(r, _)| position(&inherited, r).is_some());
            inherited.retain(|(row, _)| position(&own, row).is_none());
            let all = [first, inherited, last].concat();
            match point {
                Point::QueueSort if all.is_empty() => {
                    return Err("only one queue sort plugin required, but got 0".into());
                }
                Point::Bind if all.is_empty() => return Err("at least one bind plugin is needed".into()),
                _ => choice
                    .plugins
                    .extend(all.into_iter().map(|(row, w)| (point, row, if w == 0 { 1 } else { w }))),
            }
        }
        Ok(choice)
    }

    /// The profile's `plugins` with every point spelled out.
    pub fn document(&self) -> Value {
        let mut document = json!({"multiPoint": {"disabled": [{"name": "*"}]}});
        for (name, point) in POINTS {
            let enabled = self
                .plugins
                .iter()
                .filter(|(at, ..)| *at == point)
                .map(|(_, row, weight)| match point {
                    Point::Score => json!({"name": row.name, "weight": weight}),
                    _ => json!({"name": row.name}),
                });
            document[name] = json!({"enabled": enabled.collect::<Value>()});
        }
        document
    }
}
