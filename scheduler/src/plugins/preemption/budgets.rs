//! Which evictions would violate a PodDisruptionBudget.
use crate::framework::{Kind, PodInfo, Store};
use ahash::AHashMap;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use keelson_machinery::labels::Selector;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default, Deserialize, PartialEq)]
#[serde(default)]
pub struct Budget {
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize, PartialEq)]
struct Spec {
    #[serde(default, deserialize_with = "compile")]
    selector: Option<Selector>,
}

/// An empty or invalid selector protects no pod from preemption.
fn compile<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Selector>, D::Error> {
    let given = Option::<LabelSelector>::deserialize(from)?;
    Ok(given
        .and_then(|s| Selector::from_structured(&s).ok())
        .filter(|s| !s.is_empty()))
}

#[derive(Default, Deserialize, PartialEq)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    disruptions_allowed: i64,
    disrupted_pods: Option<BTreeMap<String, serde::de::IgnoredAny>>,
}

impl Kind for Budget {
    const KIND: &'static str = "PodDisruptionBudget";
    const PATH: &'static str = "/apis/policy/v1/poddisruptionbudgets";
}

/// The budgets during one search.
pub struct Budgets<'a> {
    store: &'a Store<Budget>,
    by_labels: AHashMap<u64, Vec<Arc<Budget>>>,
    /// One entry per disruption on the current node.
    spent: Vec<Arc<Budget>>,
}

impl<'a> Budgets<'a> {
    pub fn new(store: &'a Store<Budget>) -> Self {
        Budgets {
            store,
            by_labels: AHashMap::default(),
            spent: Vec::new(),
        }
    }

    /// Forgets the disruptions of the previous node.
    pub fn reset(&mut self) {
        self.spent.clear();
    }

    /// Charges the pod's eviction to its budgets, and returns whether that exceeds one.
    pub fn charge(&mut self, pod: &PodInfo) -> bool {
        let budgets = self.by_labels.entry(pod.labels.id).or_insert_with(|| {
            let (mut budgets, labels) = (self.store.list_namespace(pod.namespace()), &pod.labels.labels);
            budgets.retain(|b| labels.iter().next().is_some() && b.spec.selector.iter().any(|s| labels.satisfy(s)));
            budgets
        });
        let mut exceeds = false;
        for budget in budgets {
            if !budget
                .status
                .disrupted_pods
                .iter()
                .any(|pods| pods.contains_key(pod.name()))
            {
                self.spent.push(budget.clone());
                let spent = self.spent.iter().filter(|b| Arc::ptr_eq(b, budget)).count();
                exceeds |= spent as i64 > budget.status.disruptions_allowed;
            }
        }
        exceeds
    }
}
