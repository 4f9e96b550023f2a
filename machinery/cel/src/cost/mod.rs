//! What expressions cost, in upstream's unit of about 50 ns: before they run, as a range, and while they do.
//!
//! The figures are part of the API. A definition whose rules may cost too much is refused, so that both must agree with
//! upstream's (cel-go, checker/cost.go, interpreter/runtimecost.go; apiserver, pkg/cel/library/cost.go).
mod actual;
mod calls;
mod estimate;
mod range;
mod sizes;

pub use actual::{Price, price, result_cost};
pub use estimate::estimate;
pub use range::Range;

/// Of a variable, a field or an item.
pub const ACCESS: u64 = 1;
pub const NEW_LIST: u64 = 10;
pub const NEW_MAP: u64 = 30;
pub const NEW_OBJECT: u64 = 40;
/// For each character or byte that is looked at.
pub const TEXT: f64 = 0.1;
/// For each character of a regular expression, times what the text costs.
pub const REGEX: f64 = 0.25;
