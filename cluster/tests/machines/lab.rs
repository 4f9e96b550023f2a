//! Labs and their machines: a wrapper of the script `cluster/lab`.

use crate::commands::{Printed, WAIT, eventually, tool};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

/// A command that hangs fails its case after this many seconds.
const COMMAND_TIMEOUT: &str = "300";

/// Calls the script, which must succeed.
pub fn script(args: &[&str]) -> String {
    Printed::of(script_command(args).output().unwrap()).success(&args.join(" "))
}

fn script_command(args: &[&str]) -> Command {
    let mut command = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/lab"));
    command
        .args(args)
        .env("KEELSON_BIN", env!("CARGO_BIN_EXE_keelson"))
        .env("KUBECTL", tool("KUBECTL", "kubectl"));
    command
}

/// A router and the machines added to it. Dropping it destroys them; a panic prints their logs first.
pub struct Lab {
    name: String,
}

impl Lab {
    pub fn new() -> Self {
        Self::with_mtu(1500)
    }

    pub fn with_mtu(mtu: u32) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let pid = std::process::id().to_string();
        let name = format!("test-{pid}-{}", COUNT.fetch_add(1, Ordering::Relaxed));
        script(&["create", &name, "--owner", &pid, "--mtu", &mtu.to_string()]);
        Lab { name }
    }

    /// Boots a new machine, given as `NAME` or `NAME:SUBNET`.
    pub fn add(&self, spec: &str) -> Machine {
        script(&["add", &self.name, spec]);
        self.machine(spec.split(':').next().unwrap())
    }

    /// A machine that exists, such as `router`.
    pub fn machine(&self, name: &str) -> Machine {
        Machine {
            lab: self.name.clone(),
            name: name.to_owned(),
            ip: script(&["ip", &self.name, name]).trim().parse().unwrap(),
            ip6: script(&["ip6", &self.name, name]).trim().parse().unwrap(),
        }
    }

    pub fn print_logs(&self) {
        self.report("logs");
    }

    /// Never panics, because it also runs during a panic.
    fn report(&self, command: &str) {
        let status = script_command(&[command, &self.name]).status();
        if !status.as_ref().is_ok_and(|status| status.success()) {
            println!("lab {command} {}: {status:?}", self.name);
        }
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_logs();
        }
        self.report("destroy");
    }
}

/// A machine of a lab. Its name is its host name, and therefore the name of its node.
#[derive(Clone)]
pub struct Machine {
    lab: String,
    pub name: String,
    pub ip: Ipv4Addr,
    pub ip6: Ipv6Addr,
}

impl Machine {
    pub fn ips(&self) -> [IpAddr; 2] {
        [self.ip.into(), self.ip6.into()]
    }

    /// A program and its arguments, to be run on the machine. `keelson` and `kubectl` are on its PATH.
    pub fn command(&self, args: &[&str]) -> Command {
        script_command(&[&["exec", &self.lab, &self.name], args].concat())
    }

    /// Runs a program, which may fail.
    pub fn try_run(&self, args: &[&str]) -> Printed {
        self.try_run_with(args, "")
    }

    /// Runs a program with text on its standard input.
    pub fn try_run_with(&self, args: &[&str], input: &str) -> Printed {
        Printed::with_input(
            self.command(&[&["timeout", "-v", COMMAND_TIMEOUT], args].concat()),
            input,
        )
    }

    /// Runs a program, which must succeed, and returns its standard output.
    #[track_caller]
    pub fn run(&self, args: &[&str]) -> String {
        self.try_run(args).success(&args.join(" "))
    }

    pub fn try_sh(&self, line: &str) -> Printed {
        self.try_run(&["sh", "-ec", line])
    }

    #[track_caller]
    pub fn sh(&self, line: &str) -> String {
        self.run(&["sh", "-ec", line])
    }

    /// Runs a shell line, which must fail with `message` on its standard error.
    #[track_caller]
    pub fn refuses(&self, line: &str, message: &str) {
        let printed = self.try_sh(line);
        assert!(!printed.ok && printed.err.contains(message), "{line}: {printed:?}");
    }

    /// Repeats a shell line until it succeeds, and returns its standard output.
    pub fn sh_eventually(&self, line: &str) -> String {
        eventually(line, 2 * WAIT, || match self.try_sh(line) {
            Printed { ok: true, out, .. } => Ok(out),
            Printed { out, err, .. } => Err(out + &err),
        })
    }

    #[track_caller]
    pub fn keelson(&self, args: &[&str]) -> String {
        self.run(&[&["keelson"], args].concat())
    }

    /// Only masters have a kubeconfig.
    #[track_caller]
    pub fn kubectl(&self, args: &[&str]) -> String {
        self.run(&[&["kubectl"], args].concat())
    }

    #[track_caller]
    pub fn apply(&self, manifest: impl ToString) {
        let args = ["kubectl", "apply", "--validate=false", "-f", "-"];
        self.try_run_with(&args, &manifest.to_string()).success(&args.join(" "));
    }

    /// `kubectl get -o json`.
    #[track_caller]
    pub fn get(&self, args: &[&str]) -> serde_json::Value {
        serde_json::from_str(&self.kubectl(&[&["get", "-o", "json"], args].concat())).unwrap()
    }

    /// Creates a namespace, and waits until pods can be created in it.
    pub fn create_namespace(&self, name: &str) {
        self.kubectl(&["create", "namespace", name]);
        self.sh_eventually(&format!("kubectl -n {name} get serviceaccount default"));
    }

    /// Runs the line that `keelson token create FLAGS` prints on `master`, and waits until the node is Ready.
    pub fn join(&self, master: &Machine, flags: &[&str]) {
        self.sh(&master.keelson(&[&["token", "create"], flags].concat()));
        master.sh_eventually(&format!("kubectl wait --for=condition=Ready node/{}", self.name));
    }

    /// Where the test finds a file of the running machine.
    pub fn path(&self, absolute: &str) -> PathBuf {
        format!("/proc/{}/root{absolute}", self.control("pid").trim()).into()
    }

    /// Runs a closure in the machine's network. The sockets and threads that it creates stay there.
    pub fn in_network<T: Send>(&self, work: impl FnOnce() -> T + Send) -> T {
        let namespace = std::fs::File::open(format!("/proc/{}/ns/net", self.control("pid").trim())).unwrap();
        let enter_and_work = || {
            nix::sched::setns(&namespace, nix::sched::CloneFlags::CLONE_NEWNET).unwrap();
            work()
        };
        std::thread::scope(|scope| scope.spawn(enter_and_work).join().unwrap())
    }

    /// Drops all its packets silently.
    pub fn cut(&self) {
        self.control("cut");
    }

    pub fn heal(&self) {
        self.control("heal");
    }

    /// Kills all its processes. Only its disk remains.
    pub fn power_off(&self) {
        self.control("off");
    }

    /// Starts the machine again, but not Keelson.
    pub fn boot(&self) {
        self.control("boot");
    }

    fn control(&self, command: &str) -> String {
        script(&[command, &self.lab, &self.name])
    }
}
