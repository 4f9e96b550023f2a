//! The order of admission: built-in plugins, policies, webhooks, and last the quota.
use super::dynamic::{Dynamic, Invocations};
use super::{
    Operation, Plugin, Request, certificates, claim_status, declared_features, device_access, escalation, ingress,
    limit_ranger, namespace, node, optional, owner_references, pod, pod_resize, pod_security, quota, runtime_class,
    service_account, signers, storage, toleration_restriction, topology, workers,
};
use keelson_api_common::reload::Reloader;
use keelson_auth::Authorizer;
use keelson_auth::rbac::Rbac;
use keelson_kinds::objects::{Caches, Objects};
use keelson_machinery::status::ApiError;
use keelson_upstream::{Features, Gate, KubernetesVersion};
use keelson_webhooks::Dialer;
use serde_json::Value;
use std::sync::Arc;

/// The plugins that are on unless they are disabled by name, in upstream's order.
pub const PLUGINS: &[&str] = &[
    "NamespaceLifecycle",
    "LimitRanger",
    "ServiceAccount",
    "NodeRestriction",
    "TaintNodesByCondition",
    "PodSecurity",
    "Priority",
    "DefaultTolerationSeconds",
    "DefaultStorageClass",
    "StorageObjectInUseProtection",
    "PersistentVolumeClaimResize",
    "RuntimeClass",
    "CertificateApproval",
    "CertificateSigning",
    "ClusterTrustBundleAttest",
    "CertificateSubjectRestriction",
    "DefaultIngressClass",
    "PodTopologyLabels",
    "NodeDeclaredFeatureValidator",
    "PodResizeValidator",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionWebhook",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionWebhook",
    "ResourceQuota",
];

/// The plugins that are off unless they are enabled by name.
pub const OPTIONAL_PLUGINS: &[&str] = &[
    "NamespaceAutoProvision",
    "LimitPodHardAntiAffinityTopology",
    "AlwaysPullImages",
    "PodNodeSelector",
    "ExtendedResourceToleration",
    "DenyServiceExternalIPs",
    "NamespaceExists",
    "PodTolerationRestriction",
    "EventRateLimit",
    "ImagePolicyWebhook",
    "OwnerReferencesPermissionEnforcement",
];

/// Which plugins run, and their settings.
#[derive(Clone, Debug)]
pub struct ChainOptions {
    pub features: Features,
    /// Names from [`PLUGINS`].
    pub disabled_plugins: Vec<String>,
    pub settings: super::Settings,
    /// How long pods stay on a node that is not ready, and on one that is not reachable, unless they say otherwise.
    pub toleration_seconds: [i64; 2],
    /// Restricts nodes further than upstream does.
    pub workers: Option<workers::Workers>,
}

impl Default for ChainOptions {
    fn default() -> Self {
        ChainOptions {
            features: Features::default(),
            disabled_plugins: Vec::new(),
            settings: super::Settings::default(),
            toleration_seconds: [300, 300],
            workers: None,
        }
    }
}

/// Whether a plugin runs. Rules that upstream has in its registries are in neither list, and always do.
pub(super) fn is_enabled(options: &ChainOptions, plugin: &str) -> bool {
    let is_in = |names: &[String]| names.iter().any(|name| name == plugin);
    match OPTIONAL_PLUGINS.contains(&plugin) {
        true => is_in(&options.settings.enabled_plugins),
        false => !(PLUGINS.contains(&plugin) && is_in(&options.disabled_plugins)),
    }
}

/// The plugins in the order in which they run.
pub struct Chain {
    first: Vec<Box<dyn Plugin>>,
    dynamic: Option<Dynamic>,
    last: Vec<Box<dyn Plugin>>,
    authorizer: Arc<dyn Authorizer>,
}

impl Chain {
    /// Adds the restriction of workers, if the options have it.
    pub fn restricting_workers(
        mut self,
        objects: Arc<dyn Objects>,
        caches: &Arc<dyn Caches>,
        options: &ChainOptions,
    ) -> Result<Self, ApiError> {
        if let Some(cluster) = options.workers.clone().filter(|_| is_enabled(options, workers::NAME)) {
            let nodes = workers::node_index::NodeIndex::follow(caches)?;
            // NodeRestriction must not see the labels that this one restores, also not in its second run.
            self.last.insert(
                0,
                Box::new(workers::Restriction {
                    objects,
                    cluster,
                    nodes,
                }),
            );
        }
        Ok(self)
    }

