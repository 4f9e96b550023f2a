//! Members that their embedder manages.

use crate::fixture::{eventually, free, get, put};
use keelson_kvstore::membership::{Change, prepare_join};
use keelson_kvstore::{ListenAddr, Options, Peers, Server, archive};

fn peers(url: &str) -> Peers {
    Peers {
        listeners: vec![ListenAddr::Tcp(url.trim_start_matches("http://").parse().unwrap())],
        ..Peers::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_member_is_joined_by_a_learner_that_serves_and_can_be_recovered() {
    let dir = tempfile::tempdir().unwrap();
    let options = |name: &str| Options::new(name, dir.path().join(name));
    let first = Server::start(options("first")).await.unwrap();
    let (members, peer_url) = (first.membership(), free::url());
    first.listen_for_peers(&peers(&peer_url)).await.unwrap();
    let alone = members.view().unwrap();
    let id = alone.member_id;
    members
        .change(&alone, Change::SetPeerUrl { id, peer_url })
        .await
        .unwrap();

    let (mut joining, peer_url) = (options("second"), free::url());
    joining.peers = peers(&peer_url);
    let id = prepare_join(&joining.data_dir, alone.cluster_id).unwrap();
    let add = Change::AddLearner {
        id,
        name: "second".into(),
        peer_url,
    };
    let outdated = members.change(&alone, add.clone()).await.unwrap_err();
    assert_eq!(outdated.code(), tonic::Code::Aborted);
    eventually("the learner is added", || async {
        members.change(&members.view().ok()?, add.clone()).await.ok()
    })
    .await;
    let second = Server::start(joining).await.unwrap();

    eventually("the learner writes", || async {
        second.kv().put(put("k", "")).await.ok()
    })
    .await;
    let before = eventually("the learner reads", || async { second.kv().range(get("k")).await.ok() }).await;
    assert_eq!(before.count, 1);
    first.shutdown().await;
    second.shutdown().await;

    archive::recover(&options("second"), dir.path().join("new"), 77, 1000)
        .await
        .unwrap();
    let new = Server::start(options("new")).await.unwrap();
    let after = new.kv().range(get("k")).await.unwrap();
    let header = after.header.unwrap();
    assert_eq!((after.count, header.cluster_id), (1, 77));
    assert!(header.revision >= before.header.unwrap().revision + 1000);
    new.shutdown().await;
}
