//! A proxy without an API server, for the fuzz targets. It connects to nothing but one backend on loopback.

pub use crate::routing::pattern::Pattern;
pub use crate::translate::annotations::table::ANNOTATIONS;

use crate::serve::Proxy;
use crate::serve::egress::Egress;
use crate::translate::{Cache, Input, Object, Objects, translate};
use crate::{Listen, Options};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use keelson_client::informer::key_of;
use serde_json::{Value, from_value, json};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use tokio_util::sync::DropGuard;

/// A proxy whose port 80 is a free port of loopback. Every Service exists, and has the same endpoint.
pub struct IsolatedProxy {
    /// Where it listens.
    pub address: SocketAddr,
    proxy: Arc<Proxy>,
    options: Options,
    service: Arc<Service>,
    endpoints: Arc<EndpointSlice>,
    _listener: DropGuard,
}

impl IsolatedProxy {
    /// Starts a proxy without routes. Its backend is at `backend_port` of loopback.
    pub fn start(backend_port: u16, access_log: PathBuf) -> io::Result<IsolatedProxy> {
        let options = Options {
            access_log,
            ..Options::default()
        };
        // Without name servers no name is looked up, and every address in a URL is refused.
        let egress = Egress::new(&options, |_| false);
        let proxy = Proxy::with_egress(Arc::default(), &options, |address| address.is_loopback(), egress);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let address = listener.local_addr()?;
        let listen: Listen = Arc::new(move |_| listener.try_clone());
        let service = json!({"spec": {"ports": [{"name": "web", "port": 80}]}});
        let endpoints =
            json!({"ports": [{"name": "web", "port": backend_port}], "endpoints": [{"addresses": ["127.0.0.1"]}]});
        Ok(IsolatedProxy {
            address,
            _listener: proxy.open(80, &listen)?,
            proxy,
            options,
            service: from_value(service)?,
            endpoints: from_value(endpoints)?,
        })
    }

    /// Stores a Secret under `namespace/name`.
    pub fn put_secret(&self, key: &str, secret: Value) -> serde_json::Result<()> {
        self.proxy.secrets.put(key, &from_value(secret)?);
        Ok(())
    }

    /// Replaces all Ingresses, of which the first is the oldest, and all ConfigMaps.
    pub fn apply(&self, ingresses: Value, config_maps: Value) -> serde_json::Result<()> {
        let config_maps: Vec<Object> = from_value(config_maps)?;
        let plan = translate(&Input {
            options: &self.options,
            objects: &Objects {
                ingresses: from_value(ingresses)?,
                ..Objects::default()
            },
            service: &|_| Some(self.service.clone()),
            namespace: &|_| None,
            config_map: &|key| config_maps.iter().find(|object| key_of(&***object) == key).cloned(),
            secrets: &self.proxy.secrets,
            node_addresses: &[],
            cache: &Cache::default(),
            now: "",
        });
        let backends = &self.proxy.backends;
        backends.add(&plan.services, &|_| vec![self.endpoints.clone()]);
        backends.retain(&plan.services);
        self.proxy.set_table(plan.table);
        Ok(())
    }
}
