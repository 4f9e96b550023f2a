//! TLS as a real etcdctl meets it: who is let in, renewal while the member runs, revocation.

use crate::program;

use program::certificates::{Form, Place};
use program::{Member, READY, free_port};

/// The flags of etcdctl for a certificate of the folder.
trait Flags {
    fn as_user(&self, authority: &str, user: &str, args: &[&str]) -> Vec<String>;
}

impl Flags for Place {
    fn as_user(&self, authority: &str, user: &str, args: &[&str]) -> Vec<String> {
        let mut all = vec!["--cacert".to_owned(), self.text(&format!("{authority}.pem"))];
        if !user.is_empty() {
            all.extend(["--cert".to_owned(), self.text(&format!("{user}.crt"))]);
            all.extend(["--key".to_owned(), self.text(&format!("{user}.key"))]);
        }
        all.extend(args.iter().map(|a| (*a).to_owned()));
        all
    }
}

fn strs(args: &[String]) -> Vec<&str> {
    args.iter().map(String::as_str).collect()
}

fn start(place: &Place, extra: &[&str]) -> Member {
    let [cert, key, ca] = ["server.crt", "server.key", "trusted.pem"].map(|name| place.text(name));
    let mut args = vec!["--cert-file", &cert, "--key-file", &key];
    args.extend(["--trusted-ca-file", &ca, "--client-cert-auth"]);
    args.extend(extra);
    Member::start("https", &args).ready()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn clients_are_let_in_by_certificates_that_may_change() {
    let place = Place::new();
    let (first, second) = (place.authority("first"), place.authority("second"));
    place.put("trusted.pem", first.pem());
    place.issue(&first, "server", "server", 1, &["127.0.0.1"]);
    place.issue(&first, "alice", "alice", 2, &[]);
    place.issue(&second, "bob", "bob", 3, &[]);
    place.revoke(&first, &[77], Form::Der);
    let crl = place.text("crl");
    let mut member = start(&place, &["--client-crl-file", &crl]);
    let put = |member: &Member, ca: &str, user: &str| member.ctl(&strs(&place.as_user(ca, user, &["put", "a", "b"])));
    let fails = |member: &Member, ca: &str, user: &str| {
        member.ctl_fails(&strs(&place.as_user(ca, user, &["put", "a", "b"])));
    };
    assert_eq!(put(&member, "first", "alice"), "OK\n");
    fails(&member, "first", "");
    fails(&member, "first", "bob");
    member.wait_for("rejected connection on client endpoint");
    // Another authority, another certificate of the server, without a restart.
    place.put("trusted.pem", first.pem() + &second.pem());
    assert_eq!(put(&member, "first", "bob"), "OK\n");
    place.issue(&second, "server", "server", 4, &["127.0.0.1"]);
    assert_eq!(put(&member, "second", "bob"), "OK\n");
    fails(&member, "first", "bob");
    // Revoked, and pardoned.
    place.revoke(&first, &[77, 2], Form::Der);
    fails(&member, "second", "alice");
    assert_eq!(put(&member, "second", "bob"), "OK\n");
    member.wait_for("transport: certificate serial 02 revoked");
    place.revoke(&first, &[77], Form::Der);
    assert_eq!(put(&member, "second", "alice"), "OK\n");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn only_certificates_with_a_name_of_the_list_are_let_in() {
    let place = Place::new();
    let authority = place.authority("trusted");
    place.issue(&authority, "server", "server", 1, &["127.0.0.1"]);
    place.issue(&authority, "alice", "alice", 2, &["alice.example.org"]);
    place.issue(&authority, "bob", "bob", 3, &["bob.example.org"]);
    let mut member = start(
        &place,
        &["--client-cert-allowed-hostname", "carol.example.org,alice.example.org"],
    );
    let args = |user: &str| place.as_user("trusted", user, &["put", "a", "b"]);
    assert_eq!(member.ctl(&strs(&args("alice"))), "OK\n");
    let told = member.ctl_fails(&strs(&args("bob")));
    assert!(told.contains("remote error: tls: bad certificate"), "{told}");
    member.wait_for("client certificate authentication failed");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn the_common_name_is_the_user() {
    let place = Place::new();
    let authority = place.authority("trusted");
    place.issue(&authority, "server", "", 1, &["127.0.0.1"]);
    place.issue(&authority, "root", "root", 2, &[]);
    place.issue(&authority, "nobody", "nobody", 3, &[]);
    let member = start(&place, &[]);
    let ctl = |user: &str, args: &[&str]| member.ctl(&strs(&place.as_user("trusted", user, args)));
    ctl("root", &["user", "add", "root:secret"]);
    ctl("root", &["user", "grant-role", "root", "root"]);
    ctl("root", &["auth", "enable"]);
    assert_eq!(ctl("root", &["put", "a", "b"]), "OK\n");
    let told = member.ctl_fails(&strs(&place.as_user("trusted", "nobody", &["put", "a", "c"])));
    assert!(
        told.contains("permission denied") || told.contains("user name not found"),
        "{told}"
    );
}

/// As people type it: `--discovery-insecure-transport` is on by default, and says nothing about an `https` endpoint.
#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn a_cluster_is_found_through_a_store_that_speaks_tls() {
    let place = Place::new();
    let authority = place.authority("trusted");
    place.issue(&authority, "server", "server", 1, &["127.0.0.1"]);
    place.issue(&authority, "newcomer", "newcomer", 2, &[]);
    let known = start(&place, &[]);
    let size = ["put", "/_etcd/registry/tok/_config/size", "1"];
    known.ctl(&strs(&place.as_user("trusted", "newcomer", &size)));
    let files = ["trusted.pem", "newcomer.crt", "newcomer.key"].map(|name| place.text(name));
    let [ca, cert, key] = files.each_ref().map(String::as_str);
    let mut args = vec!["--discovery-token", "tok", "--discovery-endpoints", &known.client];
    args.extend(["--discovery-cacert", ca]);
    args.extend(["--discovery-cert", cert, "--discovery-key", key]);
    let member = Member::plain(&args);
    assert!(member.ctl(&["member", "list"]).contains("m1"));
}

/// Three members whose peer ports speak TLS; `flags` are of each.
fn three(flags: &[&str]) -> Vec<Member> {
    let names = ["m1", "m2", "m3"];
    let urls = names.map(|_| format!("https://127.0.0.1:{}", free_port()));
    let cluster: Vec<String> = names
        .iter()
        .zip(&urls)
        .map(|(name, url)| format!("{name}={url}"))
        .collect();
    let cluster = cluster.join(",");
    let start = |(name, url): (&&str, &String)| {
        let mut args = vec!["--name", name, "--initial-cluster", &cluster];
        args.extend(["--listen-peer-urls", url, "--initial-advertise-peer-urls", url]);
        args.extend(flags);
        Member::start("http", &args)
    };
    let mut members: Vec<Member> = names.iter().zip(&urls).map(start).collect();
    members.iter_mut().for_each(|member| member.wait_for(READY));
    members
}

#[track_caller]
fn work_together(members: &[Member]) {
    for (at, member) in members.iter().enumerate() {
        assert_eq!(member.ctl(&["put", "k", &at.to_string()]), "OK\n");
        for other in members {
            assert_eq!(other.ctl(&["get", "k"]), format!("k\n{at}\n"));
        }
    }
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn members_with_certificates_of_one_authority_work_together() {
    let place = Place::new();
    let authority = place.authority("trusted");
    place.issue(&authority, "server", "member", 1, &["127.0.0.1", "localhost"]);
    let [cert, key, ca] = ["server.crt", "server.key", "trusted.pem"].map(|name| place.text(name));
    let mut flags = vec!["--peer-cert-file", &cert, "--peer-key-file", &key];
    flags.extend(["--peer-trusted-ca-file", &ca]);
    flags.extend(["--peer-client-cert-auth", "--peer-cert-allowed-cn", "other,member"]);
    let members = three(&flags);
    work_together(&members);
}

/// What people search for when two members do not get on.
#[test]
fn members_that_refuse_each_other_say_so_in_words_that_are_known() {
    let place = Place::new();
    let authority = place.authority("trusted");
    place.issue(&authority, "m1", "m1", 1, &["127.0.0.1"]);
    place.issue(&authority, "m2", "stranger", 2, &["127.0.0.1"]);
    place.issue(&authority, "m3", "m3", 3, &["127.0.0.3"]);
    let urls = ["m1", "m2", "m3"].map(|name| (name, format!("https://127.0.0.1:{}", free_port())));
    let cluster = urls.each_ref().map(|(name, url)| format!("{name}={url}")).join(",");
    let ca = place.text("trusted.pem");
    let mut members = urls.map(|(name, url)| {
        let (cert, key) = (place.text(&format!("{name}.crt")), place.text(&format!("{name}.key")));
        let mut args = vec!["--name", name, "--initial-cluster", &cluster];
        args.extend(["--listen-peer-urls", &url, "--initial-advertise-peer-urls", &url]);
        args.extend(["--peer-cert-file", &cert, "--peer-key-file", &key]);
        args.extend(["--peer-trusted-ca-file", &ca, "--peer-client-cert-auth"]);
        if name == "m1" {
            args.extend(["--peer-cert-allowed-cn", "m1,m3"]);
        }
        Member::start("http", &args)
    });
    let [first, second, _] = &mut members;
    first.wait_for("client certificate authentication failed");
    first.wait_for("x509: certificate is valid for 127.0.0.3, not 127.0.0.1");
    second.wait_for("remote error: tls: bad certificate");
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn members_that_make_their_own_certificates_work_together() {
    let members = three(&["--peer-auto-tls"]);
    work_together(&members);
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs etcdctl")]
fn one_port_serves_tls_and_plain_text() {
    let place = Place::new();
    let ca = place.authority("ca");
    place.put("trusted.pem", ca.pem());
    place.issue(&ca, "server", "server", 1, &["127.0.0.1"]);
    place.issue(&ca, "alice", "alice", 2, &[]);
    let port = crate::program::free_port();
    let [plain, secure] = ["http", "https"].map(|scheme| format!("{scheme}://127.0.0.1:{port}"));
    let mut member = start(
        &place,
        &[
            "--listen-client-urls",
            &format!("{plain},{secure}"),
            "--serving-threads=2",
        ],
    );
    member.client = secure;
    member.ctl(&strs(&place.as_user("ca", "alice", &["put", "a", "b"])));
    member.ctl_fails(&["--cacert", &place.text("trusted.pem"), "get", "a"]);
    member.client = plain;
    assert_eq!(member.ctl(&["get", "a", "--print-value-only"]).trim(), "b");
}
