//! Pressure stall information: for how long tasks have waited for CPU, memory or I/O.
use serde::Serialize;

/// The resources for which the kernel measures pressure.
pub const RESOURCES: [&str; 3] = ["cpu", "memory", "io"];

/// The waiting for one resource.
#[derive(Debug, Serialize)]
pub struct Pressure {
    /// At least one task has waited.
    pub some: Stalls,
    /// All tasks have waited at once.
    pub full: Stalls,
}

/// The time of waiting: in percent of the last 10, 60 and 300 seconds, and its sum in microseconds.
#[derive(Debug, Default, Serialize)]
pub struct Stalls {
    avg10: f64,
    avg60: f64,
    avg300: f64,
    pub total: u64,
}

impl Stalls {
    fn parse(text: &str, kind: &str) -> Option<Stalls> {
        let line = text.lines().find_map(|line| line.strip_prefix(kind))?;
        let value = |prefix: &str| line.split(' ').find_map(|field| field.strip_prefix(prefix));
        Some(Stalls {
            avg10: value("avg10=")?.parse().ok()?,
            avg60: value("avg60=")?.parse().ok()?,
            avg300: value("avg300=")?.parse().ok()?,
            total: value("total=")?.parse().ok()?,
        })
    }
}

impl Pressure {
    /// Reads a file such as `cpu.pressure`. Kernels before 5.13 have no line `full` for the CPU.
    pub fn parse(text: &str) -> Option<Pressure> {
        Some(Pressure {
            some: Stalls::parse(text, "some")?,
            full: Stalls::parse(text, "full").unwrap_or_default(),
        })
    }

    /// Returns the pressure of the whole machine.
    pub fn of_machine(resource: &str) -> Option<Pressure> {
        Pressure::parse(&std::fs::read_to_string(format!("/proc/pressure/{resource}")).ok()?)
    }
}
