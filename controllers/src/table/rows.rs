//! The rows. After a change, `UPDATE_EXPECT=1 cargo test -p keelson-controllers --lib table` rewrites the manual's table.
use super::{Controller, row};
use crate::MANAGER;
use keelson_upstream::Gate;

/// The `run` function of a module, or the one that is named.
macro_rules! run {
    ($($module:ident)::+) => {
        Ok(|ctx| Box::pin(crate::$($module)::+::run(ctx)))
    };
    ($($module:ident)::+, $function:ident) => {
        Ok(|ctx| Box::pin(crate::$($module)::+::$function(ctx)))
    };
}

const CLOUD: &str = "a cloud-controller-manager runs it";
const GATED: &str = "its feature is off by default";

/// Every controller that kube-controller-manager knows by name.
pub static CONTROLLERS: &[Controller] = &[
    // Workloads
    row("deployment-controller", run!(deployment))
        .old("deployment")
        .flag("concurrent-deployment-syncs"),
    row("replicaset-controller", run!(replicaset))
        .old("replicaset")
        .flag("concurrent-replicaset-syncs"),
    row("replicationcontroller-controller", run!(replicationcontroller))
        .old("replicationcontroller")
        .account("replication-controller")
        .flag("concurrent-rc-syncs")
        .starts_with(&["v1/replicationcontrollers"]),
    row("statefulset-controller", run!(statefulset))
        .old("statefulset")
        .flag("concurrent-statefulset-syncs")
        .starts_with(&["apps/v1/statefulsets"]),
    row("daemonset-controller", run!(daemonset))
        .old("daemonset")
        .account("daemon-set-controller")
        .workers(2)
        .flag("concurrent-daemonset-syncs")
        .starts_with(&["apps/v1/daemonsets"]),
    row("job-controller", run!(job)).old("job").flag("concurrent-job-syncs"),
    row("cronjob-controller", run!(cronjob))
        .old("cronjob")
        .flag("concurrent-cron-job-syncs")
        .starts_with(&["batch/v1/cronjobs"]),
    row("ttl-after-finished-controller", run!(ttlafterfinished))
        .old("ttl-after-finished")
        .flag("concurrent-ttl-after-finished-syncs")
        .starts_with(&["batch/v1/jobs"]),
    row("horizontal-pod-autoscaler-controller", run!(podautoscaler))
        .old("horizontalpodautoscaling")
        .account("horizontal-pod-autoscaler")
        .flag("concurrent-horizontal-pod-autoscaler-syncs")
        .starts_with(&["autoscaling/v2/horizontalpodautoscalers"]),
    row("disruption-controller", run!(disruption))
        .old("disruption")
        .flag("concurrent-disruption-syncs")
        .starts_with(&["policy/v1/poddisruptionbudgets"]),
    // Namespaces and garbage
    row("resourcequota-controller", run!(resourcequota))
        .old("resourcequota")
        .flag("concurrent-resource-quota-syncs")
        .starts_with(&["v1/resourcequotas"]),
    row("namespace-controller", run!(namespace))
        .old("namespace")
        .workers(10)
        .flag("concurrent-namespace-syncs"),
    row("garbage-collector-controller", run!(garbagecollector))
        .old("garbagecollector")
        .account("generic-garbage-collector")
        .workers(20)
        .flag("concurrent-gc-syncs"),
    row("pod-garbage-collector-controller", run!(podgc))
        .old("podgc")
        .account("pod-garbage-collector"),
    // Services
    row("endpoints-controller", run!(endpoints))
        .old("endpoint")
        .account("endpoint-controller")
        .flag("concurrent-endpoint-syncs"),
    row("endpointslice-controller", run!(endpointslice))
        .old("endpointslice")
        .flag("concurrent-service-endpoint-syncs"),
    row("endpointslice-mirroring-controller", run!(endpointslicemirroring))
        .old("endpointslicemirroring")
        .account("endpointslicemirroring-controller")
        .flag("mirroring-concurrent-service-endpoint-syncs"),
    row("service-cidr-controller", run!(servicecidr))
        .account("service-cidrs-controller")
        .starts_with(&["networking.k8s.io/v1/servicecidrs"]),
    // Nodes
    row("node-ipam-controller", run!(nodeipam))
        .old("nodeipam")
        .account("node-controller")
        .needs("--allocate-node-cidrs", |o| o.cluster_cidr.is_some()),
    row("node-lifecycle-controller", run!(nodelifecycle))
        .old("nodelifecycle")
        .account("node-controller"),
    row("taint-eviction-controller", run!(tainteviction)).account("node-controller"),
    row("ttl-controller", run!(nodettl)).old("ttl"),
    // Volumes and devices
    row("persistentvolume-binder-controller", run!(volume::binder))
        .old("persistentvolume-binder")
        .account("persistent-volume-binder")
        .workers(1)
        .starts_with(&["v1/persistentvolumes", "v1/persistentvolumeclaims"]),
    row("persistentvolume-attach-detach-controller", run!(volume::attach))
        .old("attachdetach")
        .account("attachdetach-controller")
        .workers(1)
        .starts_with(&["v1/persistentvolumes", "storage.k8s.io/v1/volumeattachments"]),
    row("persistentvolume-expander-controller", run!(volume::expander))
        .old("persistentvolume-expander")
        .account("expand-controller")
        .starts_with(&["v1/persistentvolumeclaims"]),
    row(
        "persistentvolumeclaim-protection-controller",
        run!(volume::protection, run_claims),
    )
    .old("pvc-protection")
    .account("pvc-protection-controller")
    .starts_with(&["v1/persistentvolumeclaims"]),
    row(
        "persistentvolume-protection-controller",
        run!(volume::protection, run_volumes),
    )
    .old("pv-protection")
    .account("pv-protection-controller")
    .starts_with(&["v1/persistentvolumes"]),
    row(
        "volumeattributesclass-protection-controller",
        run!(volume::protection, run_attributes_classes),
    )
    .starts_with(&["storage.k8s.io/v1/volumeattributesclasses"]),
    row("ephemeral-volume-controller", run!(volume::ephemeral))
        .old("ephemeral-volume")
        .flag("concurrent-ephemeralvolume-syncs"),
    row("resourceclaim-controller", run!(resourceclaim))
        .old("resource-claim-controller")
        .flag("concurrent-resourceclaim-syncs")
        .account("resource-claim-controller")
        .workers(10)
        .starts_with(&[
            "resource.k8s.io/v1/resourceclaims",
            "resource.k8s.io/v1/resourceclaimtemplates",
        ]),
    // Identities and policies
    row("serviceaccount-controller", run!(serviceaccount))
        .old("serviceaccount")
        .account("service-account-controller"),
    row("serviceaccount-token-controller", run!(tokens::service_account))
        .old("serviceaccount-token")
        .account(MANAGER)
        .needs("--service-account-private-key-file", |o| {
            o.service_account_key_file.is_some()
        })
        .flag("concurrent-serviceaccount-token-syncs")
        .starts_with(&["v1/secrets?type=kubernetes.io/service-account-token"]),
    row(
        "legacy-serviceaccount-token-cleaner-controller",
        run!(tokens::legacy_cleaner),
    )
    .old("legacy-service-account-token-cleaner")
    .account("legacy-service-account-token-cleaner")
    .workers(1)
    .starts_with(&["v1/secrets?type=kubernetes.io/service-account-token"]),
    row("root-ca-certificate-publisher-controller", run!(rootca))
        .old("root-ca-cert-publisher")
        .account("root-ca-cert-publisher")
        .needs("--root-ca-file", |o| !o.root_ca_pem.is_empty()),
    row(
        "certificatesigningrequest-approving-controller",
        run!(certificates::approver),
    )
    .old("csrapproving")
    .account("certificate-controller")
    .starts_with(&["certificates.k8s.io/v1/certificatesigningrequests"]),
    row(
        "certificatesigningrequest-signing-controller",
        run!(certificates::signer),
    )
    .old("csrsigning")
    .needs("--cluster-signing-cert-file", |o| {
        crate::certificates::signer::signers(&o.signing).next().is_some()
    })
    .account("certificate-controller")
    .starts_with(&["certificates.k8s.io/v1/certificatesigningrequests"]),
    row(
        "certificatesigningrequest-cleaner-controller",
        run!(certificates::cleaner),
    )
    .old("csrcleaner")
    .account("certificate-controller")
    .workers(1)
    .starts_with(&["certificates.k8s.io/v1/certificatesigningrequests"]),
    row("bootstrap-signer-controller", run!(tokens::bootstrap, run_signer))
        .old("bootstrapsigner")
        .account("bootstrap-signer")
        .starts_with(&["v1/configmaps?metadata.name=cluster-info"])
        .workers(1)
        .off(),
    row("token-cleaner-controller", run!(tokens::bootstrap, run_cleaner))
        .old("tokencleaner")
        .account("token-cleaner")
        .starts_with(&["v1/secrets?type=bootstrap.kubernetes.io/token"])
        .workers(1)
        .off(),
    row("clusterrole-aggregation-controller", run!(clusterroleaggregation)).old("clusterrole-aggregation"),
    row("validatingadmissionpolicy-status-controller", run!(policystatus))
        .flag("concurrent-validating-admission-policy-status-syncs")
        .starts_with(&["admissionregistration.k8s.io/v1/validatingadmissionpolicies"]),
    row("storageversion-garbage-collector-controller", run!(storageversiongc))
        .old("storage-version-gc")
        .account("storage-version-garbage-collector")
        .workers(1)
        .off(),
    row(
        "kube-apiserver-serving-clustertrustbundle-publisher-controller",
        run!(certificates::trust_bundle),
    )
    .account("kube-apiserver-serving-clustertrustbundle-publisher")
    .workers(1)
    .needs("--root-ca-file", crate::certificates::trust_bundle::has_only_cas)
    .behind(Gate::ClusterTrustBundle),
    row(
        "podcertificaterequest-cleaner-controller",
        run!(certificates::pod_request_cleaner),
    )
    .account("podcertificaterequestcleaner")
    .workers(1)
    .starts_with(&["certificates.k8s.io/v1/podcertificaterequests"])
    .behind(Gate::PodCertificateRequest),
    row("storage-version-migrator-controller", run!(storagemigration))
        .old("svm")
        .workers(2)
        .starts_with(&["storagemigration.k8s.io/v1/storageversionmigrations"])
        .behind(Gate::StorageVersionMigrator),
    row("device-taint-eviction-controller", run!(devicetainteviction))
        .flag("concurrent-device-taint-eviction-syncs")
        .behind(Gate::DRADeviceTaints),
    // Names only
    row("podgroup-protection-controller", Err(GATED)),
    row("resourcepoolstatusrequest-controller", Err(GATED)),
    row("service-lb-controller", Err(CLOUD)).old("service"),
    row("node-route-controller", Err(CLOUD)).old("route"),
    row("cloud-node-lifecycle-controller", Err(CLOUD)).old("cloud-node-lifecycle"),
    row(
        "selinux-warning-controller",
        Err("it is not built, and off by default upstream"),
    ),
];
