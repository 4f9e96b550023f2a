//! Which node ports a Service gets.
use super::bitmap::Ports;
use super::{Allocation, ranges};
use keelson_kinds::service::{may_have_node_ports, needs_health_check, needs_node_port};
use keelson_machinery::meta;
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::tree::{self, items};
use serde_json::Value;
use std::collections::HashMap;

fn number(value: &Value) -> Option<i64> {
    value.as_i64().filter(|n| *n != 0)
}

/// The node ports of a Service, with that of its health check.
pub fn held(service: &Value) -> Ports {
    let ports = items(&service["spec"]["ports"]).iter().map(|port| &port["nodePort"]);
    let all = ports.chain([&service["spec"]["healthCheckNodePort"]]);
    all.filter_map(|value| u16::try_from(number(value)?).ok()).collect()
}

struct Pool<'a> {
    range: (u16, u16),
    used: &'a mut Ports,
    dry_run: bool,
}

impl Pool<'_> {
    fn take(&mut self, port: i64) -> Result<(), String> {
        let (first, last) = self.range;
        match u16::try_from(port).ok().filter(|port| (first..=last).contains(port)) {
            Some(port) if self.used.insert(port) => Ok(()),
            Some(_) => Err("provided port is already allocated".into()),
            // Upstream checks the range of a port only in the real write.
            None if self.dry_run => Ok(()),
            None => Err(format!(
                "provided port is not in the valid range. The range of valid ports is {first}-{last}"
            )),
        }
    }

    fn take_any(&mut self, what: &str) -> Result<i64, ApiError> {
        let found = ranges::ports(self.range).find(|port| self.used.insert(*port));
        found
            .map(i64::from)
            .ok_or_else(|| ApiError::internal(format!("failed to allocate a {what}: range is full")))
    }

    /// Named ports are taken first, so that a random choice never takes one of them.
    fn assign(&mut self, service: &mut Value, old: Option<&Value>) -> Result<(), ApiError> {
        let old_spec = old.map_or(&Value::Null, |old| &old["spec"]);
        let mut kept: std::collections::HashSet<i64> = items(&old_spec["ports"])
            .iter()
            .filter_map(|port| number(&port["nodePort"]))
            .collect();
        // The protocols of one Service port share a node port.
        let mut by_port = HashMap::new();
        for (i, port) in items(&service["spec"]["ports"]).iter().enumerate() {
            let Some(asked) = number(&port["nodePort"]) else {
                continue;
            };
            if by_port.insert(number(&port["port"]), asked) == Some(asked) || kept.contains(&asked) {
                continue;
            }
            self.take(asked).map_err(|why| {
                let error = FieldError::invalid(format!("spec.ports[{i}].nodePort"), &asked.into(), &why);
                ApiError::invalid("", "Service", meta::name(service), &[error])
            })?;
            // In an update, upstream lets different Service ports share one too.
            kept.extend(old.map(|_| asked));
        }
        if needs_health_check(service) && number(&old_spec["healthCheckNodePort"]).is_none() {
            self.assign_health_check(service)?;
        }
        if !needs_node_port(service) {
            return Ok(());
        }
        let ports = service.pointer_mut("/spec/ports").and_then(Value::as_array_mut);
        for port in ports
            .into_iter()
            .flatten()
            .filter(|port| port.is_object() && number(&port["nodePort"]).is_none())
        {
            let chosen = match by_port.get(&number(&port["port"])) {
                Some(shared) => *shared,
                None => self.take_any("nodePort")?,
            };
            by_port.insert(number(&port["port"]), chosen);
            port["nodePort"] = chosen.into();
        }
        Ok(())
    }

    fn assign_health_check(&mut self, service: &mut Value) -> Result<(), ApiError> {
        if let Some(asked) = number(&service["spec"]["healthCheckNodePort"]) {
            let failed = |why| {
                ApiError::internal(format!(
                    "failed to allocate requested HealthCheck NodePort {asked}: {why}"
                ))
            };
            return self.take(asked).map_err(failed);
        }
        let chosen = self.take_any("HealthCheck NodePort 0")?;
        tree::set(service, "spec", "healthCheckNodePort", chosen.into());
        Ok(())
    }
}

impl Allocation<'_> {
    /// Takes all new node ports of a Service in one write.
    pub(super) async fn node_ports(&mut self, service: &mut Value) -> Result<(), ApiError> {
        if !may_have_node_ports(service) {
            return Ok(());
        }
        let (bitmap, asked, old) = (&self.registry.allocators.ports, service.clone(), self.old);
        let mut assign = |used: &mut Ports| {
            service.clone_from(&asked);
            Pool {
                range: bitmap.range,
                used,
                dry_run: self.dry_run,
            }
            .assign(service, old)
        };
        if self.dry_run {
            return assign(&mut bitmap.read(0).await?.0);
        }
        let taken = bitmap.update(&mut assign).await?;
        self.took(Vec::new(), taken, 0);
        Ok(())
    }
}
