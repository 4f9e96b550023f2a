//! `keelson upgrade`. The new program is the same build under another path.

use crate::harness::{Case, IMAGE, Lab, Machine, WAIT, alone};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

pub fn cases() -> Vec<Case> {
    vec![alone(
        "upgrade: no request fails, containers keep running, and the order is kept",
        upgrade,
    )]
}

const PROCESS: &str = "pid=$(cat /run/keelson/keelson/up.lock); echo $pid; readlink /proc/$pid/exe";
const INSTALL: &str = "touch /run/new; mount --bind $(command -v keelson) /run/new";
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const BODY: &str = r#"{"metadata": {"generateName": "c", "labels": {"counted": ""}}}"#;

fn upgrade() {
    let lab = Lab::new();
    let [master, worker] = ["master", "worker"].map(|spec| lab.add(spec));
    master.refuses("keelson upgrade", "is not up");
    master.sh("keelson up");
    worker.join(&master, &[]);
    master.sh_eventually(&format!(
        r#"kubectl run web --image {IMAGE} --overrides '{{"spec": {{"nodeName": "master"}}}}'"#
    ));
    master.sh_eventually("kubectl exec web -- touch /tmp/same-container");
    refusals(&master, &worker);

    let before = [&master, &worker].map(|machine| machine.sh(&format!("{INSTALL}; {PROCESS}")));
    let api = Api::of(&master);
    let created = lab.machine("router").in_network(|| {
        let during_failure = api.count_during(|| failing_upgrade(&master));
        assert_eq!(master.sh(PROCESS), before[0]);
        master.sh_eventually("/run/new upgrade --check");
        during_failure + api.count_during(|| drop(master.sh("/run/new upgrade")))
    });
    assert_eq!(
        master.sh("kubectl get configmaps -l counted -o name").lines().count(),
        created
    );
    master.sh_eventually("kubectl exec web -- ls /tmp/same-container");
    master.refuses("kubectl -n kube-system get lease keelson-upgrade", "NotFound");
    worker.sh_eventually("/run/new upgrade --check");
    worker.sh("/run/new upgrade");
    for (machine, before) in [&master, &worker].into_iter().zip(before) {
        assert_eq!(
            machine.sh(PROCESS),
            format!("{}\n/run/new\n", before.lines().next().unwrap())
        );
    }
    worker.sh("keelson down; echo 99.0.0 >/var/lib/keelson/keelson/version");
    worker.refuses("keelson up", "cannot use the data of 99.0.0");
}

