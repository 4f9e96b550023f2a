//! The Deployments of clusterloader2's load test: a quarter of the pods in 250s, a quarter in 30s, and half in 5s.

use crate::connection::{MERGE_PATCH, Write};
use crate::objects;
use serde_json::{Value, json};

pub const SMALL: usize = 5;
const NODES_PER_NAMESPACE: usize = 100;

pub struct Deployment {
    pub namespace: String,
    pub name: String,
    pub replicas: usize,
    pub has_service: bool,
    /// The NetworkPolicy selects its pods.
    pub is_guarded: bool,
}

pub fn namespaces(nodes: usize) -> Vec<String> {
    (0..nodes.div_ceil(NODES_PER_NAMESPACE))
        .map(|n| format!("load-{n}"))
        .collect()
}

/// Deployments with exactly `pods` pods, the sizes mixed. Every second one of each size has a Service.
pub fn plan(nodes: usize, pods: usize) -> Vec<Deployment> {
    let (namespaces, mut left, mut all) = (namespaces(nodes), pods, Vec::new());
    for (kind, size) in [("large", 250), ("medium", 30), ("small", SMALL)] {
        let count = if size == SMALL {
            left.div_ceil(size)
        } else {
            pods / 4 / size
        };
        for n in 0..count {
            let deployment = Deployment {
                namespace: namespaces[n / 2 % namespaces.len()].clone(),
                name: format!("{kind}-deployment-{n}"),
                replicas: size.min(left),
                has_service: n % 2 == 0,
                is_guarded: all.is_empty(),
            };
            left -= deployment.replicas;
            all.push((n * pods / count, deployment));
        }
    }
    all.sort_by_key(|(place, _)| *place);
    all.into_iter().map(|(_, deployment)| deployment).collect()
}

impl Deployment {
    /// A small one in the first namespace.
    pub fn extra(name: &str) -> Deployment {
        Deployment {
            namespace: "load-0".into(),
            name: name.into(),
            replicas: SMALL,
            has_service: false,
            is_guarded: false,
        }
    }

    fn collection(&self) -> String {
        format!("/apis/apps/v1/namespaces/{}/deployments", self.namespace)
    }

    pub fn path(&self) -> String {
        format!("{}/{}", self.collection(), self.name)
    }

    fn services(&self) -> Option<String> {
        self.has_service
            .then(|| format!("/api/v1/namespaces/{}/services", self.namespace))
    }

    pub fn create(&self) -> Vec<Write> {
        let mut object = objects::workload(&self.name, if self.is_guarded { objects::GUARDED } else { "open" });
        object["spec"]["replicas"] = self.replicas.into();
        let service = self
            .services()
            .map(|path| Write::create(path, &objects::service(&self.name)));
        service
            .into_iter()
            .chain([Write::create(self.collection(), &object)])
            .collect()
    }

    pub fn change(&self, spec: Value) -> Write {
        Write::patch(self.path(), MERGE_PATCH, &json!({"spec": spec}))
    }

    pub fn delete(&self) -> Vec<Write> {
        let paths = self
            .services()
            .map(|path| format!("{path}/{}", self.name))
            .into_iter()
            .chain([self.path()]);
        paths.map(|path| Write::delete(path, &json!({}))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plan_has_every_pod_and_the_shares_of_the_load_test() {
        let all = plan(1000, 30_001);
        let pods_in = |size| all.iter().filter(|deployment| deployment.replicas == size).count() * size;
        assert_eq!([250, 30, 5, 1].map(pods_in), [7500, 7500, 15_000, 1]);
    }
}
