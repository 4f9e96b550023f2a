//! Certificates in many forms, made by `forms`, and Go as their judge and as the other side of each connection.
// Two suites include this file, and each uses a part.
#![allow(dead_code)]

use base64::prelude::{BASE64_STANDARD, Engine};
use serde::Deserialize;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(120);

/// One form, and whether Go accepts it from a server and from a client.
#[derive(Clone, Debug, Deserialize)]
pub struct Form {
    pub name: String,
    pub server: bool,
    pub client: bool,
}

/// What a server gave to Go's client.
#[derive(Debug, Deserialize)]
pub struct Response {
    /// 0 if there was no response.
    pub status: u16,
    pub body: String,
    /// The common name of the server's certificate, which is the name of its form.
    pub shown: String,
}

pub struct Judge {
    pub forms: Vec<Form>,
    own_files: tempfile::TempDir,
    process: RefCell<(Child, BufReader<ChildStdout>)>,
}

/// Polls until `look` finds something.
pub fn wait_for<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < end, "waited in vain for {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

fn run(command: &mut Command) {
    let out = command.output().unwrap();
    assert!(
        out.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&out.stderr)
    );
}

/// The directory with the forms and the judge's program, made once for each run of a suite.
fn prepared() -> &'static Path {
    static DIR: LazyLock<PathBuf> = LazyLock::new(|| {
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(concat!("certificates-", env!("CARGO_CRATE_NAME")));
        let here = std::env::current_dir().unwrap().join("tests/certificates");
        // There is none on the first run.
        let _ = std::fs::remove_dir_all(&dir);
        std::fs::create_dir_all(&dir).unwrap();
        run(Command::new(here.join("forms")).arg(&dir));
        let mut go = Command::new(std::env::var_os("GO").unwrap_or_else(|| "go".into()));
        go.args(["build", "-trimpath", "-gcflags=std=-dwarf=false", "-o"])
            .arg(dir.join("judge"));
        run(go.arg("judge.go").current_dir(here).env("CGO_ENABLED", "0"));
        dir
    });
    &DIR
}

impl Judge {
    /// Its servers listen on `address`, in the network namespace of the calling thread.
    pub fn start(address: &str) -> Judge {
        let dir = prepared();
        let mut command = Command::new(dir.join("judge"));
        command
            .arg(dir)
            .arg(address)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap());
        let forms: Vec<Form> = serde_json::from_value(next_line(&mut output)).unwrap();
        for verdict in [(true, true), (true, false), (false, true), (false, false)] {
            assert!(
                forms.iter().any(|form| (form.server, form.client) == verdict),
                "{forms:?}"
            );
        }
        Judge {
            forms,
            own_files: tempfile::tempdir().unwrap(),
            process: RefCell::new((child, output)),
        }
    }

    /// The forms for a user that needs a process for each: all with `KEELSON_TEST_ALL`, else the most telling.
    pub fn sample(&self) -> Vec<Form> {
        let is_all = std::env::var_os("KEELSON_TEST_ALL").is_some();
        let some = ["p521", "rsa1024", "self-signed", "version-1", "expired"];
        self.forms
            .iter()
            .filter(|form| is_all || some.contains(&&*form.name))
            .cloned()
            .collect()
    }

    /// The authorities of all forms.
    pub fn roots(&self) -> String {
        self.path("roots.crt").display().to_string()
    }

    /// `FORM/tls.crt`, `FORM/tls.key`, or `FORM/tls.csr`.
    pub fn path(&self, name: &str) -> PathBuf {
        prepared().join(name)
    }

    /// A file as the API carries bytes.
    pub fn base64(&self, name: &str) -> String {
        BASE64_STANDARD.encode(std::fs::read(self.path(name)).unwrap())
    }

    /// Writes a file and returns its path.
    pub fn write(&self, name: &str, content: &Value) -> String {
        let path = self.own_files.path().join(name);
        std::fs::write(&path, content.to_string()).unwrap();
        path.display().to_string()
    }

    fn send(&self, command: &Value) -> Value {
        let (child, output) = &mut *self.process.borrow_mut();
        writeln!(child.stdin.as_mut().unwrap(), "{command}").unwrap();
        next_line(output)
    }

    /// Starts an HTTPS server with this form, and returns its port.
    pub fn serve(&self, form: &str) -> u64 {
        self.send(&json!({"verb": "serve", "form": form})).as_u64().unwrap()
    }

    /// A new server for each form.
    pub fn serve_all(&self) -> Vec<(&Form, u64)> {
        self.forms.iter().map(|form| (form, self.serve(&form.name))).collect()
    }

    /// Starts a proxy that tunnels to loopback, and returns its port.
    pub fn proxy(&self) -> u64 {
        self.send(&json!({"verb": "proxy"})).as_u64().unwrap()
    }

    /// Waits for a request whose path has `marked`, or for a failed handshake, and returns whether it was the request.
    pub fn is_reached(&self, what: &str, port: u64) -> bool {
        let outcome = || self.send(&json!({"verb": "outcome", "port": port}));
        wait_for(what, || outcome().as_str().map(|outcome| outcome == "reached"))
    }

    /// Fails unless `user` has trusted exactly the servers that Go trusts.
    pub fn assert_trusted(&self, user: &str, servers: &[(&Form, u64)]) {
        let differs = |(form, port): &&(&Form, u64)| {
            self.is_reached(&format!("{user} to call {}", form.name), *port) != form.server
        };
        let wrong: Vec<_> = servers.iter().filter(differs).collect();
        assert!(wrong.is_empty(), "{user} differs from Go about {wrong:?}");
    }

    /// A request by Go's client: `url`, and any of `form` for its certificate, `method`, `body`, `headers` and `sni`.
    pub fn call(&self, request: &Value) -> Response {
        serde_json::from_value(self.send(request)).unwrap()
    }
}

fn next_line(output: &mut BufReader<ChildStdout>) -> Value {
    let mut line = String::new();
    output.read_line(&mut line).unwrap();
    serde_json::from_str(&line).unwrap()
}

impl Drop for Judge {
    fn drop(&mut self) {
        // It ends with its input.
        let _ = self.process.get_mut().0.wait();
    }
}
