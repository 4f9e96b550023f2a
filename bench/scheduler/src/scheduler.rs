//! A scheduler as a process.

use keelson_bench_apiserver::client::Target;
use keelson_bench_apiserver::pki::Keys;
use keelson_bench_load::process::{self, Usage, free_ports};
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// Both sides get these. Client limits are out of the way.
const FLAGS: [&str; 5] = [
    "--leader-elect=false",
    "--kube-api-qps=100000",
    "--kube-api-burst=100000",
    "--bind-address=127.0.0.1",
    "--authorization-always-allow-paths=/metrics",
];
/// A scheduler is idle when it uses less than a tenth of a core for this long.
const IDLE: Duration = Duration::from_millis(400);
const IDLE_LOOKS_MAX: usize = 1_000;

/// Killed when dropped.
pub struct Scheduler {
    child: Child,
    dir: PathBuf,
    port: Target,
}

impl Scheduler {
    pub fn start(command: &mut Command, server: &Target, keys: &Keys, dir: &Path) -> io::Result<Scheduler> {
        let kubeconfig = dir.join("kubeconfig");
        std::fs::write(&kubeconfig, keys.kubeconfig(server))?;
        let mut port = server.clone();
        port.address.set_port(free_ports(1)?[0]);
        command.arg("--kubeconfig").arg(kubeconfig).args(FLAGS);
        command.arg(format!("--secure-port={}", port.address.port()));
        command.arg("--tls-cert-file").arg(keys.file("server.crt"));
        command.arg("--tls-private-key-file").arg(keys.file("server.key"));
        let log = File::create(dir.join("scheduler.log"))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        Ok(Scheduler {
            child: command.spawn()?,
            dir: dir.to_owned(),
            port,
        })
    }

    /// Fails with the end of the log if the process has ended.
    pub fn usage(&mut self) -> io::Result<Usage> {
        if let Some(status) = self.child.try_wait()? {
            let log = std::fs::read_to_string(self.dir.join("scheduler.log"))?;
            let last = log.lines().last().unwrap_or_default();
            return Err(io::Error::other(format!("the scheduler ended ({status}): {last}")));
        }
        process::usage([self.child.id()].into_iter(), &self.dir)
    }

    /// What the process has used by the time that it is idle.
    pub fn settled(&mut self) -> io::Result<Usage> {
        for _ in 0..IDLE_LOOKS_MAX {
            let before = self.usage()?;
            std::thread::sleep(IDLE);
            let after = self.usage()?;
            if after.since(before).cpu_seconds < IDLE.as_secs_f64() / 10.0 {
                return Ok(after);
            }
        }
        Err(io::Error::other("the scheduler does not become idle"))
    }

    /// Over HTTP/1, since kube-scheduler ends the HTTP/2 connection of an anonymous client.
    fn metrics(&self) -> io::Result<String> {
        let (mut config, address) = ((*self.port.tls).clone(), self.port.address);
        config.alpn_protocols.clear();
        let tls = rustls::ClientConnection::new(config.into(), address.ip().into()).map_err(io::Error::other)?;
        let (mut stream, mut page) = (
            rustls::StreamOwned::new(tls, TcpStream::connect(address)?),
            String::new(),
        );
        stream.sock.set_read_timeout(Some(Duration::from_secs(60)))?;
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut page)?;
        Ok(page)
    }

    /// How many decisions the scheduler has made, and the seconds that they took by its own account.
    pub fn decisions(&self) -> io::Result<(f64, f64)> {
        let page = self.metrics()?;
        let read = |part: &str| {
            let name = format!("scheduler_scheduling_algorithm_duration_seconds_{part} ");
            let value = page.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok());
            value.ok_or_else(|| io::Error::other(format!("the metrics lack {name}")))
        };
        Ok((read("count")?, read("sum")?))
    }
}

impl Drop for Scheduler {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
