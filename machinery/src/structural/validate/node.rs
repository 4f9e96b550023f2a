//! The checks of one value, in upstream's order.
use super::super::formats::{Format, is_format_of_type};
use super::super::number::Num;
use super::super::path::Path;
use super::super::ratchet::Old;
use super::super::{Additional, Schema, Type, Values};
use super::{Formats, Outcome, Validator};
use crate::go_text::quote;
use crate::work;
use serde_json::{Map, Value};
use std::sync::LazyLock;

static NOTHING: LazyLock<Values> = LazyLock::new(Values::default);

fn name_of(kind: Type) -> &'static str {
    match kind {
        Type::Object => "object",
        Type::Array => "array",
        Type::String => "string",
        Type::Integer => "integer",
        Type::Number => "number",
        Type::Boolean => "boolean",
    }
}

/// Fails or passes one check.
fn check(outcome: &mut Outcome, ok: bool) -> bool {
    outcome.failed |= !ok;
    !ok
}

impl Validator {
    pub(super) fn checks(&mut self, schema: &Schema, value: &Value, old: Option<&Old>, path: &Path) -> Outcome {
        let values = schema.values.as_deref().unwrap_or(&NOTHING);
        let mut outcome = Outcome::default();
        if value.is_null() {
            outcome.merge(self.null(schema, path));
            self.listed(values, value, path, &mut outcome);
            return outcome;
        }
        // Each kind of check that applies counts, passed or not, and so does the end.
        let format = self.format_name(schema, values);
        if schema.kind.is_some() || self.is_int_or_string(schema) || !format.is_empty() {
            outcome.merge(self.kind(schema, format, value, path));
            outcome.passed += 1;
        }
        outcome.merge(self.schemas(values, value, path));
        outcome.passed += 1;
        match value {
            Value::String(text) => {
                self.text(values, text, path, &mut outcome);
                outcome.passed += 1;
                if let Some(known) = Format::of(&values.format) {
                    if check(&mut outcome, known.accepts(text)) {
                        self.errors.wrong_format(path, &values.format, text);
                    }
                    outcome.passed += 1;
                }
            }
            Value::Number(n) => {
                if self.formats == Formats::KnownAndNumeric {
                    self.number_format(self.wanted(schema), format, n, path, &mut outcome);
                }
                self.number(values, Num::of(n), path, &mut outcome);
                outcome.passed += 2;
            }
            Value::Array(items) => {
                self.items(schema, values, items, old, path, &mut outcome);
                outcome.passed += 2;
            }
            _ => {}
        }
        self.listed(values, value, path, &mut outcome);
        outcome.passed += 1;
        if let Value::Object(map) = value {
            self.object(schema, values, map, old, path, &mut outcome);
            outcome.passed += 1;
        }
        outcome.passed += 1;
        outcome
    }

    fn is_int_or_string(&self, schema: &Schema) -> bool {
        schema.int_or_string && self.formats != Formats::All
    }

