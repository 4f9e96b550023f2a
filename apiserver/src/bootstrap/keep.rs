//! What the running server makes again when it is taken away, and keeps in step with its files
//! (upstream: pkg/controlplane/controller/{systemnamespaces,kubernetesservice,clusterauthenticationtrust}).
use super::{Occasion, Options, ensure, ensure_service, namespaces, proxies, resource};
use keelson_auth::front_proxy::FrontProxy;
use keelson_kinds::objects::{Change, Objects};
use keelson_machinery::status::ApiError;
use keelson_pki::{Certificate, pem};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How often everything is looked at; a namespace that is gone is made again at once.
const INTERVAL: Duration = Duration::from_secs(10);

/// Runs until `stop`. `client_ca` is the file of the clients' authority.
pub async fn run(objects: Arc<dyn Objects>, options: Options, client_ca: Option<PathBuf>, stop: CancellationToken) {
    let mut gone = match resource("", "v1", "namespaces") {
        Ok(namespaces) => objects.watch(namespaces).await.ok(),
        Err(_) => None,
    };
    loop {
        let done = all(&objects, &options, client_ca.as_deref()).await;
        if let Err(error) = done {
            tracing::warn!(%error, "look after the server's own objects");
        }
        tokio::select! {
            () = stop.cancelled() => return,
            () = tokio::time::sleep(INTERVAL) => {}
            () = deletion(&mut gone) => {}
        }
    }
}

/// Returns when a namespace was deleted; never when there is no watch.
async fn deletion(changes: &mut Option<tokio::sync::mpsc::Receiver<Change>>) {
    while let Some(receiver) = changes {
        match receiver.recv().await {
            Some(Change::Deleted(_)) => return,
            Some(_) => {}
            None => *changes = None,
        }
    }
    std::future::pending().await
}

async fn all(objects: &Arc<dyn Objects>, options: &Options, client_ca: Option<&Path>) -> Result<(), ApiError> {
    ensure(objects, namespaces()?).await?;
    ensure_service(&**objects, options, Occasion::Upkeep).await?;
    let proxies = match &options.front_proxy {
        Some((proxy, _)) => Some((proxy, read(&proxy.ca).await?)),
        None => None,
    };
    let client_ca = match client_ca {
        Some(path) => read(path).await?,
        None => Vec::new(),
    };
    trust(objects, &client_ca, proxies).await
}

async fn read(path: &Path) -> Result<Vec<u8>, ApiError> {
    let read = tokio::fs::read(path).await;
    read.map_err(|e| ApiError::internal(format!("read {}: {e}", path.display())))
}

/// Tells servers that authenticate by ours which authorities clients have: those of this server and of others, without
/// those that have run out; and whose word they may take for who is asking.
async fn trust(
    objects: &Arc<dyn Objects>,
    pem: &[u8],
    proxies: Option<(&FrontProxy, Vec<u8>)>,
) -> Result<(), ApiError> {
    const NAME: &str = "extension-apiserver-authentication";
    let maps = resource("", "v1", "configmaps")?;
    let Some(mut map) = objects.get(maps, "kube-system", NAME).await? else {
        return Err(ApiError::not_found("", "configmaps", NAME));
    };
    let mut data = map["data"].as_object().cloned().unwrap_or_default();
    let told = data.get("client-ca-file").and_then(Value::as_str).unwrap_or_default();
    let wanted = united(told.as_bytes(), pem);
    if !wanted.is_empty() {
        data.insert("client-ca-file".into(), wanted.into());
    }
    if let Some((proxy, pem)) = proxies {
        proxies::add(&mut data, proxy, &pem);
    }
    if data.is_empty() || map["data"].as_object() == Some(&data) {
        return Ok(());
    }
    map["data"] = data.into();
    match objects.update(maps, "kube-system", NAME, map).await {
        // Another server wrote its own; the next look finds both.
        Err(e) if e.reason != "Conflict" => Err(e),
        _ => Ok(()),
    }
}

/// The certificates of both texts, each once, as PEM. The first text as it is, when it has them all.
pub(super) fn united(first: &[u8], second: &[u8]) -> String {
    let blocks = |text| {
        pem::blocks(text)
            .into_iter()
            .filter(|block| block.label == "CERTIFICATE")
            .map(|block| block.der)
    };
    let is_current = |der: &Vec<u8>| Certificate::from_der(der).is_ok_and(|c| c.not_after > jiff::Timestamp::now());
    let read = |text| Vec::from_iter(blocks(text).filter(is_current));
    let mut all = read(first);
    let (known, listed) = (all.len(), blocks(first).count());
    for c in read(second) {
        if !all.contains(&c) {
            all.push(c);
        }
    }
    if all.len() == known && known == listed {
        return String::from_utf8_lossy(first).into_owned();
    }
    all.iter().map(|der| pem::encode("CERTIFICATE", der)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, KeyPair};

    fn authority(years: i32) -> String {
        let mut p = CertificateParams::default();
        p.not_after = rcgen::date_time_ymd(2020 + years, 1, 1);
        p.self_signed(&KeyPair::generate().unwrap()).unwrap().pem()
    }

    #[test]
    fn authorities_of_several_servers_are_united() {
        let (a, b, old) = (authority(100), authority(100), authority(1));
        let both = united(a.as_bytes(), b.as_bytes());
        assert_eq!(pem::blocks(both.as_bytes()).len(), 2);
        // Nothing changes the second time, and what has run out goes.
        assert_eq!(united(both.as_bytes(), b.as_bytes()), both);
        let cleaned = united((old + &a).as_bytes(), a.as_bytes());
        assert_eq!(cleaned, a);
    }
}
