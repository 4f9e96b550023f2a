//! Issues certificates for approved requests to the built-in signers.
use super::authority::Authority;
use super::request::{CLIENT, KUBELET_CLIENT, KUBELET_SERVING, LEGACY_UNKNOWN, Request};
use super::{Csr, certificate, follow, has_condition, with_condition};
use crate::common::keyed::{Reconcile, done, serve};
use crate::common::{Context, Error, Outcome};
use crate::{Signing, SigningFiles};
use k8s_openapi::ByteString;
use k8s_openapi::jiff::Timestamp;
use keelson_client::{Api, Store};
use std::time::Duration;

const LIFETIME_SECONDS_MIN: i32 = 600;

/// The signers that have an authority.
pub fn signers(signing: &Signing) -> impl Iterator<Item = (&'static str, &SigningFiles)> {
    let all = [
        (KUBELET_SERVING, &signing.kubelet_serving),
        (KUBELET_CLIENT, &signing.kubelet_client),
        (CLIENT, &signing.kube_apiserver_client),
        (LEGACY_UNKNOWN, &signing.legacy_unknown),
    ];
    all.into_iter()
        .filter_map(|(name, files)| Some((name, files.as_ref()?)))
}

/// Checks that the files of every signer are usable.
pub fn check_files(signing: &Signing) -> Result<(), String> {
    signers(signing).try_for_each(|(_, files)| Authority::read(files).map(drop))
}

/// Runs the controller until it is dropped.
pub async fn run(ctx: Context) {
    let (requests, queue) = follow(&ctx, "csrsigning").await;
    let controller = Signer {
        ctx: ctx.clone(),
        requests,
    };
    serve(&ctx, &queue, controller).await;
}

struct Signer {
    ctx: Context,
    requests: Store<Csr>,
}

impl Reconcile for Signer {
    async fn reconcile(&self, name: &str) -> Outcome {
        let Some(csr) = self.requests.get(name) else {
            return Ok(None);
        };
        match answer(&csr, &self.ctx.options.signing, Timestamp::now()).map_err(Error::Other)? {
            Some(answered) => done(Api::all(self.ctx.client.clone()).replace_status(name, &answered).await),
            None => Ok(None),
        }
    }
}

/// The request with a certificate or the condition Failed, if an answer is due. An error is the authority's fault.
pub(super) fn answer(csr: &Csr, signing: &Signing, now: Timestamp) -> Result<Option<Csr>, String> {
    let settled = certificate(csr).is_some() || has_condition(csr, "Denied") || has_condition(csr, "Failed");
    if settled || !has_condition(csr, "Approved") {
        return Ok(None);
    }
    let Some((signer, files)) = signers(signing).find(|(name, _)| *name == csr.spec.signer_name) else {
        return Ok(None);
    };
    let request = match Request::parse(csr).and_then(|request| request.check(signer).map(|()| request)) {
        Ok(request) => request,
        Err(why) => return Ok(Some(with_condition(csr, "Failed", "SignerValidationFailure", why))),
    };
    let seconds = csr
        .spec
        .expiration_seconds
        .map(|s| s.max(LIFETIME_SECONDS_MIN).unsigned_abs());
    let lifetime = seconds
        .map_or(Duration::MAX, |s| Duration::from_secs(s.into()))
        .min(signing.duration);
    let pem = Authority::read(files)?.issue(&request, lifetime, now)?;
    let mut csr = csr.clone();
    csr.status.get_or_insert_default().certificate = Some(ByteString(pem.into()));
    Ok(Some(csr))
}
