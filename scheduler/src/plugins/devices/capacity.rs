//! How much of a device's capacities a request takes, when several claims share the device.
use crate::plugins::stored::api_structs;
use keelson_machinery::quantity::{Format, Quantity};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A quantity, with the format in which it is written.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
#[serde(try_from = "String", into = "String")]
pub struct Amount {
    pub quantity: Quantity,
    format: Format,
}

/// Amounts by the name of a capacity.
pub type Amounts = BTreeMap<String, Amount>;

impl Default for Amount {
    fn default() -> Self {
        Amount {
            quantity: Quantity::ZERO,
            format: Format::DecimalSi,
        }
    }
}

impl TryFrom<String> for Amount {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Quantity::parse_with_format(&text).map(|(quantity, format)| Amount { quantity, format })
    }
}

impl From<Amount> for String {
    fn from(amount: Amount) -> String {
        amount.quantity.to_text(amount.format)
    }
}

api_structs! {
    /// A capacity of a device, or a counter.
    pub struct Capacity {
        pub value: Amount,
        request_policy: RequestPolicy,
    }

    struct RequestPolicy {
        default: Option<Amount>,
        valid_values: Vec<Amount>,
        valid_range: Option<Range>,
    }

    struct Range {
        min: Amount,
        max: Option<Amount>,
        step: Option<Amount>,
    }
}

impl Range {
    /// Returns the smallest amount of the range that covers the request.
    fn round_up(&self, requested: Amount) -> Option<Amount> {
        let rounded = match self.step {
            _ if requested.quantity < self.min.quantity => self.min,
            None => requested,
            Some(step) => {
                let minimum = self.min.quantity.value();
                let excess = requested.quantity.value().abs_diff(minimum);
                let excess = excess.checked_next_multiple_of(step.quantity.value().try_into().ok()?)?;
                Amount {
                    quantity: Quantity::from_units(minimum.checked_add_unsigned(excess)?),
                    ..step
                }
            }
        };
        self.max
            .is_none_or(|max| rounded.quantity <= max.quantity)
            .then_some(rounded)
    }
}

impl Capacity {
    /// Returns what a request takes, or `None` if not even an unused device could give it.
    fn charge(&self, requested: Option<Amount>) -> Option<Amount> {
        let policy = &self.request_policy;
        let charged = match (requested, &policy.valid_range, policy.valid_values.as_slice()) {
            (None, ..) => policy.default.unwrap_or(self.value),
            (Some(requested), Some(range), _) => range.round_up(requested)?,
            (Some(requested), None, []) => requested,
            (Some(requested), None, values) => *values.iter().find(|value| value.quantity >= requested.quantity)?,
        };
        // A negative amount would make room for others.
        (Quantity::ZERO..=self.value.quantity)
            .contains(&charged.quantity)
            .then_some(charged)
    }
}

/// Returns what a request takes of each capacity of a device, or `None` if the device does not suit it.
pub fn share(capacities: &BTreeMap<String, Capacity>, requested: &Amounts) -> Option<Amounts> {
    if !requested.keys().all(|name| capacities.contains_key(name)) {
        return None;
    }
    let charge =
        |(name, capacity): (&String, &Capacity)| Some((name.clone(), capacity.charge(requested.get(name).copied())?));
    capacities.iter().map(charge).collect()
}

/// Returns the sum of shares.
pub fn total<'a>(shares: impl Iterator<Item = &'a Amounts>) -> Amounts {
    let mut sums = Amounts::new();
    for (name, amount) in shares.flatten() {
        let sum = sums.entry(name.clone()).or_default();
        sum.quantity = sum.quantity.saturating_add(amount.quantity);
    }
    sums
}

/// Returns whether the capacities of a device cover these amounts.
pub fn covers(capacities: &BTreeMap<String, Capacity>, amounts: &Amounts) -> bool {
    let is_covered = |(name, amount): (&String, &Amount)| {
        capacities
            .get(name)
            .is_none_or(|capacity| amount.quantity <= capacity.value.quantity)
    };
    amounts.iter().all(is_covered)
}
