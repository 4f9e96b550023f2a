//! Runs flows and the real clients.

pub use crate::commands::{Printed, WAIT, eventually, tool};
use regex::Regex;
use serde_json::Value;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::LazyLock;
use std::time::Instant;

/// One thing that a user does. Those that are `always` run whatever the filter says.
pub struct Flow {
    pub name: &'static str,
    pub always: bool,
    pub run: fn(&Cluster),
}

pub fn flow(name: &'static str, run: fn(&Cluster)) -> Flow {
    Flow {
        name,
        always: false,
        run,
    }
}

/// The cluster under test: its name, and a kubeconfig that is nobody's.
pub struct Cluster {
    pub name: String,
    pub dir: PathBuf,
}

impl Cluster {
    pub fn new() -> Self {
        let name = format!("e2e-{}", std::process::id());
        let dir = std::env::temp_dir().join(&name);
        std::fs::create_dir_all(&dir).unwrap();
        Cluster { name, dir }
    }

    pub fn kubeconfig(&self) -> PathBuf {
        self.dir.join("kubeconfig")
    }

    /// The binary under test, with arguments; the cluster's name is added.
    pub fn keelson(&self, args: &[&str]) -> Printed {
        Self::keelson_named(&self.name, &self.kubeconfig(), args)
    }

    /// The same, which must succeed; returns its standard output.
    #[track_caller]
    pub fn keelson_ok(&self, args: &[&str]) -> String {
        self.keelson(args).success(&format!("keelson {}", args.join(" ")))
    }

    /// The same for a reader that has gone before the first line, as in `keelson up | head -0`.
    pub fn keelson_unread(&self, args: &[&str]) -> Printed {
        let mut c = Command::new(env!("CARGO_BIN_EXE_keelson"));
        c.args(args)
            .args(["--name", &self.name])
            .env("KUBECONFIG", self.kubeconfig())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = c.spawn().unwrap();
        drop(child.stdout.take());
        Printed::of(child.wait_with_output().unwrap())
    }

    pub fn keelson_named(name: &str, kubeconfig: &Path, args: &[&str]) -> Printed {
        let mut c = Command::new(env!("CARGO_BIN_EXE_keelson"));
        c.args(args).args(["--name", name]).env("KUBECONFIG", kubeconfig);
        Printed::of(c.output().unwrap())
    }

    /// kubectl with the [`words`] of a command line.
    pub fn command(&self, line: &str) -> Command {
        let mut c = Command::new(tool("KUBECTL", "kubectl"));
        c.args(words(line))
            .env("KUBECONFIG", self.kubeconfig())
            .env("HOME", &self.dir);
        c
    }

    /// kubectl, whatever comes of it.
    pub fn try_kubectl(&self, line: &str) -> Printed {
        Printed::of(self.command(line).output().unwrap())
    }

    /// kubectl, which must succeed; returns its standard output.
    pub fn kubectl(&self, line: &str) -> String {
        self.try_kubectl(line).success(&format!("kubectl {line}"))
    }

    /// kubectl with a manifest on its standard input.
    pub fn kubectl_with(&self, line: &str, input: &str) -> String {
        self.try_kubectl_with(line, input).success(&format!("kubectl {line}"))
    }

    pub fn try_kubectl_with(&self, line: &str, input: &str) -> Printed {
        Printed::with_input(self.command(line), input)
    }

    pub fn create(&self, object: &Value) {
        self.kubectl_with("create -f -", &object.to_string());
    }

    /// Repeats kubectl, which must succeed each time, until it prints what is wanted.
    pub fn await_output(&self, line: &str, is_wanted: impl Fn(&str) -> bool) {
        eventually(&format!("kubectl {line}"), WAIT, || {
            let out = self.kubectl(line);
            if is_wanted(&out) { Ok(()) } else { Err(out) }
        });
    }

    /// Repeats kubectl, which may fail at first, until its output contains `text`.
    pub fn await_text(&self, line: &str, text: &str) {
        eventually(&format!("kubectl {line} prints {text:?}"), WAIT, || {
            let p = self.try_kubectl(line);
            if p.out.contains(text) {
                Ok(())
            } else {
                Err(p.out + &p.err)
            }
        });
    }