fn refusals(master: &Machine, worker: &Machine) {
    master.sh_eventually("keelson upgrade --check");
    worker.sh_eventually("keelson upgrade --check");
    master.sh("kubectl annotate --overwrite node master keelson.io/version=0.0.1");
    worker.refuses("keelson upgrade", "\"master\" runs Keelson 0.0.1");
    master.apply(format!(
        "apiVersion: coordination.k8s.io/v1\nkind: Lease\nmetadata: {{name: keelson-upgrade, namespace: kube-system}}\n\
         spec: {{holderIdentity: other, renewTime: '{:.6}'}}",
        jiff::Timestamp::now()
    ));
    master.refuses("keelson upgrade", "\"other\" is being upgraded");
    // The next upgrade finds the Lease expired.
    master.sh(r#"kubectl -n kube-system patch lease keelson-upgrade -p '{"spec": {"renewTime": "2020-01-01T00:00:00.000000Z"}}'"#);
    master.apply("apiVersion: v1\nkind: Node\nmetadata: {name: away, annotations: {keelson.io/role: master, keelson.io/version: 99.0.0}}");
    // A worker can write those annotations, but not the label.
    master.sh("keelson upgrade --check");
    master.sh("kubectl label node away node-role.kubernetes.io/control-plane=");
    master.refuses("keelson upgrade", "\"away\" is not ready");
    master.sh("kubectl delete node away");
}

/// Upgrades to a program that passes the checks and then fails to start, because `nft` fails once.
fn failing_upgrade(master: &Machine) {
    master.sh(r#"mkdir /run/bad; cd /run/bad
        printf '#!/bin/sh\nrm $0; exit 1' >nft
        printf '#!/bin/sh\nPATH=/run/bad:$PATH exec /run/new "$@"' >program
        chmod +x nft program"#);
    let mut socket = UnixStream::connect(master.path("/run/keelson/keelson/upgrade.sock")).unwrap();
    socket.set_read_timeout(Some(3 * WAIT)).unwrap();
    writeln!(socket, r#"{{"program": "/run/bad/program", "check": false}}"#).unwrap();
    expect(&mut BufReader::new(socket), "the previous one runs again");
}

/// Reads the next line that is not empty.
#[track_caller]
fn expect(input: &mut impl BufRead, text: &str) {
    let line = input.lines().map(Result::unwrap).find(|line| !line.is_empty());
    assert!(
        line.as_ref().is_some_and(|line| line.contains(text)),
        "{line:?} instead of {text:?}"
    );
}

type Connection = BufReader<rustls::StreamOwned<rustls::ClientConnection, TcpStream>>;

/// A client that never retries.
pub struct Api {
    ip: std::net::IpAddr,
    tls: Arc<rustls::ClientConfig>,
}

impl Api {
    pub fn of(master: &Machine) -> Api {
        let pki = master.path("/var/lib/keelson/keelson/pki");
        let [ca, admin] = ["ca.crt", "admin.crt"].map(|name| CertificateDer::from_pem_file(pki.join(name)).unwrap());
        let mut roots = rustls::RootCertStore::empty();
        roots.add(ca).unwrap();
        let key = PrivateKeyDer::from_pem_file(pki.join("admin.key")).unwrap();
        let tls = rustls::ClientConfig::builder()
            .with_root_certificates(roots)
            .with_client_auth_cert(vec![admin], key);
        Api {
            ip: master.ip.into(),
            tls: Arc::new(tls.unwrap()),
        }
    }

    fn send(&self, request: &str) -> Connection {
        let socket = TcpStream::connect((self.ip, 6443)).unwrap();
        socket.set_read_timeout(Some(3 * WAIT)).unwrap();
        let tls = rustls::ClientConnection::new(self.tls.clone(), self.ip.into()).unwrap();
        let mut stream = rustls::StreamOwned::new(tls, socket);
        stream.write_all(request.as_bytes()).unwrap();
        BufReader::new(stream)
    }

    /// Creates ConfigMaps until `upgrade` returns, and counts them. One request is in flight when the server drains.
    pub fn count_during(&self, upgrade: impl FnOnce() + Send) -> usize {
        let post = format!(
            "POST {CONFIG_MAPS} HTTP/1.1\r\nHost: k\r\nContent-Type: application/json\r\nContent-Length: {}",
            BODY.len()
        );
        let mut watch = self.send("GET /api/v1/podtemplates?watch=1 HTTP/1.1\r\nHost: k\r\nConnection: close\r\n\r\n");
        expect(&mut watch, " 200 ");
        let mut in_flight = self.send(&format!("{post}\r\nExpect: 100-continue\r\n\r\n"));
        expect(&mut in_flight, " 100 ");
        std::thread::scope(|scope| {
            scope.spawn(|| {
                // The end of the watch shows that the server drains.
                watch.read_to_end(&mut Vec::new()).unwrap();
                in_flight.get_mut().write_all(BODY.as_bytes()).unwrap();
                expect(&mut in_flight, " 201 ");
            });
            let (upgrade, mut count) = (scope.spawn(upgrade), 1);
            while !upgrade.is_finished() {
                expect(&mut self.send(&format!("{post}\r\n\r\n{BODY}")), " 201 ");
                count += 1;
                std::thread::sleep(Duration::from_millis(2));
            }
            count
        })
    }
}
