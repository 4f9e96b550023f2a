//! Authentication over the socket: tokens, certificates, watches, and what whoever embeds a member may do.

use crate::certificates::Certificates;
use crate::common::ours::{self, connect};
use crate::common::requests::{create, get, watcher};
use crate::keys;

use keelson_kvstore::{Options, Server, TokenKind};
use keelson_proto::etcdserverpb as pb;
use keys::{has, login, may_read_and_write, put, user, with_token};
use pb::auth_client::AuthClient;
use pb::kv_client::KvClient;
use pb::watch_client::WatchClient;
use std::path::Path;
use std::time::Duration;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

const BOUND: Duration = Duration::from_secs(20);

fn options(dir: &Path) -> Options {
    let mut options = ours::options(dir);
    options.auth.bcrypt_cost = 4;
    options
}

fn told<T>(answer: Result<T, Status>) -> Result<(), (Code, String)> {
    answer.map(drop).map_err(|s| (s.code(), s.message().to_owned()))
}

fn refused(code: Code, words: &str) -> Result<(), (Code, String)> {
    Err((code, format!("etcdserver: {words}")))
}

/// `root`, and `alice` who may read and write `a`; on. Made before authentication is on, so by anybody.
async fn set_up(channel: &Channel) {
    let mut auth = AuthClient::new(channel.clone());
    for name in ["root", "alice"] {
        auth.user_add(user(name)).await.unwrap();
    }
    let name = "r".to_owned();
    auth.role_add(pb::AuthRoleAddRequest { name }).await.unwrap();
    let grant = may_read_and_write("r", "a", "b");
    auth.role_grant_permission(grant).await.unwrap();
    auth.user_grant_role(has("root", "root")).await.unwrap();
    auth.user_grant_role(has("alice", "r")).await.unwrap();
    auth.auth_enable(pb::AuthEnableRequest {}).await.unwrap();
}

/// A member that is set up, and a channel to it.
async fn guarded(options: Options) -> (Server, Channel) {
    let server = Server::start(options).await.unwrap();
    let channel = connect(&server).await;
    set_up(&channel).await;
    (server, channel)
}

#[tokio::test]
async fn simple_tokens_are_letters_and_the_index_of_the_login() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(dir.path());
    options.auth.token = TokenKind::Simple {
        ttl: Duration::from_millis(700),
    };
    let (server, channel) = guarded(options).await;
    let token = login(&channel, "alice").await;
    let (letters, index) = token.split_once('.').unwrap();
    assert!(letters.len() == 16 && letters.bytes().all(|b| b.is_ascii_alphabetic()));
    assert!(index.parse::<u64>().unwrap() > 0);
    let mut kv = KvClient::new(channel.clone());
    kv.put(with_token(&token, put("a"))).await.unwrap();
    // An index of the future is waited for no longer than the barrier takes.
    let void = refused(Code::Unauthenticated, "invalid auth token");
    let ahead = with_token("abcdefghijklmnop.999999999", get("a"));
    assert_eq!(told(kv.range(ahead).await), void);
    assert_eq!(told(kv.range(with_token("no token", get("a"))).await), void);
    // Unused, it ends; nothing is sent meanwhile, or its time would start again.
    tokio::time::sleep(Duration::from_millis(750)).await;
    assert_eq!(told(kv.range(with_token(&token, get("a"))).await), void);
    server.shutdown().await;
}

#[tokio::test]
async fn a_restart_keeps_users_and_forgets_simple_tokens() {
    let dir = tempfile::tempdir().unwrap();
    let (server, channel) = guarded(options(dir.path())).await;
    let token = login(&channel, "alice").await;
    server.shutdown().await;

    let server = Server::start(options(dir.path())).await.unwrap();
    let channel = connect(&server).await;
    let mut kv = KvClient::new(channel.clone());
    assert_eq!(
        told(kv.range(get("a")).await),
        refused(Code::InvalidArgument, "user name is empty")
    );
    assert_eq!(
        told(kv.range(with_token(&token, get("a"))).await),
        refused(Code::Unauthenticated, "invalid auth token")
    );
    let token = login(&channel, "alice").await;
    kv.put(with_token(&token, put("a1"))).await.unwrap();
    assert_eq!(
        told(kv.put(with_token(&token, put("b"))).await),
        refused(Code::PermissionDenied, "permission denied")
    );
    server.shutdown().await;
}

#[tokio::test]
async fn whoever_embeds_the_member_may_do_everything() {
    let dir = tempfile::tempdir().unwrap();
    let (server, _) = guarded(options(dir.path())).await;
    let kv = server.kv();
    kv.put(put("z")).await.unwrap();
    assert_eq!(kv.range(get("z")).await.unwrap().count, 1);
    kv.lease_grant(pb::LeaseGrantRequest { ttl: 60, id: 5 }).await.unwrap();
    kv.put(pb::PutRequest { lease: 5, ..put("z") }).await.unwrap();
    assert!(kv.lease_keep_alive(5).await.unwrap().ttl > 0);
    kv.lease_revoke(pb::LeaseRevokeRequest { id: 5 }).await.unwrap();
    kv.compact(pb::CompactionRequest {
        revision: 2,
        physical: false,
    })
    .await
    .unwrap();
    server.shutdown().await;
}

