//! A store that is full, on three members.

use crate::common::files;
use crate::common::requests::delete;
use crate::fixture::*;
use keelson_proto::etcdserverpb as pb;
use pb::alarm_request::AlarmAction;
use tonic::Code;

fn small(options: &mut keelson_kvstore::Options) {
    options.limits.quota_bytes = 8 << 20;
}

#[tokio::test]
async fn a_full_store_refuses_writes_everywhere_until_there_is_room_and_the_alarm_is_off() {
    let cluster = Cluster::start(3, small).await;
    // The quota counts compressed tables, so a value that compresses would fill it only if no flush came first.
    let value: Vec<u8> = (0..256).flat_map(files::value).collect();
    let full = (
        Code::ResourceExhausted,
        "etcdserver: mvcc: database space exceeded".to_owned(),
    );
    let mut written = 0;
    let refused = loop {
        match cluster.members[0].kv().put(put("k", &value)).await {
            Ok(_) => written += 1,
            Err(status) => break (status.code(), status.message().to_owned()),
        }
        assert!(written < 200, "8 MiB are full");
    };
    assert_eq!(refused, full);
    let first = cluster.members[0].id().await;
    for member in &cluster.members {
        eventually("the alarm is known everywhere", || async {
            (member.kv().put(put("small", "v")).await.err()?.code() == Code::ResourceExhausted).then_some(())
        })
        .await;
        let raised = member.alarms().await;
        assert!(raised.iter().any(|a| a.member_id == first), "{raised:?}");
        assert!(raised.iter().all(|a| a.alarm == pb::AlarmType::Nospace as i32));
        assert_eq!(told(member.grant(0, 60).await), full);
        assert!(member.get("k").await.count == 1);
    }
    // What makes room is not refused.
    let delete = delete("k", "", false);
    let deleted = cluster.members[1].kv().delete_range(delete).await.unwrap().into_inner();
    let compact = compaction(deleted.header.unwrap().revision);
    cluster.members[2].kv().compact(compact).await.unwrap();
    for member in &cluster.members {
        eventually("the room is given back", || async {
            member.maintenance().defragment(pb::DefragmentRequest {}).await.unwrap();
            (member.status().await.db_size < 4 << 20).then_some(())
        })
        .await;
    }
    for raised in cluster.members[1].alarms().await {
        let disarm = pb::AlarmRequest {
            action: AlarmAction::Deactivate as i32,
            member_id: raised.member_id,
            alarm: raised.alarm,
        };
        let answer = cluster.members[1]
            .maintenance()
            .alarm(disarm)
            .await
            .unwrap()
            .into_inner();
        assert_eq!(answer.alarms, [raised]);
    }
    for member in &cluster.members {
        eventually("writes go on", || async {
            member.kv().put(put("small", "v")).await.ok()
        })
        .await;
        assert_eq!(member.alarms().await, []);
    }
    cluster.stop().await;
}
