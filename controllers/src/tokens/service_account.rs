//! Fills the token Secrets that users create for service accounts, and deletes them with their account.
use super::data;
use crate::common::keyed::{Reconcile, done, enqueue, enqueue_own, keys, serve};
use crate::common::{Context, Error, Outcome, key};
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::{Secret, ServiceAccount};
use keelson_client::informer::split_key;
use keelson_client::{Api, Client, Event, ObjectExt, Store, WorkQueue};
use keelson_jwt::{Signer, jwk};
use keelson_pki::PrivateKey;
use serde_json::{Value, json};

pub(super) const TYPE: &str = "kubernetes.io/service-account-token";
const ACCOUNT_NAME: &str = "kubernetes.io/service-account.name";
const ACCOUNT_UID: &str = "kubernetes.io/service-account.uid";
const BY_ACCOUNT: &str = "account";

/// The key of the account that `secret` names.
pub(super) fn account_key(secret: &Secret) -> String {
    secret.sibling(secret.annotation(ACCOUNT_NAME).unwrap_or_default())
}

/// False if the token was issued for an earlier account of the same name.
pub(super) fn belongs_to(secret: &Secret, account: &ServiceAccount) -> bool {
    secret
        .annotation(ACCOUNT_UID)
        .is_none_or(|uid| uid.is_empty() || uid == account.uid())
}

/// Whether `account` lists the Secret `name`.
pub(super) fn lists(account: &ServiceAccount, name: &str) -> bool {
    account
        .secrets
        .iter()
        .flatten()
        .any(|s| s.name.as_deref() == Some(name))
}

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let accounts = ctx.factory.informer::<ServiceAccount>();
    let secrets = super::secrets(&ctx, Api::all(ctx.factory.client.clone()), TYPE).await;
    accounts.wait_synced().await;
    secrets.store().add_index(BY_ACCOUNT, |s| vec![account_key(s)]);
    let queue = WorkQueue::new("serviceaccount_tokens_secret");
    enqueue_own(&secrets, &queue);
    let store = secrets.store();
    enqueue(&accounts, &queue, move |a| {
        keys(store.by_index(BY_ACCOUNT, &key(&a.metadata)))
    });
    let deleted = WorkQueue::new("serviceaccount_tokens_service");
    let sender = deleted.clone();
    secrets.on_event(move |event| {
        if let Event::Deleted(secret) = event {
            sender.add(format!("{}/{}", account_key(secret), secret.name()));
        }
    });
    let tokens = Tokens {
        ctx: ctx.clone(),
        accounts: accounts.store(),
        secrets: secrets.store(),
    };
    let references = References {
        client: ctx.client.clone(),
        secrets: secrets.store(),
    };
    tokio::join!(serve(&ctx, &queue, tokens), serve(&ctx, &deleted, references));
}

/// Reads an account from the server. Its name comes from an annotation, and may be no name at all.
async fn live_account(client: &Client, key: &str) -> keelson_client::Result<Option<ServiceAccount>> {
    let (namespace, name) = split_key(key);
    if matches!(name, "" | "." | "..") || name.contains(['/', '%']) {
        return Ok(None);
    }
    Api::namespaced(client.clone(), namespace).get_opt(name).await
}

struct Tokens {
    ctx: Context,
    accounts: Store<ServiceAccount>,
    secrets: Store<Secret>,
}

impl Reconcile for Tokens {
    async fn reconcile(&self, key: &str) -> Outcome {
        let options = &self.ctx.options;
        let (Some(secret), Some(key_file)) = (self.secrets.get(key), &options.service_account_key_file) else {
            return Ok(None);
        };
        let mut filled = with_cluster_data(&secret, &options.root_ca_pem);
        let has_token = !data(&secret, "token").is_empty();
        let cached = self.accounts.get(&account_key(&secret));
        if has_token && filled == *secret && cached.is_some_and(|a| belongs_to(&secret, &a)) {
            return Ok(None);
        }
        // The cache may lack an account that was created together with the Secret.
        let account = live_account(&self.ctx.client, &account_key(&secret)).await?;
        let api = Api::<Secret>::namespaced(self.ctx.client.clone(), secret.namespace());
        let Some(account) = account.filter(|a| belongs_to(&secret, a)) else {
            return done(api.delete(secret.name(), &secret.if_unchanged()).await);
        };
        if !has_token {
            let token = PrivateKey::read(key_file).and_then(|key| {
                // The API server finds the key by its id.
                let (signer, id) = (
                    Signer::Key(key.public().key_type.scheme(), &key),
                    jwk::Key::new(key.public().clone()).id,
                );
                signer.sign(("kid", &id), claims(&secret, &account).to_string().as_bytes())
            });
            set(&mut filled, "token", &token.map_err(Error::Other)?);
        }
        filled.annotate(ACCOUNT_UID, account.uid());
        done(api.replace(secret.name(), &filled).await)
    }
}

fn set(secret: &mut Secret, key: &str, value: &str) {
    secret
        .data
        .get_or_insert_default()
        .insert(key.into(), ByteString(value.into()));
}

fn with_cluster_data(secret: &Secret, root_ca: &str) -> Secret {
    let mut filled = secret.clone();
    if !root_ca.is_empty() {
        set(&mut filled, "ca.crt", root_ca);
    }
    if data(secret, "namespace").is_empty() {
        set(&mut filled, "namespace", secret.namespace());
    }
    filled
}

fn claims(secret: &Secret, account: &ServiceAccount) -> Value {
    json!({
        "iss": "kubernetes/serviceaccount",
        "sub": format!("system:serviceaccount:{}:{}", account.namespace(), account.name()),
        "kubernetes.io/serviceaccount/namespace": account.namespace(),
        "kubernetes.io/serviceaccount/secret.name": secret.name(),
        "kubernetes.io/serviceaccount/service-account.name": account.name(),
        "kubernetes.io/serviceaccount/service-account.uid": account.uid(),
    })
}

/// Removes a deleted token from its account's `secrets`. Keys are `namespace/account/secret`.
struct References {
    client: Client,
    secrets: Store<Secret>,
}

impl Reconcile for References {
    async fn reconcile(&self, key: &str) -> Outcome {
        let (account, secret) = key.rsplit_once('/').unwrap_or_default();
        let dangles = |a: &ServiceAccount| lists(a, secret) && !self.secrets.contains(&a.sibling(secret));
        let Some(mut account) = live_account(&self.client, account).await?.filter(dangles) else {
            return Ok(None);
        };
        account
            .secrets
            .get_or_insert_default()
            .retain(|s| s.name.as_deref() != Some(secret));
        done(Api::all(self.client.clone()).replace(account.name(), &account).await)
    }
}
