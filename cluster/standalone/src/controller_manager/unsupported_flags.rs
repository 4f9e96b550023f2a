//! Flags of kube-controller-manager that Keelson does not act on, each with the reason.

use crate::unsupported_flags::Verdict::{Idle, Missing, Only};
use crate::unsupported_flags::{Flags, Row};

const CLOUD: &str = "a cloud-controller-manager does what depends on a cloud";
const EVENTS: &str = "the controllers act on events and deadlines, not on a period";
const BATCH: &str = "changes of endpoints are not held back";
const PLUGINS: &str = "there are no in-tree volume plugins";
const AT_ONCE: &str = "the controllers start and stop at once";
const MIGRATION: &str = "no controller moves to another manager's Lease";

pub struct Table;

impl Flags for Table {
    const ROWS: &[Row] = &[
        ("allow-untagged-cloud", true, Idle(CLOUD)),
        ("cloud-config", false, Idle(CLOUD)),
        ("cluster-name", false, Idle(CLOUD)),
        ("concurrent-service-syncs", false, Idle(CLOUD)),
        ("configure-cloud-routes", true, Idle(CLOUD)),
        ("external-cloud-volume-plugin", false, Idle(CLOUD)),
        ("node-sync-period", false, Idle(CLOUD)),
        ("route-reconciliation-period", false, Idle(CLOUD)),
        ("attach-detach-reconcile-sync-period", false, Idle(EVENTS)),
        ("disable-attach-detach-reconcile-sync", true, Idle(EVENTS)),
        ("min-resync-period", false, Idle(EVENTS)),
        ("namespace-sync-period", false, Idle(EVENTS)),
        ("node-monitor-period", false, Idle(EVENTS)),
        ("resource-quota-sync-period", false, Idle(EVENTS)),
        ("endpoint-updates-batch-period", false, Idle(BATCH)),
        ("endpointslice-updates-batch-period", false, Idle(BATCH)),
        ("mirroring-endpointslice-updates-batch-period", false, Idle(BATCH)),
        ("enable-hostpath-provisioner", true, Idle(PLUGINS)),
        ("flex-volume-plugin-dir", false, Idle(PLUGINS)),
        ("pv-recycler-increment-timeout-nfs", false, Idle(PLUGINS)),
        ("pv-recycler-minimum-timeout-hostpath", false, Idle(PLUGINS)),
        ("pv-recycler-minimum-timeout-nfs", false, Idle(PLUGINS)),
        ("pv-recycler-pod-template-filepath-hostpath", false, Idle(PLUGINS)),
        ("pv-recycler-pod-template-filepath-nfs", false, Idle(PLUGINS)),
        ("pv-recycler-timeout-increment-hostpath", false, Idle(PLUGINS)),
        ("controller-shutdown-timeout", false, Idle(AT_ONCE)),
        ("controller-start-interval", false, Idle(AT_ONCE)),
        ("max-endpoints-per-slice", false, Idle("a slice holds 100")),
        ("mirroring-max-endpoints-per-subset", false, Idle("1000 are mirrored")),
        ("cidr-allocator-type", false, Only(&["RangeAllocator"], CLOUD)),
        ("cloud-provider", false, Only(&["", "external"], CLOUD)),
        (
            "enable-dynamic-provisioning",
            true,
            Only(&["true"], "claims are always offered to their provisioner"),
        ),
        ("enable-leader-migration", true, Only(&["false"], MIGRATION)),
        ("leader-migration-config", false, Missing(MIGRATION)),
    ];
}
