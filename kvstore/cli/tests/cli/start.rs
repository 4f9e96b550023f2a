//! The program as people run it: started, used by a real etcdctl, ended by signals.

use crate::program;
use rustix::process::Signal;

use program::{Member, READY, free_port};
use std::net::TcpListener;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn a_member_serves_a_real_client_and_keeps_what_it_was_told() {
    let mut member = Member::plain(&[]);
    assert_eq!(member.ctl(&["put", "a", "b"]), "OK\n");
    member.kill(Signal::TERM);
    assert_eq!(member.end().signal(), Some(15));
    let dir = std::mem::replace(&mut member.dir, tempfile::tempdir().unwrap());
    std::fs::remove_file(dir.path().join("log")).unwrap();
    let member = Member::start_in(dir, "http", &[]).ready();
    assert_eq!(member.ctl(&["get", "a"]), "a\nb\n");
    assert_eq!(member.line("starting an etcd server")["member-initialized"], true);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn a_normal_start_and_stop_logs_no_error_and_what_tools_look_for() {
    let mut member = Member::plain(&["--log-level", "debug"]);
    member.ctl(&["put", "a", "b"]);
    member.kill(Signal::INT);
    assert_eq!(member.end().signal(), Some(2));
    for line in member.lines() {
        let level = line["level"].as_str().unwrap();
        assert!(["debug", "info", "warn"].contains(&level), "{line}");
        let ts = line["ts"].as_str().unwrap();
        assert_eq!((ts.len(), ts.as_bytes()[26]), (27, b'Z'), "{ts}");
        let caller = line["caller"].as_str().unwrap();
        assert!(caller.contains(".rs:"), "{caller}");
    }
    let banner = member.line("starting an etcd server");
    assert_eq!(banner["etcd-version"], "3.7.3");
    assert_eq!(banner["listen-client-urls"], serde_json::json!([member.client]));
    assert_eq!(
        (&banner["election-timeout"], &banner["quota-backend-bytes"]),
        (&"1s".into(), &(2_u64 << 30).into())
    );
    for message in [
        "Running: ",
        "Initialize and start etcd server",
        READY,
        "serving client traffic insecurely; this is strongly discouraged!",
        "received signal; shutting down",
        "closing etcd server",
        "closed etcd server",
    ] {
        member.line(message);
    }
}

#[test]
fn logs_go_where_they_are_sent_in_the_form_that_is_asked_for() {
    let member = Member::plain(&["--log-outputs", "a.log,stderr", "--log-format", "console"]);
    let file = std::fs::read_to_string(member.dir.path().join("a.log")).unwrap();
    let ready = file.lines().find(|l| l.contains(READY)).unwrap();
    let columns: Vec<&str> = ready.split('\t').collect();
    assert_eq!((columns[1], columns[3]), ("info", READY), "{ready}");
    assert!(member.log().contains(ready));
}

#[test]
fn errors_end_the_process_with_a_message() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let metrics = format!("http://{}", taken.local_addr().unwrap());
    let mut member = Member::start("http", &["--listen-metrics-urls", &metrics]);
    assert_eq!(member.end().code(), Some(1));
    let line = member.line("failed to start etcd");
    assert_eq!(line["level"], "fatal");
    let error = line["error"].as_str().unwrap();
    assert!(error.contains(&taken.local_addr().unwrap().to_string()), "{error}");
    assert!(error.to_lowercase().contains("address already in use"), "{error}");
}

