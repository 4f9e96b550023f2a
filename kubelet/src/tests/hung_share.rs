//! A filesystem that does not respond holds up only the pods that use it. The test's runtime has a single thread.
use super::{claims, delete, in_phase, reported};
use crate::fixture::Node;
use rustix::mount::MountFlags;
use serde_json::json;
use std::os::fd::AsRawFd;
use std::path::Path;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

/// Mounts FUSE without a server. Each call waits until the sender is used or a minute has passed, and then fails.
fn hang(dir: &Path) -> Sender<()> {
    std::fs::create_dir(dir).unwrap();
    let device = std::fs::File::options()
        .read(true)
        .write(true)
        .open("/dev/fuse")
        .unwrap();
    let options = format!("fd={},rootmode=40000,user_id=0,group_id=0", device.as_raw_fd());
    let options = std::ffi::CString::new(options).unwrap();
    rustix::mount::mount("hung", dir, "fuse", MountFlags::empty(), options.as_c_str()).unwrap();
    let (release, released) = channel();
    std::thread::spawn(move || {
        let _ = released.recv_timeout(Duration::from_secs(60));
        drop((released, device));
    });
    release
}

#[tokio::test]
#[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
async fn other_pods_come_and_go() {
    for (source, is_claimed, failure) in [
        (json!({"hostPath": {"type": "Directory"}}), false, "is not a directory"),
        (json!({"hostPath": {"type": "Directory"}}), true, "is not a directory"),
        (json!({"hostPath": {}}), false, "Error: stat "),
        (json!({"local": {}}), true, "NewMounter initialization"),
    ] {
        let (node, mut source) = (Node::start().await, source);
        let share = node.dir.path().join("share");
        let release = hang(&share);
        for fields in source.as_object_mut().unwrap().values_mut() {
            fields["path"] = json!(share.join("data"));
        }
        let mounts = json!([{"name": "v", "mountPath": "/v", "subPath": "below"}]);
        let mut spec = json!({"containers": [{"name": "p", "image": "app:1", "volumeMounts": mounts}]});
        if is_claimed {
            claims::bind(&node, source);
        } else {
            source["name"] = "v".into();
            spec["volumes"] = json!([source]);
        }
        claims::run(&node, "p", spec);
        node.run("other", json!({}));
        in_phase(&node, "other", "Running").await;
        delete(&node, "other").await;
        release.send(()).expect("the other pod waited for the share");
        reported(&node, failure).await;
    }
}
