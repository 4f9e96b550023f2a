//! The floor of a workload is the rate of a server that does only its input and output, under the same load.
//!
//! That server reads HTTP/2 frames and returns as many bytes as the datastore did, with TLS if the workload has it. It
//! syncs each batch of writes on a quorum, and confirms each batch of linearizable reads with one. It stores nothing.

mod quorum;
mod server;

use crate::load::{Plan, Until, run};
use crate::measure::connections;
use crate::requests::{self as ask, Random};
use crate::socket::SECURE;
use crate::workload::{Wire, Work, Workload};
use quorum::Duty;
use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

/// Measures the floor in operations a second. Watches, leases, mixed loads and lists of several requests have none.
pub fn per_second(workload: &Workload, response_bytes: usize, time: Duration, dir: &Path) -> io::Result<Option<f64>> {
    let duty = match workload.work {
        Work::Put { .. } | Work::Update { .. } | Work::Create { .. } => Duty::Sync,
        Work::Get { serializable: true } => Duty::None,
        Work::Get { .. } | Work::List | Work::ListStream | Work::Page { .. } | Work::Count => Duty::Confirm,
        _ => return Ok(None),
    };
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let has_tls = workload.data.wire != Wire::Plain;
    let plan = Plan {
        addresses: vec![format!(
            "{}{}",
            if has_tls { SECURE } else { "" },
            listener.local_addr()?
        )],
        path: ask::PUT,
        connections: connections(workload.outstanding),
        outstanding: workload.outstanding,
        until: Until::Elapsed(time),
    };
    let settings = server::Settings {
        connections: plan.connections,
        tls: has_tls.then(server::tls_config).transpose()?,
        response_bytes,
    };
    std::thread::scope(|scope| {
        let leader = quorum::Leader::start(scope, workload.data.members, duty, dir)?;
        let serving = scope.spawn(move || server::serve(listener, &settings, leader));
        let mut random = Random::new(11);
        let outcome = run(&plan, |number, message| {
            let key = random.below(workload.data.keys);
            match workload.work {
                Work::Put { value } => ask::put(key, ask::value(number, value), message),
                Work::Update { value } | Work::Create { value } => {
                    ask::update(key, ask::value(number, value), 1, message)
                }
                _ => ask::get(key, false, message),
            }
        });
        serving
            .join()
            .map_err(|_| io::Error::other("the floor's server has panicked"))??;
        Ok(Some(outcome?.per_second()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue;

    #[test]
    fn every_kind_of_floor_answers_its_load() {
        let dir = tempfile::tempdir().unwrap();
        for (name, response_bytes) in [
            ("put-1x1", 30),
            ("tls-put-3x1000", 30),
            ("get-linearizable-3x64", 300),
            ("tls-list-100000", 5 << 20),
        ] {
            let workload = catalogue::all().find(|workload| workload.name == name).unwrap();
            let rate = per_second(workload, response_bytes, Duration::from_millis(50), dir.path());
            assert!(rate.unwrap().unwrap() > 0.0, "{name}");
        }
    }
}