#[test]
fn the_folder_of_an_etcd_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    let member = dir.path().join("data/member");
    std::fs::create_dir_all(member.join("snap")).unwrap();
    std::fs::write(member.join("snap/db"), "").unwrap();
    let mut member = Member::start_in(dir, "http", &[]);
    assert_eq!(member.end().code(), Some(1));
    let line = member.line("failed to start etcd");
    let told = line["error"].as_str().unwrap();
    assert!(told.contains("holds the database of an etcd"), "{line}");
    assert_eq!(std::fs::read_dir(member.dir.path().join("data")).unwrap().count(), 1);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn certificates_made_by_the_member_serve_a_real_client() {
    let member = Member::start("https", &["--auto-tls", "--tls-min-version", "TLS1.3"]).ready();
    let cert = member.dir.path().join("data/fixtures/client/cert.pem");
    let cert = cert.to_string_lossy();
    assert_eq!(member.ctl(&["--cacert", &cert, "put", "a", "b"]), "OK\n");
    assert_eq!(member.ctl(&["--insecure-skip-tls-verify", "get", "a"]), "a\nb\n");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn a_file_sets_everything() {
    let dir = tempfile::tempdir().unwrap();
    let (client, peer) = (free_port(), free_port());
    let file = format!(
        "name: fromfile\ndata-dir: data\nlisten-client-urls: http://127.0.0.1:{client}\n\
         advertise-client-urls: http://127.0.0.1:{client}\nlisten-peer-urls: http://127.0.0.1:{peer}\n\
         initial-advertise-peer-urls: http://127.0.0.1:{peer}\ninitial-cluster: fromfile=http://127.0.0.1:{peer}\n"
    );
    std::fs::write(dir.path().join("etcd.yaml"), file).unwrap();
    let mut member = Member::start_in(dir, "http", &["--config-file", "etcd.yaml"]);
    member.wait_for(READY);
    member.client = format!("http://127.0.0.1:{client}");
    assert!(member.ctl(&["member", "list"]).contains("fromfile"));
    member.line("loaded server configuration, other configuration command line flags");
}

/// Whoever restarts what has failed must not restart it for ever.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn a_member_that_is_removed_ends_well_and_so_does_every_other_start_of_it() {
    let peers = ["m1", "m2"].map(|name| (name, format!("http://127.0.0.1:{}", free_port())));
    let cluster = peers.each_ref().map(|(name, url)| format!("{name}={url}")).join(",");
    let start = |(name, url): &(&str, String), dir| {
        let mut args = vec!["--name", name, "--initial-cluster", &cluster];
        args.extend(["--listen-peer-urls", url, "--initial-advertise-peer-urls", url]);
        args.push("--strict-reconfig-check=false");
        Member::start_in(dir, "http", &args)
    };
    let mut members = peers.each_ref().map(|peer| start(peer, tempfile::tempdir().unwrap()));
    members.iter_mut().for_each(|member| member.wait_for(READY));
    let [stays, goes] = &mut members;
    let listed = stays.ctl(&["member", "list"]);
    let id = listed.lines().find(|line| line.contains(", m2, ")).unwrap();
    let id = id.split(',').next().unwrap();
    stays.ctl(&["member", "remove", id]);
    assert_eq!(goes.end().code(), Some(0), "{}", goes.log());
    let told = goes.line("server error");
    let why = "the member has been permanently removed from the cluster";
    assert_eq!((&told["level"], &told["error"]), (&"warn".into(), &why.into()));
    goes.line("data-dir used by this member must be removed");

    let dir = std::mem::replace(&mut goes.dir, tempfile::tempdir().unwrap());
    let mut again = start(&peers[1], dir);
    assert_eq!(again.end().code(), Some(0), "{}", again.log());
    let harmless = |line: &serde_json::Value| line["level"] != "error" && line["level"] != "fatal";
    assert!(again.lines().iter().all(harmless));
}

fn run(args: &[&str]) -> (Option<i32>, String, String) {
    let program: &Path = env!("CARGO_BIN_EXE_keelson-kvstore").as_ref();
    let done = Command::new(program).args(args).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (done.status.code(), text(&done.stdout), text(&done.stderr))
}

#[test]
fn version_and_help() {
    let (code, out, _) = run(&["--version"]);
    assert_eq!((code, out.lines().next()), (Some(0), Some("etcd Version: 3.7.3")));
    assert!(out.lines().nth(1).unwrap().starts_with("Git SHA: "));
    let (code, out, usage) = run(&["-h"]);
    assert_eq!(code, Some(0));
    assert!(usage.contains("Usage:") && out.contains("--listen-client-urls 'http://localhost:2379'"));
    let (code, _, told) = run(&["grpc-proxy"]);
    assert_eq!(code, Some(1));
    assert!(told.contains("grpc-proxy is not supported"));
}

/// Every flag that etcd's help lists is known here, with the same default.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcd")]
fn the_help_has_every_flag_of_etcd() {
    let etcd = std::env::var_os("ETCD").expect("ETCD names a real etcd to compare with");
    let theirs = Command::new(etcd).arg("--help").output().unwrap();
    let theirs = String::from_utf8_lossy(&theirs.stdout).into_owned();
    let (_, ours, _) = run(&["--help"]);
    // In etcd's help, but not among its flags.
    let only_told = ["--discovery", "--discovery-proxy"];
    let flags = theirs
        .lines()
        .filter_map(|l| l.strip_prefix("  --").map(|l| format!("--{l}")));
    let mut count = 0;
    for line in flags {
        let (flag, default) = line.split_once(' ').unwrap_or((&line, ""));
        if only_told.contains(&flag) {
            continue;
        }
        count += 1;
        let mine = ours.lines().map(str::trim).find(|l| l.split(' ').next() == Some(flag));
        let mine = mine.unwrap_or_else(|| panic!("no {flag}"));
        let value = |text: &str| text.trim().trim_matches('\'').to_owned();
        // A number in words, and defaults that etcd's help leaves out.
        if default.is_empty() || flag == "--max-concurrent-streams" {
            continue;
        }
        assert_eq!(value(mine.split_once(' ').unwrap().1), value(default), "{flag}");
    }
    assert!(count > 100, "{count}");
}

#[test]
fn a_port_is_shared_when_both_ask_for_it() {
    let one = Member::plain(&["--socket-reuse-port"]);
    Member::plain(&["--socket-reuse-port", "--listen-client-urls", &one.client]);
}

