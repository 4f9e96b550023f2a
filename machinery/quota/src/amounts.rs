//! Lists of quantities by name, and their arithmetic.
use keelson_machinery::quantity::{Format, Quantity};
use keelson_pods::Amount;
use serde_json::Value;
use std::collections::BTreeMap;

/// Quantities by name. Two lists are equal if names and values are, in whatever format they were written.
#[derive(Clone, Debug, Default)]
pub struct Amounts(BTreeMap<String, Amount>);

impl PartialEq for Amounts {
    fn eq(&self, other: &Self) -> bool {
        self.names().eq(other.names()) && self.iter().all(|(name, amount)| other.quantity(name) == amount.0)
    }
}

impl<'a> FromIterator<(&'a str, Amount)> for Amounts {
    fn from_iter<I: IntoIterator<Item = (&'a str, Amount)>>(all: I) -> Self {
        let mut sum = Amounts::default();
        all.into_iter().for_each(|(name, amount)| sum.add(name, amount));
        sum
    }
}

impl Amounts {
    /// Reads a ResourceList. The API server validates quantities, so one that does not parse is skipped.
    pub fn read(list: &Value) -> Self {
        let parse = |value: &Value| match value {
            Value::String(text) => Quantity::parse_with_format(text.trim()).ok(),
            number => Quantity::parse_with_format(&number.to_string()).ok(),
        };
        let entries = list.as_object().into_iter().flatten();
        entries
            .filter_map(|(name, value)| Some((name.as_str(), parse(value)?)))
            .collect()
    }

    /// Writes a ResourceList.
    pub fn to_json(&self) -> Value {
        self.names().map(|name| (name, self.text(name))).collect()
    }

    /// The entries in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Amount)> {
        self.0.iter().map(|(name, amount)| (name.as_str(), *amount))
    }

    /// The names in order.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// Whether there is no entry.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The entry of this name.
    pub fn get(&self, name: &str) -> Option<Amount> {
        self.0.get(name).copied()
    }

    /// The quantity of this name, or zero.
    pub fn quantity(&self, name: &str) -> Quantity {
        self.get(name).map_or(Quantity::ZERO, |amount| amount.0)
    }

    /// The quantity of this name, or zero, in canonical form.
    pub fn text(&self, name: &str) -> String {
        self.get(name)
            .map_or_else(|| "0".into(), |(quantity, format)| quantity.to_text(format))
    }

    /// Adds to one entry. A sum keeps the format of its first term that is not zero.
    pub fn add(&mut self, name: &str, amount: Amount) {
        match self.0.get_mut(name) {
            Some(sum) if sum.0.is_zero() => *sum = amount,
            Some(sum) => sum.0 = sum.0 + amount.0,
            None => {
                self.0.insert(name.to_owned(), amount);
            }
        }
    }

    /// Adds a whole number to one entry.
    pub fn add_count(&mut self, name: &str, count: i64) {
        self.add(name, (Quantity::from_units(count), Format::DecimalSi));
    }

    /// Adds all entries of another list.
    pub fn add_all(&mut self, other: &Amounts) {
        other.iter().for_each(|(name, amount)| self.add(name, amount));
    }

    /// The entries that are larger here than in `other`, and by how much.
    #[must_use]
    pub fn excess_over(&self, other: &Amounts) -> Amounts {
        let differences = self
            .iter()
            .map(|(name, (quantity, format))| (name, (quantity - other.quantity(name), format)));
        differences.filter(|(_, amount)| amount.0 > Quantity::ZERO).collect()
    }

    /// The entries whose names `mask` has too.
    #[must_use]
    pub fn masked_by(&self, mask: &Amounts) -> Amounts {
        self.iter().filter(|(name, _)| mask.get(name).is_some()).collect()
    }
}
