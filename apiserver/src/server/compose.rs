//! Puts the parts of a server together from its options.

use super::{failed, start, store_failed};
use crate::aggregation::Aggregation;
use crate::allocation::Allocators;
use crate::allocation::repair::Repair;
use crate::crd::Definitions;
use crate::endpoints::{self, Api};
use crate::options::Options;
use crate::registry::Registry;
use crate::streaming::Streaming;
use keelson_admission::{Chain, ChainOptions};
use keelson_api_common::reload::Reloader;
use keelson_auth::authenticate::Authentication;
use keelson_auth::external_signer::ExternalSigner;
use keelson_auth::modes::{Mode, Modes};
use keelson_auth::rbac::Rbac;
use keelson_auth::static_tokens::StaticTokens;
use keelson_auth::tokens::{self, Tokens};
use keelson_kinds::objects::Caches;
use keelson_storage::{Storage, encryption};
use keelson_webhooks::EgressNetwork;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

pub(super) async fn compose(
    options: &Options,
    storage: Arc<dyn Storage>,
    stop: &CancellationToken,
) -> start::Result<Api> {
    let metrics = endpoints::component_registry(options.features);
    let reloader = Reloader {
        metrics: metrics.clone(),
        stop: stop.clone(),
    };
    let allocators = Allocators::new(options, storage.clone());
    let storage = encryption::wrap(storage, &options.encryption, &reloader)
        .map_err(|e| failed("set up encryption at rest")(&e))?;
    let registry = Registry::new(
        options.features,
        storage,
        allocators,
        options.limits.event_ttl,
        metrics,
        stop.clone(),
    );
    let objects = registry.objects();
    let (rbac, repair) = tokio::join!(
        Rbac::start(objects.clone(), stop.clone()),
        Repair::start(registry.clone())
    );
    let rbac = rbac.map_err(|e| store_failed("load RBAC policy")(&e))?;
    let repair = repair.map_err(|e| store_failed("check the addresses and node ports of Services")(&e))?;
    tokio::spawn(
        stop.clone()
            .run_until_cancelled_owned(repair.run(options.limits.repair_interval)),
    );
    let tokens = token_issuer(options, objects.clone()).await?;
    let access = &options.access;
    let tokens = Arc::new(tokens.with_settings(&tokens::Settings {
        former_issuers: &access.former_issuers,
        audiences: &access.audiences,
        extends: access.extends_tokens,
        lifetime_max: access.token_lifetime_max,
        jwks_uri: access.identity.jwks_uri.as_ref(),
    }));
    let users = match &options.token_file {
        Some(path) => StaticTokens::read(path).map_err(|e| failed(format!("use {}", path.display()))(&e))?,
        None => StaticTokens::default(),
    };
    let caches: Arc<dyn Caches> = registry.clone();
    let authorizer = Modes::start(
        &access.authorization,
        &access.identity,
        &caches,
        rbac.clone(),
        &options.egress,
        &reloader,
    )
    .map_err(|e| failed("set up authorization")(&e))?;
    let plugins = ChainOptions {
        features: options.features,
        disabled_plugins: access.disabled_plugins.clone(),
        settings: access.admission.clone(),
        toleration_seconds: access.toleration_seconds,
        workers: access.workers.clone(),
    };
    let chain = Chain::standard(objects.clone(), rbac, authorizer.clone(), &plugins)
        .with_configured_plugins(&caches, &plugins)
        .map_err(|error| failed("set up admission")(&error))?
        .with_final_plugin(access.final_plugin.as_deref())
        .restricting_workers(objects.clone(), &caches, &plugins)
        .map_err(|e| failed("restrict workers")(&e))?;
    let dialer = crate::service_resolver::dialer(&registry, options.aggregation.to_endpoints, &options.egress);
    let cluster_egress = options.egress.select(EgressNetwork::Cluster);
    let chain = chain.with_dynamic(&caches, &dialer, &plugins, &reloader).await;
    registry.set_admission(chain.map_err(|e| store_failed("load admission webhooks and policies")(&e))?);
    let streaming = Streaming::new(&options.kubelet, cluster_egress.clone(), objects.clone(), stop.clone())
        .map_err(|e| failed("set up the way to kubelets")(&e))?;
    if options.kubelet.serves_resource_metrics {
        use crate::resource_metrics::{GROUP, RESOURCES, VERSION};
        registry.serve(|sources| sources.computed.push(([GROUP, VERSION], RESOURCES.iter().collect())));
        if options.features.version() >= keelson_upstream::KubernetesVersion::V1_37 {
            registry.serve(|sources| sources.computed.push(([GROUP, "v1"], RESOURCES.iter().collect())));
        }
    }
    let mut authentication = Authentication::new(tokens.clone())
        .with_static_tokens(users)
        .with_anonymous(access.anonymous && !authorizer.has(Mode::AlwaysAllow))
        .with_external(&access.identity, &options.egress, &reloader)
        .map_err(|e| failed("set up authentication")(&e))?;
    if access.bootstrap_tokens {
        authentication = authentication.with_bootstrap_tokens(objects);
    }
    let authentication = Arc::new(authentication);

    let definitions = Definitions::start(&registry, dialer, stop.clone()).await;
    let definitions = definitions.map_err(|e| store_failed("load the definitions of custom resources")(&e))?;
    let aggregation = Aggregation::start(&registry, &options.aggregation, cluster_egress, stop.clone()).await;
    let aggregation = aggregation.map_err(|e| store_failed("load the APIServices")(&e))?;
    Api::new(
        registry,
        definitions,
        aggregation,
        endpoints::Access {
            console: options
                .console
                .clone()
                .map(|options| endpoints::Console::new(options, authentication.clone())),
            authenticator: authentication,
            authorizer,
            tokens,
            administrators: access.administrators.clone(),
            restricts_workers: access.workers.is_some(),
        },
        Arc::new(streaming),
        options,
    )
    .map_err(|e| failed("set up audit")(&e))
}

/// All keys in one PEM text, and the names of the files for errors.
fn service_account_keys(options: &Options) -> start::Result<(Vec<u8>, String)> {
    let (mut pem, mut names) = (Vec::new(), Vec::new());
    for path in &options.service_account_keys {
        let text = std::fs::read(path).map_err(|e| failed(format!("read {}", path.display()))(&e))?;
        pem.extend_from_slice(&text);
        pem.push(b'\n');
        names.push(path.display().to_string());
    }
    Ok((pem, names.join(", ")))
}

async fn token_issuer(options: &Options, objects: Arc<dyn keelson_kinds::objects::Objects>) -> start::Result<Tokens> {
    let issuer = &options.service_account_issuer;
    let Some(socket) = &options.access.token_signer_socket else {
        let (keys, files) = service_account_keys(options)?;
        return Tokens::new(&keys, issuer, objects).map_err(|error| failed(format!("use {files}"))(&error));
    };
    let step = "use --service-account-signing-endpoint";
    if !options
        .features
        .has(keelson_upstream::Gate::ExternalServiceAccountTokenSigner)
    {
        return Err(failed(step)(
            &"it needs the feature gate ExternalServiceAccountTokenSigner",
        ));
    }
    let signer = ExternalSigner::connect(socket)
        .await
        .map_err(|error| failed(step)(&error))?;
    if options.access.token_lifetime_max > Some(signer.lifetime_max) {
        return Err(failed(step)(&format!(
            "lower --service-account-max-token-expiration to the signer's limit of {:?}",
            signer.lifetime_max
        )));
    }
    Ok(Tokens::with_external_signer(signer, issuer, objects))
}
