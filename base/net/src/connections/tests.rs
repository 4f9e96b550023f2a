#![allow(clippy::unwrap_used)]

use super::table::LARGE_HEADS_MAX;
use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const CAPACITY: usize = 32;

fn from(all: &Connections, ip: &str) -> Arc<Connection> {
    all.admit(SocketAddr::new(ip.parse().unwrap(), 1))
}

fn of_user(all: &Connections, user: &str) -> Arc<Connection> {
    let connection = from(all, "192.0.2.1");
    connection.identify(user, user == "admin");
    connection
}

fn open(connections: &[Arc<Connection>]) -> usize {
    connections.iter().filter(|c| !c.evicted.is_cancelled()).count()
}

#[test]
fn a_flood_closes_only_its_own_connections() {
    type Flood = fn(&Connections, usize) -> Arc<Connection>;
    let floods: [(&str, Flood); 4] = [
        ("one address", |all, _| from(all, "192.0.2.9")),
        ("one IPv6 subnet", |all, n| from(all, &format!("2001:db8::{n:x}"))),
        ("one user", |all, _| of_user(all, "tenant")),
        ("one user on loopback", |all, _| {
            let connection = from(all, "127.0.0.1");
            connection.identify("tenant", false);
            connection
        }),
    ];
    for (name, flood) in floods {
        let all = Connections::new(CAPACITY);
        let mut others = vec![of_user(&all, "admin"), of_user(&all, "jane"), of_user(&all, "jane")];
        others.extend(["192.0.2.2", "::1"].map(|ip| from(&all, ip)));
        let flooded: Vec<_> = (0..10 * CAPACITY).map(|n| flood(&all, n)).collect();
        assert_eq!(open(&others), others.len(), "{name}");
        assert_eq!(open(&flooded), CAPACITY - others.len(), "{name}");
        assert!(flooded[0].evicted.is_cancelled(), "{name}");
    }
}

#[test]
fn many_addresses_close_neither_users_nor_loopback() {
    let all = Connections::new(CAPACITY);
    let mut kept: Vec<_> = (0..CAPACITY / 2).map(|_| of_user(&all, "jane")).collect();
    kept.extend((0..3).map(|_| from(&all, "127.0.0.1")));
    let flooded: Vec<_> = (0..250).map(|n| from(&all, &format!("192.0.2.{n}"))).collect();
    assert_eq!((open(&kept), open(&flooded)), (kept.len(), CAPACITY - kept.len()));
}

#[test]
fn administrators_always_get_in() {
    let all = Connections::new(CAPACITY);
    let silent: Vec<_> = (0..CAPACITY).map(|_| from(&all, "127.0.0.1")).collect();
    let admins: Vec<_> = (0..2 * CAPACITY).map(|_| of_user(&all, "admin")).collect();
    assert_eq!(open(&admins), admins.len());
    assert!(open(&silent) <= CAPACITY / 4);
}

#[test]
fn an_idle_connection_goes_before_a_busy_one() {
    let all = Connections::new(2);
    let held = [of_user(&all, "jane"), of_user(&all, "jane")];
    let _request = held[0].activity.begin(true);
    let _new = from(&all, "192.0.2.1");
    assert_eq!(held.each_ref().map(|c| c.evicted.is_cancelled()), [false, true]);
}

#[test]
fn large_heads_of_strangers_are_few() {
    let all = Connections::new(4 * LARGE_HEADS_MAX);
    let with_large_head = |ip| {
        let connection = from(&all, ip);
        connection.count_large_head();
        connection
    };
    let others = [with_large_head("192.0.2.1"), with_large_head("192.0.2.2")];
    others[0].identify("jane", false);
    let flooded: Vec<_> = (0..2 * LARGE_HEADS_MAX).map(|_| with_large_head("192.0.2.9")).collect();
    assert_eq!((open(&others), open(&flooded)), (2, LARGE_HEADS_MAX - 1));
}

#[tokio::test]
async fn a_full_port_serves_the_next_client() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let server = tokio::spawn(async move {
        let echo = |mut stream: TcpStream, _| async move {
            let byte = stream.read_u8().await?;
            stream.write_u8(byte).await
        };
        Connections::new(4).serve(&listener, echo).await
    });
    let mut clients = Vec::new();
    for _ in 0..20 {
        clients.push(TcpStream::connect(address).await.unwrap());
    }
    clients[19].write_u8(7).await.unwrap();
    assert_eq!(clients[19].read_u8().await.unwrap(), 7);
    assert!(clients[0].read_u8().await.is_err());
    server.abort();
}
