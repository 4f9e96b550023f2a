//! Some of upstream's names break the conventions that `promtool` checks. The names must stay, so the types give way.

/// Only a counter ends with `_total`, and every counter does.
pub(crate) fn conventional_type<'a>(name: &str, kind: &'a str) -> &'a str {
    match (kind, name.ends_with("_total")) {
        ("counter", false) | ("gauge" | "histogram", true) => "untyped",
        _ => kind,
    }
}

/// A page with such types, and without the families that no type can save: those in milliseconds, and misnamed histograms.
pub fn conventional(page: &str) -> String {
    let mut out = String::new();
    for family in format!("\n{page}").split("\n# HELP ").skip(1) {
        let declared = family
            .lines()
            .find_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
        let (name, kind) = declared.unwrap_or_default();
        let wanted = conventional_type(name, kind);
        if !name.ends_with("_milliseconds") && (kind != "histogram" || kind == wanted) {
            let [old, new] = [kind, wanted].map(|kind| format!("# TYPE {name} {kind}"));
            out.extend(["# HELP ", &family.trim_end().replacen(&old, &new, 1), "\n"]);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    #[test]
    fn misnamed_families_lose_their_type_or_go() {
        let page = |families: &[(&str, &str)]| {
            String::from_iter(
                families
                    .iter()
                    .map(|(name, kind)| format!("# HELP {name} Text.\n# TYPE {name} {kind}\n{name} 1\n")),
            )
        };
        let given = page(&[
            ("a", "counter"),
            ("b_milliseconds", "histogram"),
            ("c_total", "gauge"),
            ("d_total", "histogram"),
            ("e", "gauge"),
        ]);
        assert_eq!(
            super::conventional(&given),
            page(&[("a", "untyped"), ("c_total", "untyped"), ("e", "gauge")])
        );
    }
}
