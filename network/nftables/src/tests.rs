//! Each test talks to the real kernel, in a network namespace of its own.

use super::*;
use keelson_testing::{Machine, PATIENCE};

fn in_namespace(test: impl Future<Output = ()> + Send + 'static) {
    Machine::new().run(|| {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
            .block_on(test)
    });
}

fn ruleset() -> String {
    String::from_utf8(
        std::process::Command::new("nft")
            .args(["list", "ruleset"])
            .output()
            .unwrap()
            .stdout,
    )
    .unwrap()
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn netlink_and_text_write_the_same_elements_atomically() {
    in_namespace(async {
        let table = Table::new("t");
        let empty = table.replace_script()
            + "table inet t {\n chain c { }\n set ports { type inet_service; }\n\
            map verdicts { type ipv6_addr . inet_proto : verdict; }\n map values { type mark : ipv4_addr . inet_service; }\n}\n";
        let mut elements = Elements::default();
        // They exceed the default size of a socket's buffer.
        for port in 1..6000 {
            elements.add("ports", &Data::default().port(port), &Value::None);
        }
        for (value, n) in [
            Value::Accept,
            Value::Drop,
            Value::Goto("c".into()),
            Value::Jump("c".into()),
        ]
        .iter()
        .zip(1u8..)
        {
            elements.add(
                "verdicts",
                &Data::default().ip([n; 16].into()).protocol(Protocol::Udp),
                value,
            );
        }
        let address = Data::default().ip([192, 0, 2, 1].into()).port(80);
        elements.add("values", &Data::default().number(7), &Value::Data(address));
        table.apply(&(empty.clone() + &elements.script("t"))).await.unwrap();
        let expected = ruleset();
        table.apply(&empty).await.unwrap();
        table.write(&elements).await.unwrap();
        assert_eq!(ruleset(), expected);

        let [present, absent] = [5999, 6000].map(|p| Data::default().port(p));
        table
            .write(Elements::default().delete("ports", &present).delete("ports", &absent))
            .await
            .unwrap_err();
        assert_eq!(ruleset(), expected);
        table
            .write(Elements::default().delete("ports", &present))
            .await
            .unwrap();
        assert!(!ruleset().contains("5999"));
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn unused_chains_go_late_and_a_foreign_removal_is_reported() {
    in_namespace(async {
        let table = Table::new("t");
        let watch = table.watch().unwrap();
        let (gone, kept) = (Name::new("gone", 1), Name::new("kept", 1));
        table
            .apply(&format!(
                "add table inet t\nadd chain inet t {gone}\nadd chain inet t {kept}\n"
            ))
            .await
            .unwrap();
        let mut unused = UnusedChains::default();
        unused.retire(kept);
        unused.retire(gone);
        unused.reuse(&kept);
        tokio::select! {
            () = unused.due() => unused.delete(&table).await,
            _ = watch.changed_by_others() => panic!("our own write was reported"),
        }
        assert!(ruleset().contains("kept") && !ruleset().contains("gone"));
        remove_table("t").unwrap();
        tokio::time::timeout(PATIENCE, watch.changed_by_others())
            .await
            .unwrap()
            .unwrap();
        assert!(!table.exists().unwrap());
        table.remove().await.unwrap();
    });
}

#[test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
fn flows_of_both_families_are_listed_and_deleted() {
    let machine = Machine::new();
    machine.nft("table inet t { chain c { type nat hook output priority -100; udp dport 1 redirect to :3; }; }\n");
    for address in ["127.0.0.1:0", "[::1]:0"] {
        let socket = machine.udp(address);
        let client = socket.local_addr().unwrap();
        for port in [1, 2] {
            socket.send_to(b"x", (client.ip(), port)).unwrap();
        }
        machine.run(move || {
            let family = Family::of(client.ip());
            assert_eq!(conntrack::list(family, Some(Protocol::Tcp)).unwrap(), []);
            assert_eq!(
                conntrack::delete_where(family, None, |f| f.server.port() == 2).unwrap(),
                1
            );
            let [destination, server] = [1, 3].map(|port| (client.ip(), port).into());
            let left = conntrack::Flow {
                protocol: Protocol::Udp,
                client,
                destination,
                server,
            };
            assert_eq!(conntrack::list(family, None).unwrap(), [left]);
        });
    }
}