    fn format_name<'v>(&self, schema: &Schema, values: &'v Values) -> &'v str {
        match self.formats {
            Formats::KnownAndNumeric if !is_format_of_type(&values.format, self.wanted(schema)) => "",
            Formats::Known if Format::of(&values.format).is_none() => "",
            _ => &values.format,
        }
    }

    fn wanted(&self, schema: &Schema) -> &'static str {
        match schema.kind {
            _ if self.is_int_or_string(schema) => "integer,string",
            Some(kind) => name_of(kind),
            None => "",
        }
    }

    fn null(&mut self, schema: &Schema, path: &Path) -> Outcome {
        let wanted = self.wanted(schema);
        let mut outcome = Outcome::default();
        if check(&mut outcome, schema.nullable || wanted.is_empty()) {
            self.errors.wrong_type(path, wanted, "null");
        } else {
            outcome.passed = 1;
        }
        outcome
    }

    fn kind(&mut self, schema: &Schema, format: &str, value: &Value, path: &Path) -> Outcome {
        let wanted = self.wanted(schema);
        let is_wanted =
            |name: &str| wanted == name || (wanted == "integer,string" && (name == "integer" || name == "string"));
        let is_number = is_wanted("integer") || is_wanted("number");
        let (found, of_format, fits) = match value {
            Value::Null => ("null", "", false),
            Value::Bool(_) => ("boolean", "", false),
            Value::String(_) => ("string", "", false),
            Value::Array(_) => ("array", "", false),
            Value::Object(_) => ("object", "", false),
            Value::Number(n) => match Num::of(n) {
                Num::Int(_) => ("integer", "int64", is_wanted("number")),
                n => ("number", "float64", is_wanted("integer") && n.is_whole()),
            },
        };
        let fits = fits || is_wanted(found);
        let is_list = matches!(value, Value::String(_) | Value::Array(_));
        let mut outcome = Outcome::default();
        if !is_list && !format.is_empty() && !fits && of_format != format {
            outcome.failed = true;
            self.errors.wrong_type(path, format, of_format);
        } else if !format.is_empty() && !is_number && is_list {
            // Upstream leaves these to the format.
            outcome.passed = 1;
        } else if check(&mut outcome, fits) {
            self.errors.wrong_type(path, wanted, found);
        } else {
            outcome.passed = 1;
        }
        outcome
    }

    /// Of several complaints about a text only the first is made.
    fn text(&mut self, values: &Values, text: &str, path: &Path, outcome: &mut Outcome) {
        work::step(text.len() / 16);
        let length = match (values.max_length, values.min_length) {
            (None, None) => 0,
            _ => i64::try_from(text.chars().count()).unwrap_or(i64::MAX),
        };
        if let Some(most) = values.max_length.filter(|most| length > *most) {
            outcome.failed = true;
            return self.errors.too_long(path, most);
        }
        let value = || quote(text);
        if let Some(least) = values.min_length.filter(|least| length < *least) {
            outcome.failed = true;
            return self
                .errors
                .invalid(path, value, || format!("should be at least {least} chars long"));
        }
        let Some(pattern) = &values.pattern else { return };
        match pattern.is_match(text) {
            Ok(true) => {}
            Ok(false) => {
                outcome.failed = true;
                self.errors
                    .invalid(path, value, || format!("should match '{}'", pattern.as_str()));
            }
            Err(why) => {
                outcome.failed = true;
                let pattern = pattern.as_str();
                self.errors.invalid(path, value, || {
                    format!("should match '{pattern}, but pattern is invalid: {why}'")
                });
            }
        }
    }

    fn number_format(
        &mut self,
        type_name: &str,
        format: &str,
        number: &serde_json::Number,
        path: &Path,
        outcome: &mut Outcome,
    ) {
        let approximate = number.as_f64().unwrap_or_default();
        let is_integer_below = |limit: f64| approximate.fract() == 0.0 && (-limit..limit).contains(&approximate);
        let fits = match (type_name, format) {
            ("integer", "int32") => is_integer_below(-f64::from(i32::MIN)),
            ("integer", _) => number.is_i64() || is_integer_below(-(i64::MIN as f64)),
            (_, "float") => (approximate as f32).is_finite(),
            _ => true,
        };
        if check(outcome, fits) {
            self.errors.out_of_range(path, type_name, format);
        }
    }

    fn number(&mut self, values: &Values, n: Num, path: &Path, outcome: &mut Outcome) {
        let value = || n.to_string();
        if let Some(factor) = values.multiple_of {
            let factor = n.bound(factor);
            match n.is_multiple_of(factor) {
                Some(true) => {}
                Some(false) => {
                    outcome.failed = true;
                    self.errors
                        .invalid(path, value, || format!("should be a multiple of {factor}"));
                }
                None => {
                    outcome.failed = true;
                    self.errors.factor(path, factor);
                }
            }
        }
        if let Some(least) = values.minimum.map(|least| n.bound(least)) {
            let exclusive = values.exclusive_minimum;
            if check(outcome, !least.exceeds(n, exclusive)) {
                let or_equal = if exclusive { "" } else { " or equal to" };
                self.errors
                    .invalid(path, value, || format!("should be greater than{or_equal} {least}"));
            }
        }
        if let Some(most) = values.maximum.map(|most| n.bound(most)) {
            let exclusive = values.exclusive_maximum;
            if check(outcome, !n.exceeds(most, exclusive)) {
                let or_equal = if exclusive { "" } else { " or equal to" };
                self.errors
                    .invalid(path, value, || format!("should be less than{or_equal} {most}"));
            }
        }
    }

    fn items(
        &mut self,
        schema: &Schema,
        values: &Values,
        items: &[Value],
        old: Option<&Old>,
        path: &Path,
        outcome: &mut Outcome,
    ) {
        if let Some(below) = schema.items.as_deref() {
            for (i, item) in items.iter().enumerate() {
                let old = old.and_then(|old| old.item(item));
                outcome.merge(self.node(below, item, old.as_ref(), &Path::Index(path, i)));
            }
        }
        let count = i64::try_from(items.len()).unwrap_or(i64::MAX);
        if let Some(least) = values.min_items.filter(|least| count < *least) {
            outcome.failed = true;
            self.errors.invalid(
                path,
                || count.to_string(),
                || format!("should have at least {least} items"),
            );
        }
        if let Some(most) = values.max_items.filter(|most| count > *most) {
            outcome.failed = true;
            self.errors.too_many(path, items.len(), most);
        }
    }

    /// The values that a schema lists. One that is null is never found, as upstream has it.
    fn listed(&mut self, values: &Values, value: &Value, path: &Path, outcome: &mut Outcome) {
        let listed = &values.one_of_these;
        work::step(listed.len());
        if !listed.is_empty() && check(outcome, listed.iter().any(|one| is_same(value, one))) {
            self.errors.not_supported(path, value, listed);
        }
    }

    fn object(
        &mut self,
        schema: &Schema,
        values: &Values,
        map: &Map<String, Value>,
        old: Option<&Old>,
        path: &Path,
        outcome: &mut Outcome,
    ) {
        let count = i64::try_from(map.len()).unwrap_or(i64::MAX);
        if let Some(least) = values.min_properties.filter(|least| count < *least) {
            outcome.failed = true;
            self.errors.invalid(
                path,
                || count.to_string(),
                || format!("should have at least {least} properties"),
            );
        }
        if let Some(most) = values.max_properties.filter(|most| count > *most) {
            outcome.failed = true;
            self.errors.too_many(path, map.len(), most);
        }
        work::step(map.len() + values.required.len());
        for (name, value) in map {
            if let Some(below) = schema.properties.get(name) {
                outcome.merge(self.member(below, name, value, old, &Path::Key(path, name)));
            } else if schema.closed {
                outcome.failed = true;
                self.errors.not_allowed(path, name);
            } else if let Additional::Of(below) = &schema.additional {
                outcome.merge(self.member(below, name, value, old, &Path::Entry(path, name)));
            }
        }
        for name in values.required.iter().filter(|name| !map.contains_key(*name)) {
            outcome.failed = true;
            self.errors.required(&Path::Entry(path, name));
        }
    }
}

/// Equal after Go's conversion to the type of what is listed, which cuts floats.
fn is_same(value: &Value, listed: &Value) -> bool {
    match (value, listed) {
        (Value::Null, _) => false,
        (Value::Number(a), Value::Number(b)) => match (Num::of(a), Num::of(b)) {
            (Num::Float(a), Num::Int(b)) => a as i64 == b,
            (Num::Int(a), Num::Float(b)) => a as f64 == b,
            (a, b) => a == b,
        },
        _ => value == listed,
    }
}
