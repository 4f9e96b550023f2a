//! Bounds on what requests may cost the server. Those of one object or patch are in `keelson_machinery::limits`.
use std::time::Duration;

/// Terms of a label selector or a field selector in a request. A watch checks each of them for each event.
pub const SELECTOR_TERMS_MAX: usize = 1000;
/// Steps to find out whether a user holds the permissions that they grant. A step compares 64 held rules.
pub const COVERAGE_STEPS_MAX: usize = 20_000_000;
/// Warnings that one check of an object writes. Fewer than these fit into a response.
pub const WARNINGS_MAX: usize = 256;
/// Steps to find the lines in which two specs differ, for an error message. After them, the rest counts as changed.
pub const DIFF_STEPS_MAX: usize = 300_000;
/// Containers and init containers of a new pod. Admission adds a mount and resources to each.
pub const POD_CONTAINERS_MAX: usize = 10_000;

/// A body or a stored object of up to so many bytes is decoded without measuring it first.
pub const UNMEASURED_BYTES_MAX: usize = 8 << 10;
/// A request is heavy if its body or its stored object has more bytes.
pub const LIGHT_BYTES_MAX: usize = 64 << 10;
/// A request is heavy if its object takes more bytes as a tree.
pub const LIGHT_TREE_BYTES_MAX: usize = 1 << 20;
/// Code that is not optimized takes so many times as long for the same work.
const SLOWDOWN: u64 = if cfg!(debug_assertions) { 10 } else { 1 };
/// Time that a request may take at a stretch without counting against its tenant.
pub const SHORT_POLL_MAX: Duration = Duration::from_micros(250 * SLOWDOWN);
/// Longer stretches of one tenant get one part in so many of a shared thread. Beyond that, its requests take turns.
pub const UNPACED_TIME_DIVISOR: u32 = 2;
/// Computing that such tenants may have in progress without turns, while no other tenant has a request.
pub const UNPACED_BACKLOG_MAX: Duration = Duration::from_millis(25 * SLOWDOWN);
/// Processor time that a light request may take at a stretch.
pub const LIGHT_POLL_MAX: Duration = Duration::from_millis(2 * SLOWDOWN);
/// Longer stretches of one tenant get one part in so many of a shared thread. Beyond that, all its requests are heavy.
pub const SHARED_TIME_DIVISOR: u32 = 20;
/// A tenant's requests stay heavy for at most this long after its last long stretch.
pub const SLOW_TIME_MAX: Duration = Duration::from_secs(60);

/// Heavy requests of one tenant that run or wait. Further ones get 429.
pub const TENANT_REQUESTS_MAX: usize = 256;
/// Threads for the heavy requests of one tenant. It also gets no more than half of the processors.
pub const TENANT_THREADS_MAX: usize = 2;
/// Bytes of large bodies and stored objects that the requests of one tenant hold. Further ones get 429.
pub const TENANT_BYTES_MAX: usize = 48 << 20;
/// Bytes of trees that the heavy requests of one tenant work on. Further ones wait; a larger one runs alone.
pub const TENANT_TREE_BYTES_MAX: usize = 16 << 20;
/// Bytes of large objects that one tenant may store in a second. It may use two seconds' worth at once.
pub const TENANT_WRITE_BYTES_PER_SECOND_MAX: usize = 8 << 20;
/// The size up to which a complete response is sent even if its tenant's streams wait.
pub const SMALL_RESPONSE_BYTES_MAX: usize = 8 << 10;
/// The unsent response bytes of one tenant above which its streams stop running ahead of their clients.
pub const TENANT_READ_AHEAD_BYTES_MAX: usize = 16 << 20;
/// The unsent response bytes of one tenant above which its streams wait, and its reads get 429.
pub const TENANT_UNSENT_BYTES_MAX: usize = 48 << 20;
/// The unsent response bytes of one tenant above which all its requests get 429.
pub const TENANT_UNSENT_BYTES_FOR_ANY_REQUEST_MAX: usize = 80 << 20;
/// The time for which a list may wait for its client, or a stream for room in its tenant's share.
pub const STALLED_TIME_MAX: Duration = Duration::from_secs(60);
/// All tenants together get so many times the threads and bytes of one.
pub const TENANTS_AT_ONCE: usize = 4;
/// Open watches of one tenant on one server. Further ones get 429.
pub const TENANT_WATCHES_MAX: usize = 10_000;
/// So many more for each node of the cluster.
pub const TENANT_WATCHES_PER_NODE: usize = 32;
/// Bytes, as trees, of all LimitRanges or all ResourceQuotas of one namespace. Admission reads them for each write.
pub const POLICIES_TREE_BYTES_MAX: usize = 16 << 20;

/// The size of the replaced objects that the watch caches of all kinds keep for watches that start in the past.
pub const WATCH_HISTORIES_BYTES_MAX: usize = 48 << 20;
/// The size of the replaced objects that they keep for the further pages of lists.
pub const SNAPSHOTS_BYTES_MAX: usize = 32 << 20;
/// The size of the events that wait for one tenant's watches, and that are older than their kind's history.
pub const TENANT_OVERDUE_BYTES_MAX: usize = 16 << 20;
/// The bytes that each cached object adds to each of these three limits.
pub const REPLACED_BYTES_PER_OBJECT: usize = 1 << 10;
/// The size of the encoded events that are kept for watchers which have not sent them yet.
pub const SHARED_ENCODINGS_BYTES_MAX: usize = 8 << 20;
