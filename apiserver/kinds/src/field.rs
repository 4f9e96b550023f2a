//! A field of an object that is being checked: its value and its path, which is written out only in errors
//! (upstream: apimachinery/pkg/util/validation/field).
use super::internal;
use keelson_machinery::quantity::Quantity;
use keelson_machinery::sparse::NameFilter;
use keelson_machinery::status::FieldError;
use keelson_machinery::tree;
use keelson_upstream::{Features, Gate};
use serde_json::Value;
use std::collections::HashSet;
use std::fmt;

/// What is wrong with an object, within bounds.
pub type Errors = keelson_machinery::status::FieldErrors;

/// Gives its complaints about a text.
pub type TextRule = fn(&str) -> Vec<String>;

#[derive(Clone, Copy)]
enum Step<'p> {
    /// The object itself, with the features of the server that checks it.
    Root(Option<&'p Features>),
    /// `.name`
    Name(&'p str),
    /// `[3]`
    Index(usize),
    /// `[app.kubernetes.io/name]`
    Key(&'p str),
}

/// `'p` is how long the path lives, `'v` the object.
#[derive(Clone, Copy)]
pub struct Field<'p, 'v> {
    pub value: &'v Value,
    names: NameFilter,
    parent: Option<&'p Field<'p, 'v>>,
    step: Step<'p>,
}

impl fmt::Display for Field<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(parent) = self.parent {
            parent.fmt(f)?;
        }
        match self.step {
            Step::Root(_) => Ok(()),
            Step::Name(name) if self.parent.is_none_or(|p| matches!(p.step, Step::Root(_))) => f.write_str(name),
            Step::Name(name) => write!(f, ".{name}"),
            Step::Index(i) => write!(f, "[{i}]"),
            Step::Key(key) => write!(f, "[{key}]"),
        }
    }
}

impl<'p, 'v> Field<'p, 'v> {
    /// The object itself.
    pub fn root(value: &'v Value) -> Self {
        Field {
            value,
            names: NameFilter::ANY,
            parent: None,
            step: Step::Root(None),
        }
    }

    /// Returns the object itself, for rules that depend on feature gates.
    pub fn root_with(features: &'p Features, value: &'v Value) -> Self {
        Field {
            step: Step::Root(Some(features)),
            ..Field::root(value)
        }
    }

