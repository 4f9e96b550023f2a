//! Small requests, and who sends them.

use crate::common::requests;
use keelson_proto::authpb::{self, permission::Type};
use keelson_proto::etcdserverpb as pb;
use pb::auth_client::AuthClient;
use tonic::Request;
use tonic::transport::Channel;

pub fn put(key: &str) -> pb::PutRequest {
    requests::put(key, "v")
}

pub fn with_token<T>(token: &str, body: T) -> Request<T> {
    let mut request = Request::new(body);
    request.metadata_mut().insert("token", token.parse().unwrap());
    request
}

pub fn user(name: &str) -> pb::AuthUserAddRequest {
    pb::AuthUserAddRequest {
        name: name.to_owned(),
        password: "pw".to_owned(),
        ..Default::default()
    }
}

pub fn has(user: &str, role: &str) -> pb::AuthUserGrantRoleRequest {
    let (user, role) = (user.to_owned(), role.to_owned());
    pb::AuthUserGrantRoleRequest { user, role }
}

pub async fn login(channel: &Channel, name: &str) -> String {
    let request = pb::AuthenticateRequest {
        name: name.to_owned(),
        password: "pw".to_owned(),
    };
    let answer = AuthClient::new(channel.clone()).authenticate(request).await.unwrap();
    answer.into_inner().token
}

pub fn may_read_and_write(role: &str, key: &str, end: &str) -> pb::AuthRoleGrantPermissionRequest {
    let perm = authpb::Permission {
        perm_type: Type::Readwrite as i32,
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
    };
    pb::AuthRoleGrantPermissionRequest {
        name: role.to_owned(),
        perm: Some(perm),
    }
}