    /// Adds a plugin that runs after the webhooks and policies, so that none of them can undo its changes.
    pub fn with_final_plugin(mut self, factory: Option<&dyn super::PluginFactory>) -> Self {
        if let Some(factory) = factory {
            self.last.insert(0, factory.create(self.authorizer.clone()));
        }
        self
    }

    /// The built-in plugins that are enabled.
    pub fn standard(
        objects: Arc<dyn Objects>,
        rbac: Rbac,
        authorizer: Arc<dyn Authorizer>,
        options: &ChainOptions,
    ) -> Self {
        let mut first: Vec<Box<dyn Plugin>> = vec![
            Box::new(optional::NamespaceAutoProvision(objects.clone())),
            Box::new(namespace::Lifecycle::new(objects.clone())),
            Box::new(optional::NamespaceExists(objects.clone())),
            Box::new(optional::AntiAffinityTopology),
            Box::new(limit_ranger::LimitRanger::new(objects.clone())),
            Box::new(service_account::ServiceAccount::new(objects.clone())),
            Box::new(node::Restriction::new(objects.clone(), authorizer.clone())),
            Box::new(node::Taints),
            Box::new(optional::AlwaysPullImages),
            Box::new(pod_security::PodSecurity::new(
                objects.clone(),
                options.settings.pod_security.clone(),
            )),
            Box::new(optional::PodNodeSelector::new(objects.clone(), &options.settings)),
            Box::new(pod::Priority::new(objects.clone())),
            Box::new(pod::DefaultTolerationSeconds {
                seconds: options.toleration_seconds,
            }),
            Box::new(toleration_restriction::TolerationRestriction {
                objects: objects.clone(),
                configuration: options.settings.tolerations.clone(),
            }),
            Box::new(optional::ExtendedResourceToleration),
            Box::new(storage::DefaultClass(objects.clone())),
            Box::new(storage::InUseProtection),
            Box::new(storage::ClaimResize(objects.clone())),
            Box::new(runtime_class::RuntimeClass::new(objects.clone())),
            Box::new(signers::Approval(authorizer.clone())),
            Box::new(signers::Signing(authorizer.clone())),
            Box::new(signers::Attestation(authorizer.clone())),
            Box::new(signers::PodCertificateSigning(authorizer.clone())),
            Box::new(signers::SubjectRestriction),
            Box::new(ingress::DefaultClass(objects.clone())),
            Box::new(optional::DenyServiceExternalIps),
            Box::new(topology::PodTopologyLabels::new(objects.clone())),
            Box::new(device_access::AdminAccess(objects.clone())),
            Box::new(escalation::Escalation::new(rbac, authorizer.clone())),
        ];
        if options.features.has(Gate::DRAResourceClaimGranularStatusAuthorization) {
            first.push(Box::new(claim_status::ClaimStatusRights(authorizer.clone())));
        }
        if options.features.has(Gate::NodeDeclaredFeatures) {
            first.push(Box::new(declared_features::DeclaredFeatureValidator(objects.clone())));
        }
        if options.features.version() >= KubernetesVersion::V1_36 {
            first.push(Box::new(pod_resize::ResizeValidator(objects.clone())));
        }
        let mut last: Vec<Box<dyn Plugin>> = vec![
            // After the webhooks, so that none of them can forge the requester.
            Box::new(certificates::Requester),
            // It charges only what all others have admitted.
            Box::new(quota::ResourceQuota::new(objects.clone(), &options.features)),
        ];
        for plugins in [&mut first, &mut last] {
            plugins.retain(|plugin| is_enabled(options, plugin.name()));
        }
        Chain {
            first,
            dynamic: None,
            last,
            authorizer,
        }
    }

    /// Adds the enabled plugins that need a configuration or the served kinds.
    pub fn with_configured_plugins(mut self, caches: &Arc<dyn Caches>, options: &ChainOptions) -> Result<Self, String> {
        if let Some(plugin) = options.settings.event_rate_limit()? {
            self.first.push(Box::new(plugin));
        }
        if let Some(plugin) = options.settings.image_policy()? {
            self.first.push(Box::new(plugin));
        }
        let owners = owner_references::OwnerPermissions {
            authorizer: self.authorizer.clone(),
            caches: Arc::downgrade(caches),
        };
        if is_enabled(options, owners.name()) {
            self.first.push(Box::new(owners));
        }
        Ok(self)
    }

