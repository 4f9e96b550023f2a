//! What the scrub costs the clients, and how long a repair takes. etcd has neither.

use crate::load::{Outcome, Until};
use crate::target::Cluster;
use crate::upkeep::load;
use crate::workload::{Figure, Sample, Site};
use crate::{fill, measure};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

const WAIT_MAX: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(100);
/// The scrub begins a second after the start.
const WARM_UP: Duration = Duration::from_secs(2);
const SCRUBBED: &str = "keelson_datastore_last_scrub_timestamp_seconds";

/// Returns whether a metric of the first member is other than 0.
fn is_set(cluster: &Cluster, metric: &str) -> io::Result<bool> {
    let mut socket = std::net::TcpStream::connect(cluster.address())?;
    socket.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
    let mut page = String::new();
    socket.read_to_string(&mut page)?;
    let value = page.lines().find_map(|line| line.strip_prefix(metric));
    value
        .map(|value| value.trim() != "0")
        .ok_or_else(|| io::Error::new(io::ErrorKind::Unsupported, format!("there is no metric {metric}")))
}

fn wait_until_set(cluster: &Cluster, metric: &str) -> io::Result<()> {
    let began = Instant::now();
    while !is_set(cluster, metric)? {
        if began.elapsed() > WAIT_MAX {
            return Err(io::Error::other(format!("{metric} stays 0")));
        }
        std::thread::sleep(POLL);
    }
    Ok(())
}

/// Returns members that hold the workload's data and are stopped.
fn filled(site: &Site<'_>) -> io::Result<Cluster> {
    let mut cluster = Cluster::start(site.kind, site.workload.data.members, site.dir)?;
    is_set(&cluster, SCRUBBED)?;
    fill::fill(&cluster, &site.workload.data)?;
    cluster.wait_until_quiet()?;
    cluster.stop()?;
    Ok(cluster)
}

/// Compares puts during the scrub after a start with the same puts after it.
pub fn during_scrub(site: &Site<'_>) -> io::Result<Sample> {
    let mut cluster = filled(site)?;
    cluster.run()?;
    let began = Instant::now();
    // A start also fills the value cache, which is not what this row measures. The scrub is light enough to count as quiet.
    cluster.wait_until_quiet()?;
    load(&cluster, Until::Elapsed(WARM_UP))?;
    let before = cluster.usage()?;
    let meanwhile = load(&cluster, Until::Elapsed(site.time))?;
    let used = cluster.usage()?.since(before);
    if is_set(&cluster, SCRUBBED)? {
        return Err(io::Error::other("the scrub ended before the load: lower --seconds"));
    }
    wait_until_set(&cluster, SCRUBBED)?;
    let took = began.elapsed();
    load(&cluster, Until::Elapsed(WARM_UP))?;
    let undisturbed = load(&cluster, Until::Elapsed(site.time))?.us(0.99);
    let figures = vec![
        Figure::cost("p99 undisturbed", "us", undisturbed),
        Figure::cost(
            "p99 meanwhile over undisturbed",
            "x",
            meanwhile.us(0.99) / undisturbed.max(1.0),
        ),
        Figure::cost("the upkeep took", "ms", took.as_secs_f64() * 1e3),
    ];
    Ok(Sample {
        figures,
        ..measure::sample(&meanwhile, used)
    })
}

/// Flips a bit in the first member's largest table, and times the repair from the moment that the scrub finds it.
pub fn repair(site: &Site<'_>) -> io::Result<Sample> {
    let mut cluster = filled(site)?;
    // This start removes any table that the kill has left unfinished.
    cluster.run()?;
    let mut tables = Vec::new();
    for entry in fs::read_dir(site.dir.join("m0/state"))? {
        let entry = entry?;
        tables.push((entry.metadata()?.len(), entry.path()));
    }
    let (size, path) = tables.into_iter().max().ok_or(io::ErrorKind::NotFound)?;
    let table = File::options().read(true).write(true).open(path)?;
    let mut byte = [0];
    table.read_exact_at(&mut byte, size / 2)?;
    table.write_all_at(&[byte[0] ^ 1], size / 2)?;

    wait_until_set(&cluster, "keelson_datastore_damaged")?;
    let before = cluster.usage()?;
    let began = Instant::now();
    wait_until_set(&cluster, "keelson_datastore_repairs_total")?;
    let outcome = Outcome {
        calls: 1,
        elapsed: began.elapsed(),
        ..Outcome::default()
    };
    Ok(Sample {
        figures: vec![Figure::cost("the repair took", "s", outcome.elapsed.as_secs_f64())],
        ..measure::sample(&outcome, cluster.usage()?.since(before))
    })
}
