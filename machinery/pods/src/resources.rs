//! The requests and limits of a whole pod.
use crate::view::{ContainerView, Granted, List, PodView, Requirements, Role};
use keelson_machinery::quantity::{Format, Quantity};
use std::collections::BTreeMap;

/// A quantity, and the format in which it was written.
pub type Amount = (Quantity, Format);
/// Amounts by resource name. The names are borrowed from the pod.
pub type ResourceList<'a> = BTreeMap<&'a str, Amount>;

/// What [`requests`] and [`limits`] count. The default is the whole spec and nothing else.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options<'a> {
    /// While a container is resized, count the larger of what it asks for and what it still holds.
    pub use_status: bool,
    /// Leave out `spec.overhead`.
    pub exclude_overhead: bool,
    /// Amounts assumed for each container that does not name the resource.
    pub container_defaults: &'a [(&'a str, Quantity)],
}

/// Whether `spec.resources` can state this resource for the whole pod.
pub fn is_pod_level_resource(name: &str) -> bool {
    matches!(name, "cpu" | "memory") || name.starts_with("hugepages-")
}

/// What the pod requests: the most that its containers need at one time, or the pod-level request, plus overhead.
pub fn requests<'a>(pod: &'a impl PodView, options: Options<'a>) -> ResourceList<'a> {
    total(pod, Side::Requests, options)
}

/// The pod's limits, summed like its [`requests`]. A container without a limit adds nothing.
pub fn limits<'a>(pod: &'a impl PodView, options: Options<'a>) -> ResourceList<'a> {
    total(pod, Side::Limits, options)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Requests,
    Limits,
}

impl Side {
    fn pick(self, resources: Requirements<'_>) -> List<'_> {
        match self {
            Side::Requests => resources.requests,
            Side::Limits => resources.limits,
        }
    }
}

fn total<'a>(pod: &'a impl PodView, side: Side, options: Options<'a>) -> ResourceList<'a> {
    let (mut sum, mut sidecars, mut init_peak) = (ResourceList::new(), ResourceList::new(), ResourceList::new());
    for container in pod.containers() {
        let mut own = container_amounts(pod, &container, side, options);
        match container.role {
            Role::Main => add(&mut sum, &own),
            Role::Sidecar => add(&mut sidecars, &own),
            // An init container runs beside the sidecars that started before it. What only they need is in the sum
            // below, and copying it for each init container would take quadratic time.
            Role::Init => {
                let beside = own
                    .keys()
                    .filter_map(|name| Some((*name, *sidecars.get(name)?)))
                    .collect();
                add(&mut own, &beside);
                raise(&mut init_peak, own);
            }
        }
    }
    add(&mut sum, &sidecars);
    raise(&mut sum, init_peak);
    if let Some(stated) = pod.pod_level() {
        let mut own: ResourceList = side.pick(stated).amounts().collect();
        if options.use_status
            && !own.is_empty()
            && let Some(granted) = pod.granted_to_pod()
        {
            include_granted(&mut own, pod, &granted, side);
        }
        sum.extend(own.into_iter().filter(|(name, _)| is_pod_level_resource(name)));
    }
    if !options.exclude_overhead {
        // Overhead must not put a limit on a pod that has none.
        let applies = |name: &str| side == Side::Requests || sum.get(name).is_some_and(|limit| !limit.0.is_zero());
        let overhead = pod.overhead().amounts().filter(|(name, _)| applies(name)).collect();
        add(&mut sum, &overhead);
    }
    sum
}

fn container_amounts<'a>(
    pod: &'a impl PodView,
    container: &ContainerView<'a>,
    side: Side,
    options: Options<'a>,
) -> ResourceList<'a> {
    let mut own: ResourceList = side.pick(container.resources).amounts().collect();
    if options.use_status
        && let Some(granted) = pod.granted(container.name)
    {
        include_granted(&mut own, pod, &granted, side);
    }
    for (name, quantity) in options.container_defaults {
        own.entry(name).or_insert((*quantity, Format::DecimalSi));
    }
    own
}

/// Raises the amounts of a spec to those that are still held during a resize.
fn include_granted<'a>(amounts: &mut ResourceList<'a>, pod: &impl PodView, granted: &Granted<'a>, side: Side) {
    if pod.is_resize_infeasible() {
        amounts.clear();
    }
    raise(amounts, side.pick(granted.in_force).amounts());
    if side == Side::Requests {
        raise(amounts, granted.allocated.amounts());
    }
}