    /// Adds webhooks and policies. Returns when all that are stored are in force.
    pub async fn with_dynamic(
        mut self,
        caches: &Arc<dyn Caches>,
        dialer: &Dialer,
        options: &ChainOptions,
        reloader: &Reloader,
    ) -> Result<Self, ApiError> {
        self.dynamic = Some(Dynamic::start(caches, dialer, self.authorizer.clone(), options, reloader).await?);
        Ok(self)
    }

    /// The mutating phase. Returns whether a webhook or a policy changed the object.
    pub async fn mutate(&self, request: &Request<'_>, object: &mut Value) -> Result<bool, ApiError> {
        let mut invocations = Invocations::default();
        mutate(&self.first, request, object).await?;
        if let Some(dynamic) = &self.dynamic {
            dynamic.mutate(request, object, &mut invocations).await?;
            if invocations.has_changes() {
                // An injected container, for example, still needs its token mount and its default limits.
                let before = object.clone();
                mutate(&self.first, request, object).await?;
                invocations.begin_second_round(*object != before);
                dynamic.mutate(request, object, &mut invocations).await?;
            }
        }
        mutate(&self.last, request, object).await?;
        Ok(invocations.has_changes())
    }

    /// The validating phase.
    pub async fn validate(&self, request: &Request<'_>, object: &Value) -> Result<(), ApiError> {
        validate(&self.first, request, object).await?;
        if let Some(dynamic) = &self.dynamic {
            dynamic.validate(request, object).await?;
            if request.operation == Operation::Create && dynamic.has_rules() {
                // A webhook may take longer than the deletion of a namespace, which the new object would then outlive.
                if let Some(lifecycle) = self.first.iter().find(|plugin| plugin.name() == namespace::NAME) {
                    lifecycle.mutate(request, &mut Value::Null).await?;
                }
            }
        }
        validate(&self.last, request, object).await
    }

    /// Whether both phases would pass a change of nothing but the `renewTime` of a node's Lease, whatever the Lease holds.
    /// Of the built-in plugins only NodeRestriction looks at one.
    pub fn admits_renewal(&self, request: &Request<'_>) -> bool {
        keelson_auth::node::name_of(request.user).is_none_or(|node| node == request.name)
            && self.dynamic.as_ref().is_none_or(|dynamic| !dynamic.may_match(request))
    }

    /// Whether who may update may also create: a PUT of an object that is not there does
    /// (upstream: handlers/update.go, withAuthorization).
    pub async fn authorize_create(&self, request: &Request<'_>) -> Result<(), ApiError> {
        let asked = request.attributes("create");
        self.authorizer.authorize(&asked).await.require(&asked)
    }
}

async fn mutate(plugins: &[Box<dyn Plugin>], request: &Request<'_>, object: &mut Value) -> Result<(), ApiError> {
    if request.operation != Operation::Connect {
        for plugin in plugins {
            plugin.mutate(request, object).await?;
        }
    }
    Ok(())
}

async fn validate(plugins: &[Box<dyn Plugin>], request: &Request<'_>, object: &Value) -> Result<(), ApiError> {
    if request.operation != Operation::Connect {
        for plugin in plugins {
            plugin.validate(request, object).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use keelson_kinds::objects::memory::Memory;

    fn running(options: &ChainOptions) -> Vec<&'static str> {
        let rbac = Rbac::default();
        let chain = Chain::standard(Arc::new(Memory::default()), rbac.clone(), Arc::new(rbac), options);
        chain
            .first
            .iter()
            .chain(&chain.last)
            .map(|plugin| plugin.name())
            .collect()
    }

    #[tokio::test]
    async fn each_flag_switches_the_one_plugin_of_its_name() {
        let newest = ChainOptions {
            features: Features::new(KubernetesVersion::NEWEST),
            ..ChainOptions::default()
        };
        let usual = running(&newest);
        // Webhooks and policies are not in these lists.
        for name in PLUGINS.iter().filter(|name| !name.contains("Admission")) {
            let options = ChainOptions {
                disabled_plugins: vec![(*name).to_owned()],
                ..newest.clone()
            };
            assert_eq!(running(&options).len(), usual.len() - 1, "{name}");
        }
        let added_later = [
            "EventRateLimit",
            "ImagePolicyWebhook",
            "OwnerReferencesPermissionEnforcement",
        ];
        for name in OPTIONAL_PLUGINS.iter().filter(|name| !added_later.contains(name)) {
            let mut options = newest.clone();
            options.settings.enabled_plugins.push((*name).to_owned());
            assert_eq!(running(&options).len(), usual.len() + 1, "{name}");
        }
    }
}