/// A disk that takes no more bytes, in the middle of the work.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn a_store_that_has_failed_ends_the_process() {
    use nix::sys::signal::{SigHandler, Signal, signal};
    // Inherited by the member: a write over the limit is then an error, as it is on a broken disk, and not a signal.
    // SAFETY: to ignore a signal runs nothing.
    unsafe { signal(Signal::SIGXFSZ, SigHandler::SigIgn) }.unwrap();
    let mut member = Member::plain(&[]);
    assert_eq!(member.ctl(&["put", "a", "b"]), "OK\n");
    let pid = rustix::process::Pid::from_child(&member.child);
    let nothing = rustix::process::Rlimit {
        current: Some(0),
        maximum: Some(0),
    };
    rustix::process::prlimit(Some(pid), rustix::process::Resource::Fsize, nothing).unwrap();
    member.ctl_fails(&["put", "a", "c"]);
    assert_eq!(member.end().code(), Some(1), "{}", member.log());
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn a_cluster_is_found_through_another_store() {
    let known = Member::plain(&[]);
    known.ctl(&["put", "/_etcd/registry/tok/_config/size", "1"]);
    let discovery = ["--discovery-token", "tok", "--discovery-endpoints", &known.client];
    let join = |name: &str| Member::start("http", &[&["--name", name], &discovery[..]].concat());
    let first = join("m2").ready();
    let banner = first.line("starting an etcd server");
    let listed = banner["initial-cluster"].as_str().unwrap();
    assert!(listed.starts_with("m2=http://127.0.0.1:"), "{banner}");
    assert_eq!(banner["initial-cluster-token"], "tok");
    assert!(first.ctl(&["member", "list"]).contains("m2"));
    let mut late = join("m3");
    assert_eq!(late.end().code(), Some(1));
    assert_eq!(late.line("failed to start etcd")["error"], "discovery: cluster is full");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn waiting_for_a_cluster_is_ended_by_a_signal() {
    let known = Member::plain(&[]);
    known.ctl(&["put", "/_etcd/registry/tok/_config/size", "2"]);
    let mut waits = Member::start(
        "http",
        &["--discovery-token", "tok", "--discovery-endpoints", &known.client],
    );
    waits.wait_for("found peer from discovery service");
    waits.kill(Signal::TERM);
    assert_eq!(waits.end().signal(), Some(15));
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn a_cut_log_is_refused_until_the_loss_is_accepted() {
    let mut member = Member::plain(&[]);
    member.ctl(&["put", "kept", "1"]);
    member.ctl(&["put", "lost", "2"]);
    member.kill(Signal::KILL);
    member.end();
    let segment = member.dir.path().join("data/log/0000000000000001.wal");
    let bytes = std::fs::read(&segment).unwrap();
    let cut = bytes.windows(4).position(|window| window == b"lost").unwrap();
    std::fs::write(segment, &bytes[..cut]).unwrap();

    let mut member = restart(member, &[]);
    assert_eq!(member.end().code(), Some(1));
    for expected in ["has lost its end: entries", "--accept-log-loss"] {
        assert!(member.log().contains(expected), "{}", member.log());
    }
    let member = restart(member, &["--accept-log-loss"]).ready();
    let member = restart(member, &[]).ready();
    assert_eq!(member.ctl(&["get", "", "--prefix"]), "kept\n1\n");
}

/// Kills a member, and starts another on its directory.
fn restart(mut member: Member, args: &[&str]) -> Member {
    let directory = std::mem::replace(&mut member.dir, tempfile::tempdir().unwrap());
    drop(member);
    std::fs::remove_file(directory.path().join("log")).unwrap();
    Member::start_in(directory, "http", args)
}

fn value_cache_metric(member: &Member, name: &str) -> f64 {
    use std::io::{Read, Write};
    let mut socket = std::net::TcpStream::connect(member.client.trim_start_matches("http://")).unwrap();
    socket.write_all(b"GET /metrics HTTP/1.0\r\nHost: h\r\n\r\n").unwrap();
    let mut page = String::new();
    socket.read_to_string(&mut page).unwrap();
    let prefix = format!("keelson_datastore_value_cache_{name} ");
    let value = page.lines().find_map(|line| line.strip_prefix(&prefix));
    value.unwrap().parse().unwrap()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn the_value_cache_has_the_size_of_its_flag_and_is_filled_after_a_start() {
    let mut member = Member::plain(&["--value-cache-bytes=0"]);
    member.ctl(&["put", "key", "value"]);
    assert_eq!(value_cache_metric(&member, "limit_bytes"), 0.0);
    assert_eq!(value_cache_metric(&member, "records"), 0.0);
    // A clean stop flushes, so that no replay of the log fills the cache.
    member.kill(Signal::TERM);
    member.end();
    let member = restart(member, &[]).ready();
    assert!(value_cache_metric(&member, "limit_bytes") > f64::from(32 << 20));
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while value_cache_metric(&member, "records") == 0.0 {
        assert!(std::time::Instant::now() < deadline, "the cache stays empty");
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
}
