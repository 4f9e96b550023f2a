//! A master's member of the datastore.

use super::Context;
use crate::fail::{Context as _, Failure, Result};
use crate::pki::Pair;
use keelson_apiserver as apiserver;
use keelson_kvstore as kvstore;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use tokio::sync::watch;

/// RocksDB's block cache, bytes: small, since the API server's watch caches sit above it.
const STORE_CACHE_BYTES: usize = 8 << 20;

/// A certificate that is read again when it was renewed.
#[derive(Debug)]
struct Renewed(apiserver::files::Watched<Arc<CertifiedKey>>);

impl ResolvesServerCert for Renewed {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.latest()))
    }
}

fn tls(pair: &Pair, client_ca: &Path) -> Result<Arc<rustls::ServerConfig>> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = rustls::RootCertStore::empty();
    for c in CertificateDer::pem_file_iter(client_ca).context(|| format!("read {}", client_ca.display()))? {
        let c = c.context(|| format!("parse {}", client_ca.display()))?;
        roots.add(c).context(|| format!("trust {}", client_ca.display()))?;
    }
    let verifier = rustls::server::WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone())
        .build()
        .context(|| "set up client certificates")?;
    let (name, with) = (pair.cert.display().to_string(), provider.clone());
    let parse = move |contents: &[Vec<u8>]| {
        let failed = |e: &dyn std::fmt::Display| format!("use {name}: {e}");
        let [cert, key] = contents else {
            return Err(failed(&"a certificate and a key are needed"));
        };
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(cert).collect();
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|e| failed(&e))?;
        let made = CertifiedKey::from_der(chain.map_err(|e| failed(&e))?, key, &with);
        made.map(Arc::new).map_err(|e| failed(&e))
    };
    let certificate = apiserver::files::Watched::open(vec![pair.cert.clone(), pair.key.clone()], parse);
    let mut config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .context(|| "choose TLS versions")?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(Renewed(certificate.map_err(Failure::new)?)));
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config))
}

/// Returns the store, while it runs.
pub fn start(ctx: &Context) -> watch::Receiver<Option<kvstore::Kv>> {
    let Context {
        supervisor,
        layout,
        state,
        keys,
        ..
    } = ctx;
    let (kv, kv_seen) = watch::channel::<Option<kvstore::Kv>>(None);
    let kv = Arc::new(kv);
    let (pair, ca) = (keys.pair("etcd-server"), keys.etcd_ca());
    let (name, data_dir) = (layout.name.clone(), layout.store());
    let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, state.etcd_port));
    supervisor.keep("kvstore", move |stop| {
        let (kv, pair, ca, name, data_dir) = (kv.clone(), pair.clone(), ca.clone(), name.clone(), data_dir.clone());
        async move {
            let mut options = kvstore::Options::new(name, data_dir).serve_at(addr, Some(tls(&pair, &ca)?));
            options.cache_bytes = STORE_CACHE_BYTES;
            let server = kvstore::Server::start(options)
                .await
                .context(|| "start the datastore")?;
            kv.send_replace(Some(server.kv()));
            let failure = tokio::select! {
                why = server.failed() => Some(why),
                () = stop.cancelled() => None,
            };
            kv.send_replace(None);
            server.shutdown().await;
            failure.map_or(Ok(()), |why| Err(Failure::new(why)))
        }
    });
    kv_seen
}