#[tokio::test]
async fn a_lease_expires_whoever_owns_its_keys() {
    let dir = tempfile::tempdir().unwrap();
    let (server, _) = guarded(options(dir.path())).await;
    let kv = server.kv();
    let granted = kv.lease_grant(pb::LeaseGrantRequest { ttl: 1, id: 5 }).await.unwrap();
    kv.put(pb::PutRequest { lease: 5, ..put("z") }).await.unwrap();
    let deadline = tokio::time::Instant::now() + BOUND + Duration::from_secs(granted.ttl as u64);
    while kv.range(get("z")).await.unwrap().count > 0 {
        assert!(tokio::time::Instant::now() < deadline, "the lease does not expire");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    server.shutdown().await;
}

#[tokio::test]
async fn a_watch_is_judged_at_each_creation() {
    let dir = tempfile::tempdir().unwrap();
    let (server, channel) = guarded(options(dir.path())).await;
    let token = login(&channel, "alice").await;
    let (requests, receiver) = tokio::sync::mpsc::channel(8);
    let watch = |key, end| create(watcher(key, end));
    let request = with_token(&token, ReceiverStream::new(receiver));
    let mut answers = WatchClient::new(channel.clone())
        .watch(request)
        .await
        .unwrap()
        .into_inner();
    let mut next = async || {
        tokio::time::timeout(BOUND, answers.next())
            .await
            .unwrap()
            .unwrap()
            .unwrap()
    };
    requests.send(watch("a", "b")).await.unwrap();
    let allowed = next().await;
    assert!(allowed.created && !allowed.canceled && allowed.watch_id == 0);
    requests.send(watch("a", "c")).await.unwrap();
    let denied = next().await;
    assert!(denied.created && denied.canceled && denied.watch_id == -1);
    let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    assert_eq!(denied.cancel_reason, reason);
    // The first one goes on, also when its user is gone; a new one is not to be had.
    server.kv().put(put("a1")).await.unwrap();
    assert_eq!(next().await.events.len(), 1);
    let root = login(&channel, "root").await;
    let name = "alice".to_owned();
    let gone = with_token(&root, pb::AuthUserDeleteRequest { name });
    AuthClient::new(channel.clone()).user_delete(gone).await.unwrap();
    requests.send(watch("a", "b")).await.unwrap();
    let reason = "rpc error: code = Unauthenticated desc = etcdserver: invalid auth token";
    assert_eq!(next().await.cancel_reason, reason);
    server.kv().put(put("a2")).await.unwrap();
    assert_eq!(next().await.events.len(), 1);
    server.shutdown().await;
}

#[tokio::test]
async fn a_jwt_is_good_until_anything_about_users_changes() {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("secret");
    std::fs::write(&secret, "secret").unwrap();
    let data = dir.path().join("data");
    let jwt = || {
        let mut options = options(&data);
        options.auth.token = TokenKind::Jwt {
            options: format!("sign-method=HS256,priv-key={}", secret.display()),
        };
        options
    };
    let (server, channel) = guarded(jwt()).await;
    let token = login(&channel, "alice").await;
    assert_eq!(token.split('.').count(), 3);
    KvClient::new(channel).put(with_token(&token, put("a"))).await.unwrap();
    server.shutdown().await;
    // A restart does not matter to it.
    let server = Server::start(jwt()).await.unwrap();
    let channel = connect(&server).await;
    let mut kv = KvClient::new(channel.clone());
    kv.range(with_token(&token, get("a"))).await.unwrap();
    let root = login(&channel, "root").await;
    let name = "new".to_owned();
    let add = with_token(&root, pb::AuthRoleAddRequest { name });
    AuthClient::new(channel).role_add(add).await.unwrap();
    let old = refused(Code::InvalidArgument, "revision of auth store is old");
    assert_eq!(told(kv.range(with_token(&token, get("a"))).await), old);
    assert_eq!(told(kv.put(with_token(&token, put("a"))).await), old);
    let forged = refused(Code::Unauthenticated, "invalid auth token");
    assert_eq!(told(kv.put(with_token(&format!("{token}x"), put("a"))).await), forged);
    server.shutdown().await;
}

#[tokio::test]
async fn a_server_with_bad_token_options_does_not_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut options = options(dir.path());
    options.auth.token = TokenKind::Jwt {
        options: "sign-method=RS256".to_owned(),
    };
    assert_eq!(ours::refusal(options).await, "auth: missing key data");
}

#[tokio::test]
async fn without_a_token_the_common_name_is_the_user() {
    for counts in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let certificates = Certificates::new();
        let mut options = Options::new("default", dir.path());
        options = options.serve_at("127.0.0.1:0".parse().unwrap(), Some(certificates.server().into()));
        options.auth.bcrypt_cost = 4;
        options.auth.client_cert_identity = counts;
        let server = Server::start(options).await.unwrap();
        let alice = certificates.connect(&server, "alice").await;
        set_up(&alice).await;
        let mut kv = KvClient::new(alice.clone());
        let empty = refused(Code::InvalidArgument, "user name is empty");
        if !counts {
            assert_eq!(told(kv.put(put("a")).await), empty);
            server.shutdown().await;
            continue;
        }
        let denied = refused(Code::PermissionDenied, "permission denied");
        kv.put(put("a")).await.unwrap();
        assert_eq!(told(kv.put(put("z")).await), denied);
        // A token comes first, good or bad.
        let root = login(&alice, "root").await;
        kv.put(with_token(&root, put("z"))).await.unwrap();
        let void = refused(Code::Unauthenticated, "invalid auth token");
        assert_eq!(told(kv.put(with_token("x", put("a"))).await), void);
        // Nor does a certificate count when the gateway shows it.
        let mut by_gateway = Request::new(put("a"));
        by_gateway
            .metadata_mut()
            .insert("grpcgateway-accept", "*/*".parse().unwrap());
        assert_eq!(told(kv.put(by_gateway).await), empty);
        for (name, answer) in [
            ("nobody", denied),
            ("", refused(Code::PermissionDenied, "permission denied")),
        ] {
            let channel = certificates.connect(&server, name).await;
            assert_eq!(told(KvClient::new(channel).put(put("a")).await), answer, "{name:?}");
        }
        server.shutdown().await;
    }
}