    /// Runs a package of the Go module `cluster/tests/<module>` against the cluster, in that folder. Go keeps the
    /// program in its cache. It is not optimized, which shortens the first build.
    pub fn go_run(&self, module: &str, package: &str, args: &[&str]) -> Printed {
        let mut go = Command::new(tool("GO", "go"));
        // The flags of `bench/peers/build --quick`, whose compiled packages serve here too.
        go.args(["run", "-trimpath", "-gcflags=all=-N -l -dwarf=false"])
            .args(["-gcflags=std=-dwarf=false", package])
            .args(args)
            .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(module))
            .envs([("CGO_ENABLED", "0"), ("GOGC", "400")])
            .env("KUBECONFIG", self.kubeconfig())
            .envs(["KUBECACHEDIR", "HELM_CACHE_HOME", "HELM_CONFIG_HOME"].map(|name| (name, &self.dir)));
        Printed::of(go.output().unwrap_or_else(|e| panic!("run go: {e}")))
    }

    /// `keelson status -o json`.
    pub fn status(&self) -> Value {
        let p = self.keelson(&["status", "-o", "json"]);
        serde_json::from_str(&p.out).unwrap_or_else(|e| panic!("status: {e}: {}{}", p.out, p.err))
    }

    /// A JSON object of the API.
    pub fn get(&self, what: &str) -> Value {
        serde_json::from_str(&self.kubectl(&format!("get -o json {what}"))).unwrap()
    }
}

/// Splits a command line at spaces. A word that begins with a quote ends at the next one of its kind.
fn words(line: &str) -> impl Iterator<Item = &str> {
    static WORD: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#"'([^']*)'|"([^"]*)"|(\S+)"#).unwrap());
    WORD.captures_iter(line).map(|word| word.extract::<1>().1[0])
}

pub fn run_tool(program: &Path, args: &[&str]) -> Printed {
    Printed::of(
        Command::new(program)
            .args(args)
            .output()
            .unwrap_or_else(|e| panic!("run {}: {e}", program.display())),
    )
}

/// Runs the flows; prints a line each and a closing line in libtest's form.
pub fn run(cluster: Cluster, flows: Vec<Flow>, filter: Option<&str>) -> ExitCode {
    let chosen: Vec<Flow> = flows
        .into_iter()
        .filter(|f| f.always || (filter.is_none_or(|x| f.name.contains(x)) && !crate::commands::is_skipped(f.name)))
        .collect();
    println!("\nrunning {} tests", chosen.len());
    let (mut passed, mut failed) = (0, Vec::new());
    let began = Instant::now();
    for f in &chosen {
        let at = Instant::now();
        let outcome = catch_unwind(AssertUnwindSafe(|| (f.run)(&cluster)));
        let seconds = at.elapsed().as_secs_f64();
        match outcome {
            Ok(()) => {
                passed += 1;
                println!("test {} ... ok ({seconds:.1} s)", f.name);
            }
            Err(_) => {
                failed.push(f.name);
                println!("test {} ... FAILED ({seconds:.1} s)", f.name);
                if f.name == "up" {
                    break;
                }
            }
        }
    }
    if !failed.is_empty() {
        let log = Path::new("/var/lib/keelson")
            .join(&cluster.name)
            .join("log/keelson.log");
        let text = std::fs::read_to_string(log).unwrap_or_default();
        let tail: Vec<&str> = text.lines().rev().take(60).collect();
        println!("last lines of the cluster's log:");
        tail.iter().rev().for_each(|l| println!("  {l}"));
        println!("failures: {}", failed.join(", "));
    }
    let purge = cluster.keelson(&["down", "--purge", "--now"]);
    if !purge.ok && !purge.err.contains("there is no cluster") {
        println!("purge: {}{}", purge.out, purge.err);
    }
    let _ = std::fs::remove_dir_all(&cluster.dir);
    let word = if failed.is_empty() { "ok" } else { "FAILED" };
    println!(
        "\ntest result: {word}. {passed} passed; {} failed; 0 ignored; 0 measured; 0 filtered out; finished in {:.2}s\n",
        failed.len(),
        began.elapsed().as_secs_f64()
    );
    if failed.is_empty() && passed > 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
