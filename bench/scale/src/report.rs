//! The figures of runs, as a table and as a chart.

use keelson_bench_load::figures::short;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The two figures of the chart.
pub const MEMORY: &str = "create: memory, MB";
/// See [`MEMORY`].
pub const CPU_A_POD: &str = "create: CPU a pod, ms";
/// The names of the two sides.
pub const SIDES: [&str; 2] = ["Keelson", "stock"];

/// What a run has measured so far, in order.
#[derive(Default)]
pub struct Figures(Mutex<Vec<(String, f64)>>);

impl Figures {
    /// A run takes long, so each figure is printed at once too.
    pub(crate) fn put(&self, name: &str, value: f64) {
        keelson_print::eprintln!("  {name}: {}", short(value));
        self.0.lock().push((name.to_owned(), value));
    }

    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    /// The record of the run.
    pub fn finish(self, side: &str, nodes: usize, pods: usize) -> Record {
        Record {
            nodes,
            pods,
            side: side.to_owned(),
            figures: self.0.into_inner(),
        }
    }
}

/// One side at one size.
#[derive(Debug, Serialize, Deserialize)]
pub struct Record {
    nodes: usize,
    pods: usize,
    side: String,
    figures: Vec<(String, f64)>,
}

impl Record {
    /// Records with equal keys measure the same.
    pub fn key(&self) -> (usize, usize, String) {
        (self.nodes, self.pods, self.side.clone())
    }

    /// A figure, if the run got that far.
    pub fn get(&self, name: &str) -> Option<f64> {
        self.figures
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, value)| *value)
    }
}

/// Markdown, with a column for each record.
pub fn table(records: &[Record]) -> String {
    let row = |name: &str, cell: &dyn Fn(&Record) -> String| {
        format!(
            "| {name} | {} |\n",
            Vec::from_iter(records.iter().map(cell)).join(" | ")
        )
    };
    let mut text =
        row("nodes / pods", &|r| format!("{} / {}, {}", r.nodes, r.pods, r.side)) + &row("---", &|_| "---".into());
    let mut seen = std::collections::HashSet::new();
    for (name, _) in records
        .iter()
        .flat_map(|record| &record.figures)
        .filter(|(name, _)| seen.insert(name))
    {
        text += &row(name, &|record| record.get(name).map_or("–".into(), short));
    }
    text
}

/// SVG: memory and CPU against the number of nodes, which is on a logarithmic axis.
pub fn chart(records: &[Record]) -> String {
    let mut svg = String::from(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 800 320' font-family='sans-serif' font-size='13' \
         text-anchor='middle'>\n<rect width='800' height='320' fill='white'/>\n",
    );
    let sizes = std::collections::BTreeSet::from_iter(records.iter().map(|record| record.nodes));
    let [least, most] = [sizes.first(), sizes.last()].map(|nodes| nodes.map_or(0.0, |nodes| (*nodes as f64).ln()));
    let text = |x: f64, y: f64, colour: &str, text: &str| {
        format!("<text x='{x:.0}' y='{y:.0}' fill='{colour}'>{text}</text>\n")
    };
    for (left, figure, title) in [
        (50.0, MEMORY, "Memory of the master, MB"),
        (450.0, CPU_A_POD, "CPU for a new pod, ms"),
    ] {
        let top = records
            .iter()
            .filter_map(|record| record.get(figure))
            .fold(1.0, f64::max);
        let x = |nodes: usize| left + 300.0 * ((nodes as f64).ln() - least) / (most - least).max(1.0);
        svg += &(text(left + 150.0, 20.0, "black", title) + &text(left + 150.0, 310.0, "black", "nodes"));
        svg += &format!("<path d='M{} 60V270h350' fill='none' stroke='gray'/>\n", left - 25.0);
        svg.extend(
            sizes
                .iter()
                .map(|nodes| text(x(*nodes), 288.0, "black", &nodes.to_string())),
        );
        for (side, (colour, legend)) in SIDES.into_iter().zip([("#0b62a4", 115.0), ("#b3541e", 185.0)]) {
            let mut points = String::new();
            for (nodes, value) in records
                .iter()
                .filter(|r| r.side == side)
                .filter_map(|r| Some((r.nodes, r.get(figure)?)))
            {
                let (x, y) = (x(nodes), 270.0 - 200.0 * value / top);
                points += &format!("{x:.0},{y:.0} ");
                svg += &format!(
                    "<circle cx='{x:.0}' cy='{y:.0}' r='3' fill='{colour}'/>{}",
                    text(x, y - 9.0, colour, &short(value))
                );
            }
            svg += &format!(
                "<polyline points='{points}' fill='none' stroke='{colour}'/>{}",
                text(left + legend, 40.0, colour, side)
            );
        }
    }
    svg + "</svg>\n"
}
