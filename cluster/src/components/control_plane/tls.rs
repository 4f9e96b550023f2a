//! Configures the datastore's mutual TLS, for clients and between members.
//!
//! Only control-plane nodes hold certificates from the datastore's CA, and members name each other by id in every
//! message. A member's certificate is therefore not tied to its address, which may change.

use crate::components::Context;
use crate::operations::membership::peers::PEER_NAME;
use keelson_net::tls::{self, ClientConfig, Clients, IdentitySource, ServerConfig};
use keelson_pki::{Purpose, Roots};
use keelson_stdx::failure::Result;
use std::sync::Arc;

fn files(ctx: &Context) -> Result<(IdentitySource, Roots)> {
    let pair = ctx.keys.pair("etcd-server");
    Ok((
        IdentitySource::watch(&pair.cert, &pair.key)?,
        Roots::read(&ctx.keys.etcd_ca())?,
    ))
}

/// Returns the configuration of the client port and the peer port.
pub fn server(ctx: &Context) -> Result<Arc<ServerConfig>> {
    let (identity, roots) = files(ctx)?;
    let check = Clients::Require(Arc::new(move |chain, _| {
        tls::verify(&roots, chain, Purpose::CLIENT).map(drop)
    }));
    Ok(tls::server_config(&ctx.state.cluster.tls_policy()?, identity, check))
}

/// Returns the configuration for calling other members. It offers every version and suite, because the nodes get a new
/// policy one after the other.
pub fn client(ctx: &Context) -> Result<Arc<ClientConfig>> {
    let (identity, roots) = files(ctx)?;
    let usual = tls::trust(roots.into());
    Ok(tls::client_config(
        &Default::default(),
        Some(identity),
        Arc::new(move |chain, _| usual(chain, PEER_NAME)),
    ))
}