    fn features(&self) -> Option<&'p Features> {
        match self.step {
            Step::Root(features) => features,
            _ => self.parent?.features(),
        }
    }

    /// Returns whether a gate is on. All are off below a root without features.
    pub fn has_gate(&self, gate: Gate) -> bool {
        self.features().is_some_and(|features| features.has(gate))
    }

    /// Returns whether the server that checks the object forbids privileged containers.
    pub fn forbids_privileged_containers(&self) -> bool {
        self.features()
            .is_some_and(|features| features.forbids_privileged_containers)
    }

    fn below<'s>(&'s self, value: &'v Value, step: Step<'s>) -> Field<'s, 'v> {
        keelson_machinery::work::step(1);
        Field {
            value,
            names: NameFilter::ANY,
            parent: Some(self),
            step,
        }
    }
    /// The field of that name; its value is null where it is absent.
    pub fn at<'s>(&'s self, name: &'s str) -> Field<'s, 'v> {
        self.below(self.names.get(self.value, name), Step::Name(name))
    }
    /// Returns the same field, prepared to be asked for many names that it lacks.
    pub fn sparse(&self) -> Field<'p, 'v> {
        Field {
            names: NameFilter::of(self.value),
            ..*self
        }
    }
    /// The same place with another value, for what is checked in another form than it has in the object.
    pub fn with(&self, value: &'v Value) -> Field<'p, 'v> {
        Field {
            value,
            names: NameFilter::ANY,
            ..*self
        }
    }
    pub fn items<'s>(&'s self) -> impl DoubleEndedIterator<Item = Field<'s, 'v>> + ExactSizeIterator {
        let items = self.value.as_array().map_or(&[][..], Vec::as_slice).iter().enumerate();
        items.map(|(i, v)| self.below(v, Step::Index(i)))
    }
    /// One item of a list; null where the list is shorter.
    pub fn index<'s>(&'s self, i: usize) -> Field<'s, 'v> {
        self.below(&self.value[i], Step::Index(i))
    }
    /// The entries of a map, each with its key.
    pub fn entries<'s>(&'s self) -> impl Iterator<Item = (&'v str, Field<'s, 'v>)>
    where
        'v: 's,
    {
        tree::entries(self.value).map(|(k, v)| (k.as_str(), self.below(v, Step::Key(k))))
    }
    /// An entry of a map.
    pub fn key<'s>(&'s self, key: &'s str) -> Field<'s, 'v> {
        self.below(&self.value[key], Step::Key(key))
    }

    /// Empty where there is no text.
    pub fn text(&self) -> &'v str {
        tree::text(self.value)
    }
    pub fn int(&self) -> Option<i64> {
        self.value.as_i64()
    }
    pub fn len(&self) -> usize {
        match self.value {
            Value::Array(a) => a.len(),
            Value::Object(o) => o.len(),
            _ => 0,
        }
    }
    pub fn is_true(&self) -> bool {
        self.value.as_bool() == Some(true)
    }
    pub fn is_false(&self) -> bool {
        self.value.as_bool() == Some(false)
    }
    /// Whether a pointer of Go would not be nil.
    pub fn is_set(&self) -> bool {
        !self.value.is_null()
    }
    /// A quantity; what is none was refused when it was decoded, and reads as zero.
    pub fn quantity(&self) -> Quantity {
        match self.value {
            Value::String(s) => Quantity::parse(s.trim()).unwrap_or_default(),
            Value::Number(n) => Quantity::parse(&n.to_string()).unwrap_or_default(),
            _ => Quantity::ZERO,
        }
    }
    /// A quantity as Go prints it.
    pub fn quantity_text(&self) -> String {
        let text = match self.value {
            Value::String(s) => s.clone(),
            Value::Null => "0".to_owned(),
            other => other.to_string(),
        };
        keelson_machinery::quantity::canonicalize(&text).unwrap_or(text)
    }

    fn add(&self, reason: &'static str, message: fmt::Arguments<'_>, errors: &mut Errors) {
        errors.push_with(|| FieldError::new(self.to_string(), reason, message.to_string()));
    }
    pub fn required(&self, why: &str, errors: &mut Errors) {
        errors.push_with(|| FieldError::required(self.to_string(), why));
    }
    pub fn forbidden(&self, why: &str, errors: &mut Errors) {
        errors.push_with(|| FieldError::forbidden(self.to_string(), why));
    }
    pub fn invalid(&self, why: &str, errors: &mut Errors) {
        self.invalid_as(self.value, why, errors);
    }
    /// Invalid, with another value shown than the field's.
    pub fn invalid_as(&self, shown: &Value, why: &str, errors: &mut Errors) {
        errors.push_with(|| FieldError::invalid(self.to_string(), shown, why));
    }
    /// Invalid, with a text that is shown as it is (see [`internal`](super::internal)).
    pub fn invalid_shown(&self, shown: &str, why: &str, errors: &mut Errors) {
        let message = format_args!("Invalid value: {shown}: {why}");
        self.add("FieldValueInvalid", message, errors);
    }
    /// Invalid, shown as upstream's type of that name.
    pub fn invalid_type(&self, kind: &str, why: &str, errors: &mut Errors) {
        let shown = if errors.is_full() {
            String::new()
        } else {
            internal::text(kind, self.value)
        };
        self.invalid_shown(&shown, why, errors);
    }
    /// As it was; else it is shown as upstream's type of that name. One that says nothing is not one that is absent.
    pub fn immutable_type(&self, kind: &str, old: &Value, errors: &mut Errors) {
        if !self.is_set() {
            self.immutable(old, errors);
        } else if old.is_null() || !tree::same_typed(internal::type_id(kind), self.value, old) {
            self.invalid_type(kind, "field is immutable", errors);
        }
    }
    /// A text that is no pointer in Go: there is always one.
    pub fn immutable_text(&self, old: &Value, errors: &mut Errors) {
        if self.text() != tree::text(old) {
            self.invalid_as(&self.text().into(), "field is immutable", errors);
        }
    }
    pub fn not_supported_type(&self, kind: &str, supported: &[&str], errors: &mut Errors) {
        errors.push_with(|| {
            let mut error = FieldError::not_supported(self.to_string(), &Value::Null, supported);
            let shown = format!("Unsupported value: {}", internal::text(kind, self.value));
            error.message = error.message.replacen("Unsupported value: null", &shown, 1);
            error
        });
    }
    pub fn duplicate_type(&self, kind: &str, errors: &mut Errors) {
        errors.push_with(|| FieldError {
            field: self.to_string(),
            reason: "FieldValueDuplicate",
            message: format!("Duplicate value: {}", internal::text(kind, self.value)),
        });
    }
    /// Invalid, where upstream shows no value.
    pub fn wrong(&self, why: &str, errors: &mut Errors) {
        self.add("FieldValueInvalid", format_args!("Invalid value: {why}"), errors);
    }
    /// The checks' complaints about the field's text.
    pub fn each(&self, complaints: Vec<String>, errors: &mut Errors) {
        for why in complaints {
            self.invalid_as(&self.text().into(), &why, errors);
        }
    }
    pub fn duplicate(&self, errors: &mut Errors) {
        errors.push_with(|| FieldError::duplicate(self.to_string(), self.value));
    }
    pub fn not_found(&self, errors: &mut Errors) {
        let name = self.text();
        self.add("FieldValueNotFound", format_args!("Not found: {name:?}"), errors);
    }
    pub fn not_supported(&self, supported: &[&str], errors: &mut Errors) {
        let empty = Value::from("");
        let shown = if self.is_set() { self.value } else { &empty };
        errors.push_with(|| FieldError::not_supported(self.to_string(), shown, supported));
    }
    pub fn too_long(&self, bytes_max: usize, errors: &mut Errors) {
        let message = format_args!("Too long: may not be more than {bytes_max} bytes");
        self.add("FieldValueTooLong", message, errors);
    }
    pub fn too_many(&self, items_max: usize, errors: &mut Errors) {
        let count = self.len();
        let message = format_args!("Too many: {count}: must have at most {items_max} items");
        self.add("FieldValueTooMany", message, errors);
    }

    /// A text that is required. Returns whether it is there.
    pub fn not_empty(&self, errors: &mut Errors) -> bool {
        if self.text().is_empty() {
            self.required("", errors);
        }
        !self.text().is_empty()
    }
    pub fn at_most_bytes(&self, bytes_max: usize, errors: &mut Errors) {
        if self.text().len() > bytes_max {
            self.too_long(bytes_max, errors);
        }
    }
    /// A list or a map that may not be empty.
    pub fn needs_items(&self, why: &str, errors: &mut Errors) {
        if self.len() == 0 {
            self.required(why, errors);
        }
    }
    pub fn at_most_items(&self, items_max: usize, errors: &mut Errors) {
        if self.len() > items_max {
            self.too_many(items_max, errors);
        }
    }
    pub fn forbidden_if_set(&self, why: &str, errors: &mut Errors) {
        if self.is_set() {
            self.forbidden(why, errors);
        }
    }
    /// A text that is not among those `seen`, to which it is added.
    pub fn unique(&self, seen: &mut HashSet<&'v str>, errors: &mut Errors) {
        if !seen.insert(self.text()) {
            self.duplicate(errors);
        }
    }
    /// A text of which `rule` does not complain; an absent one counts as empty.
    pub fn valid(&self, rule: TextRule, errors: &mut Errors) {
        self.each(rule(self.text()), errors);
    }
    pub fn valid_if_set(&self, rule: TextRule, errors: &mut Errors) {
        if self.is_set() {
            self.valid(rule, errors);
        }
    }
    pub fn valid_or_empty(&self, rule: TextRule, errors: &mut Errors) {
        if !self.text().is_empty() {
            self.valid(rule, errors);
        }
    }
    pub fn required_and_valid(&self, rule: TextRule, errors: &mut Errors) {
        if self.not_empty(errors) {
            self.valid(rule, errors);
        }
    }
    /// One of a few words; an absent text counts as the empty word.
    pub fn supported(&self, supported: &[&str], errors: &mut Errors) {
        if !supported.contains(&self.text()) {
            self.not_supported(supported, errors);
        }
    }
    /// Required, and one of a few words.
    pub fn one_of(&self, supported: &[&str], errors: &mut Errors) {
        if self.text().is_empty() {
            self.required("", errors);
        } else {
            self.one_of_if_set(supported, errors);
        }
    }
    pub fn one_of_if_set(&self, supported: &[&str], errors: &mut Errors) {
        if self.is_set() && !supported.contains(&self.text()) {
            self.not_supported(supported, errors);
        }
    }
    pub fn not_negative(&self, errors: &mut Errors) {
        self.at_least(0, "must be greater than or equal to 0", errors);
    }
    /// A number that is `min` or more, where it is set.
    pub fn at_least(&self, min: i64, why: &str, errors: &mut Errors) {
        if self.int().is_some_and(|n| n < min) {
            self.invalid(why, errors);
        }
    }
    pub fn not_negative_fields(&self, names: &[&str], errors: &mut Errors) {
        for name in names {
            self.at(name).not_negative(errors);
        }
    }
    /// A number within the bounds, where it is set.
    pub fn within(&self, min: i64, max: i64, errors: &mut Errors) {
        if self.int().is_some_and(|n| !(min..=max).contains(&n)) {
            self.invalid(&format!("must be between {min} and {max}, inclusive"), errors);
        }
    }
    /// As it was, by upstream's semantic equality.
    pub fn immutable(&self, old: &Value, errors: &mut Errors) {
        if !tree::same(self.value, old) {
            self.invalid("field is immutable", errors);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn paths_are_those_of_upstream() {
        let object = json!({"spec": {"ports": [{"port": -1}], "selector": {"a/b": "c"}}});
        let root = Field::root(&object);
        let spec = root.at("spec");
        let mut errors = Errors::new();
        for port in spec.at("ports").items() {
            port.at("port").not_negative(&mut errors);
            port.at("protocol").one_of(&["TCP"], &mut errors);
        }
        spec.at("selector").key("a/b").invalid("no", &mut errors);
        let shown: Vec<String> = errors.iter().map(ToString::to_string).collect();
        assert_eq!(
            shown,
            [
                "spec.ports[0].port: Invalid value: -1: must be greater than or equal to 0",
                "spec.ports[0].protocol: Required value",
                "spec.selector[a/b]: Invalid value: \"c\": no",
            ]
        );
    }
}
