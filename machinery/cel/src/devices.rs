//! Device selectors of dynamic resource allocation: expressions over the variable `device`.
use crate::decl::{Decl, Kind};
use crate::library::Version;
use crate::value::Key;
use crate::{Env, Error, Evaluated, Expression, Map, Program, Text, Type, Value, from_json};
use keelson_machinery::quantity::Quantity;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

/// What one selector may cost for one device, by its estimate and when it runs.
pub const COST_MAX: u64 = 1_000_000;

static DEVICE: LazyLock<Arc<Decl>> = LazyLock::new(|| {
    let sized = |kind, elements_max| Decl {
        elements_max,
        ..Decl::new(kind)
    };
    let map = |of| sized(Kind::Map(Arc::new(of)), 32);
    let fields = [
        ("driver", sized(Kind::String, 63)),
        ("allowMultipleAllocations", Decl::new(Kind::Bool)),
        ("attributes", map(map(sized(Kind::Any, 64)))),
        ("capacity", map(map(Decl::new(Kind::Quantity)))),
    ];
    Arc::new(Decl::object("kubernetes.DRADevice", fields))
});

/// A compiled selector.
#[derive(Debug)]
pub struct Selector {
    program: Program,
    /// The estimated cost for the largest possible device. The API refuses more than [`COST_MAX`].
    pub cost_max: u64,
}

impl Selector {
    /// Fails with upstream's message.
    pub fn compile(text: &str) -> Result<Selector, String> {
        let mut env = Env::new().with("device", &DEVICE);
        env.has_bind = true;
        let expression = Expression::compile(&env, text).map_err(|issues| format!("compilation failed: {issues}"))?;
        let output = expression.output();
        if !matches!(output, Type::Bool | Type::Dyn) {
            return Err(format!("must evaluate to bool or the unknown type, not {output}"));
        }
        Ok(Selector {
            program: expression
                .program()
                .map_err(|e| format!("program instantiation failed: {e}"))?,
            cost_max: expression.cost_max(Some(&DEVICE)),
        })
    }

    /// Whether it selects `device`, an item of `spec.devices` in a ResourceSlice of `driver`.
    pub fn matches(&self, driver: &str, device: &Json) -> Result<bool, Error> {
        let fields = [
            ("driver", Value::String(Text::Borrowed(driver))),
            (
                "allowMultipleAllocations",
                Value::Bool(device["allowMultipleAllocations"] == true),
            ),
            ("attributes", by_domain(driver, &device["attributes"], attribute)?),
            ("capacity", by_domain(driver, &device["capacity"], capacity)?),
        ];
        let device = [Value::Map(Map::Values(Arc::new(
            fields.map(|(name, value)| (key(name), value)).into(),
        )))];
        match self.program.run(&device, COST_MAX).value? {
            Value::Bool(matches) => Ok(matches),
            other => Err(Error::new(format!(
                "CEL result of type {} could not be converted to bool",
                other.type_name()
            ))),
        }
    }
}

fn key(name: &str) -> Key<'_> {
    Key::String(Text::Borrowed(name))
}

/// A name without a domain belongs to the driver's.
fn by_domain<'a>(driver: &'a str, entries: &'a Json, read: fn(&Json) -> Evaluated) -> Evaluated<'a> {
    let mut domains = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (name, value) in entries.as_object().into_iter().flatten() {
        let (domain, name) = name.split_once('/').unwrap_or((driver, name));
        domains.entry(key(domain)).or_default().insert(key(name), read(value)?);
    }
    let domains = domains
        .into_iter()
        .map(|(name, values)| (name, Value::Map(Map::Values(Arc::new(values)))));
    Ok(Value::Map(Map::Domains(Arc::new(domains.collect()))))
}

fn attribute(union: &Json) -> Evaluated<'_> {
    if let Some(text) = union["version"].as_str() {
        return Ok(Value::Semver(Arc::new(Version::parse(text)?)));
    }
    let value = ["int", "bool", "string"].iter().find_map(|field| union.get(field));
    from_json(value.ok_or(Error::new("unsupported attribute value"))?, None)
}

fn capacity(entry: &Json) -> Evaluated<'_> {
    Quantity::parse(entry["value"].as_str().unwrap_or_default())
        .map(Value::Quantity)
        .map_err(Error::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_read_attributes_and_capacities_by_domain() {
        let device = serde_json::json!({"capacity": {"memory": {"value": "8Gi"}}, "attributes": {
            "model": {"string": "a1"}, "pci.io/bus": {"int": 3}, "api": {"version": "1.2.3"}, "ok": {"bool": true}}});
        for (text, expected) in [
            (
                "device.driver == 'gpu.io' && device.attributes['pci.io'].bus == 3",
                "Ok(true)",
            ),
            ("device.attributes['gpu.io'].model.matches('^b[0-9]+$')", "Ok(false)"),
            (
                "device.attributes['gpu.io'].api.isGreaterThan(semver('1.0.0'))",
                "Ok(true)",
            ),
            (
                "device.capacity['gpu.io'].memory.isLessThan(quantity('9Gi'))",
                "Ok(true)",
            ),
            (
                "cel.bind(a, device.attributes['gpu.io'], a.ok && a.model == 'a1')",
                "Ok(true)",
            ),
            ("has(device.attributes['other.io'].model)", "Ok(false)"),
            ("'other.io' in device.attributes", "Ok(false)"),
            ("device.attributes['other.io'].model", "no such key: model"),
            ("device.attributes['gpu.io'].model", "could not be converted to bool"),
            ("device.capacity['gpu.io'].memory > 1", "compilation failed"),
            ("device.driver", "must evaluate to bool or the unknown type, not string"),
        ] {
            let result = Selector::compile(text).and_then(|selector| {
                assert!(selector.cost_max < COST_MAX, "{text}");
                selector.matches("gpu.io", &device).map_err(|e| e.to_string())
            });
            assert!(format!("{result:?}").contains(expected), "{text}: {result:?}");
        }
    }
}