/// A sum is written in the format of its first term that is not zero.
fn add<'a>(sum: &mut ResourceList<'a>, terms: &ResourceList<'a>) {
    for (name, term) in terms {
        match sum.get_mut(name) {
            Some((quantity, _)) if !quantity.is_zero() => *quantity = quantity.saturating_add(term.0),
            _ => {
                sum.insert(name, *term);
            }
        }
    }
}

fn raise<'a>(list: &mut ResourceList<'a>, floors: impl IntoIterator<Item = (&'a str, Amount)>) {
    for (name, floor) in floors {
        if list.get(name).is_none_or(|amount| amount.0 < floor.0) {
            list.insert(name, floor);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1::Pod;
    use serde_json::{Value, json};

    /// `requests / limits`, which must be the same for the tree and the typed pod.
    fn sums(tree: &Value, options: Options) -> String {
        let typed: Pod = serde_json::from_value(tree.clone()).unwrap();
        let both = [requests(tree, options), limits(tree, options)];
        assert_eq!(both, [requests(&typed, options), limits(&typed, options)]);
        let entry = |(name, (quantity, format)): (&str, Amount)| format!("{name}={}", quantity.to_text(format));
        both.map(|list| list.into_iter().map(entry).collect::<Vec<_>>().join(" "))
            .join(" / ")
    }

    fn cpu(amount: &str) -> Value {
        json!({"name": "a", "resources": {"requests": {"cpu": amount}, "limits": {"cpu": amount}}})
    }

    fn sidecar(amount: &str) -> Value {
        let mut container = cpu(amount);
        container["restartPolicy"] = "Always".into();
        container
    }

    #[test]
    fn containers_count_while_they_run_together() {
        for (init, expected) in [
            (json!([]), "3"),
            (json!([cpu("2"), cpu("2")]), "3"),
            (json!([cpu("5")]), "5"),
            (json!([sidecar("1")]), "4"),
            (json!([sidecar("1"), cpu("5")]), "6"),
            (json!([cpu("5"), sidecar("1")]), "5"),
        ] {
            let pod = json!({"spec": {"containers": [cpu("1"), cpu("2")], "initContainers": init}});
            assert_eq!(
                sums(&pod, Options::default()),
                format!("cpu={expected} / cpu={expected}")
            );
            // The defaults of pod-level resources are computed below this crate, and must agree with it.
            let spec = pod["spec"].as_object().unwrap();
            let defaulted = keelson_machinery::defaults::aggregate_container_resources(spec, "requests");
            assert_eq!(defaulted["cpu"].0, Quantity::parse(expected).unwrap());
        }
    }

    #[test]
    fn pod_level_resources_overhead_and_defaults() {
        let mut pod = json!({"spec": {"containers": [cpu("1"), {"name": "b"}],
            "overhead": {"cpu": "10m", "memory": "1Mi"}}});
        assert_eq!(sums(&pod, Options::default()), "cpu=1010m memory=1Mi / cpu=1010m");
        let options = Options {
            exclude_overhead: true,
            container_defaults: &[("cpu", Quantity::from_milli(100))],
            ..Options::default()
        };
        assert_eq!(sums(&pod, options), "cpu=1100m / cpu=1100m");
        pod["spec"]["resources"] = json!({"requests": {"cpu": "2", "a.io/gpu": "1"}, "limits": {"memory": "1Gi"}});
        assert_eq!(
            sums(&pod, Options::default()),
            "cpu=2010m memory=1Mi / cpu=1010m memory=1025Mi"
        );
    }

    #[test]
    fn a_resize_counts_what_the_container_still_holds() {
        let options = Options {
            use_status: true,
            ..Options::default()
        };
        for (asked, reason, expected) in [
            ("1", "Deferred", "cpu=3 / cpu=2"),
            ("9", "Deferred", "cpu=9 / cpu=9"),
            ("9", "Infeasible", "cpu=3 / cpu=2"),
        ] {
            let mut status = cpu("2");
            status["allocatedResources"] = json!({"cpu": "3"});
            let pod = json!({"spec": {"containers": [cpu(asked)]}, "status": {"containerStatuses": [status],
                "conditions": [{"type": "PodResizePending", "status": "True", "reason": reason}]}});
            assert_eq!(sums(&pod, options), expected);
            assert_eq!(sums(&pod, Options::default()), format!("cpu={asked} / cpu={asked}"));
        }
    }
}
