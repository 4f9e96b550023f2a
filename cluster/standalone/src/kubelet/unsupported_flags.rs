//! Upstream's flags that mirror no field of the configuration, and that the kubelet does not act on.

use crate::unsupported_flags::Verdict::{self, Idle, Only};
use crate::unsupported_flags::{Flags, Row};

const CADVISOR: Verdict = Idle("there is no cAdvisor");
const LOG: Verdict = Idle("the log is plain, unbuffered text");
const DEAD: Verdict = Idle("one dead predecessor of each container is kept");
const LOCK: Verdict = Only(&["", "false"], "the lock file is not built");

pub struct Kubelet;

impl Flags for Kubelet {
    const ROWS: &[Row] = &[
        ("lock-file", false, LOCK),
        ("exit-on-lock-contention", true, LOCK),
        ("experimental-mounter-path", false, Idle("no mount helper is run")),
        (
            "experimental-allocatable-ignore-eviction",
            true,
            Idle("hard thresholds always count"),
        ),
        ("pod-infra-container-image", false, Idle("the runtime chooses it")),
        ("runtime-cgroups", false, Idle("the runtime stays in its cgroup")),
        ("minimum-container-ttl-duration", false, DEAD),
        ("maximum-dead-containers", false, DEAD),
        ("maximum-dead-containers-per-container", false, DEAD),
        ("log-json-info-buffer-size", false, LOG),
        ("log-json-split-stream", true, LOG),
        ("log-text-info-buffer-size", false, LOG),
        ("log-text-split-stream", true, LOG),
        ("application-metrics-count-limit", false, CADVISOR),
        ("boot-id-file", false, CADVISOR),
        ("container-hints", false, CADVISOR),
        ("containerd", false, CADVISOR),
        ("containerd-namespace", false, CADVISOR),
        ("enable-load-reader", true, CADVISOR),
        ("event-storage-age-limit", false, CADVISOR),
        ("event-storage-event-limit", false, CADVISOR),
        ("global-housekeeping-interval", false, CADVISOR),
        ("housekeeping-interval", false, CADVISOR),
        ("log-cadvisor-usage", true, CADVISOR),
        ("machine-id-file", false, CADVISOR),
        ("storage-driver-buffer-duration", false, CADVISOR),
        ("storage-driver-db", false, CADVISOR),
        ("storage-driver-host", false, CADVISOR),
        ("storage-driver-password", false, CADVISOR),
        ("storage-driver-secure", true, CADVISOR),
        ("storage-driver-table", false, CADVISOR),
        ("storage-driver-user", false, CADVISOR),
    ];
}
