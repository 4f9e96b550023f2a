//! The kernel's netfilter, for each component that owns an nftables table.
//!
//! What it is not: it knows no API object and holds no rule of its own.
//!
//! Invariants: every table is of family `inet`; a write is one transaction, so a crash or a cancel leaves all of it or
//! none; the text of [`Name`], [`Data`], [`Family`] and [`Protocol`] is safe in a script, whatever they were made from.
//!
//! Entry points: [`Table`] writes rules through the `nft` program and [`Elements`] over netlink, [`Watch`] reports
//! changes by other programs, [`UnusedChains`] deletes chains late, and [`conntrack`] deletes flows.

pub mod conntrack;
mod elements;
mod names;
pub mod netlink;
mod table;
#[cfg(test)]
mod tests;
mod unused;
mod watch;

pub use elements::{Data, Elements, Value};
pub use names::{Family, Name, Protocol};
pub use table::{Table, remove_table};
pub use unused::UnusedChains;
pub use watch::Watch;

/// Why a table could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The `nft` program could not be run.
    #[error("run nft: {0}")]
    Run(std::io::Error),
    /// The `nft` program failed; these are its first lines.
    #[error("nft: {0}")]
    Nft(String),
    /// The kernel refused a request.
    #[error("nftables: {0}")]
    Netlink(#[from] std::io::Error),
}
