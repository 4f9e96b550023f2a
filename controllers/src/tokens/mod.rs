//! The controllers of tokens that are stored in Secrets: those of service accounts, and those with which nodes join.
pub mod bootstrap;
pub mod legacy_cleaner;
pub mod service_account;

use crate::common::Context;
use k8s_openapi::api::core::v1::Secret;
use keelson_client::informer::InformerHandle;
use keelson_client::{Api, Informer, ListParams};

fn of_type(kind: &str) -> ListParams {
    ListParams::fields(format!("type={kind}"))
}

/// A synced informer for one type of Secrets. All others stay out of memory.
async fn secrets(ctx: &Context, api: Api<Secret>, kind: &str) -> InformerHandle<Secret> {
    let secrets = Informer::new(api, of_type(kind)).run(ctx.factory.stop.clone());
    secrets.wait_synced().await;
    secrets
}

/// One value of a Secret; empty if absent.
fn data<'a>(secret: &'a Secret, key: &str) -> &'a [u8] {
    secret
        .data
        .as_ref()
        .and_then(|data| data.get(key))
        .map_or(&[], |value| &value.0)
}
