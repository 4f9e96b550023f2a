//! Has no code. Every crate with tests names it as a dev-dependency.
//!
//! Cargo unifies features over the selected packages only, so `cargo test -p CRATE` would compile shared dependencies
//! again with fewer features. This crate's manifest turns on what the whole workspace turns on. Release builds do not
//! see it. `one_crate_is_tested_with_the_features_of_the_workspace` in `layering.rs` reports what the manifest lacks.
