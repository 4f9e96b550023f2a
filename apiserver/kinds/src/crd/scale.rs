//! `/scale` of custom resources: a Scale made from fields that the definition names (upstream:
//! apiextensions-apiserver, pkg/registry/customresource/etcd.go, validator.go).
use keelson_machinery::status::FieldError;
use keelson_machinery::tree::text;
use keelson_machinery::{go_text, meta};
use serde_json::{Value, json};

/// Where the numbers are: names of fields, from the object on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scale {
    pub spec_replicas: Vec<String>,
    pub status_replicas: Vec<String>,
    /// Leads to a selector as text.
    pub label_selector: Option<Vec<String>>,
}

/// How many replicas a Scale has whose object does not say it, while a client changes it.
pub const UNSET: i64 = i32::MIN as i64;

/// The path as the definition writes it.
fn name(path: &[String]) -> String {
    format!(".{}", path.join("."))
}

fn wrong(path: &[String], found: &Value, wanted: &str) -> String {
    let (shown, kind) = (go_text::plain(found), go_text::type_of(found));
    format!(
        "{} accessor error: {shown} is of the type {kind}, expected {wanted}",
        name(path)
    )
}

/// The value at a path; nothing where one of its fields is absent.
fn at<'v>(path: &[String], object: &'v Value) -> Result<Option<&'v Value>, String> {
    let mut value = object;
    for (i, field) in path.iter().enumerate() {
        match value {
            Value::Object(map) => match map.get(field) {
                Some(inner) => value = inner,
                None => return Ok(None),
            },
            Value::Null => return Ok(None),
            other => {
                let before = path.get(..=i).unwrap_or_default();
                return Err(wrong(before, other, "map[string]interface{}"));
            }
        }
    }
    Ok(Some(value))
}

fn number(path: &[String], object: &Value) -> Result<Option<i64>, String> {
    match at(path, object)? {
        None => Ok(None),
        Some(value) => value.as_i64().map(Some).ok_or_else(|| wrong(path, value, "int64")),
    }
}

fn validate_replicas(path: &[String], object: &Value) -> Option<FieldError> {
    let (count, why) = match number(path, object) {
        Err(why) => (0, why),
        Ok(Some(count)) if count < 0 => (count, "should be a non-negative integer".into()),
        Ok(Some(count)) if count > i64::from(i32::MAX) => {
            (count, format!("should be less than or equal to {}", i32::MAX))
        }
        Ok(_) => return None,
    };
    Some(FieldError::invalid(name(path), &count.into(), &why))
}

impl Scale {
    /// From `subresources.scale` of a version.
    pub(super) fn of(scale: &Value) -> Option<Scale> {
        let path = |key: &str| {
            let path = text(&scale[key]);
            let path = path.strip_prefix('.').unwrap_or(path);
            path.split('.').map(str::to_owned).collect()
        };
        scale.is_object().then(|| Scale {
            spec_replicas: path("specReplicasPath"),
            status_replicas: path("statusReplicasPath"),
            label_selector: (!text(&scale["labelSelectorPath"]).is_empty()).then(|| path("labelSelectorPath")),
        })
    }

    /// The Scale of an object. `None` where the object does not say how many it wants, which is an error for readers:
    /// `the spec replicas field ".spec.replicas" does not exist`.
    pub fn read(&self, object: &Value) -> Result<Option<Value>, String> {
        let scale = self.read_to_change(object)?;
        Ok(Some(scale).filter(|s| s["spec"]["replicas"] != UNSET))
    }

    /// The Scale that an update or a patch starts from. It may have [`UNSET`] replicas, and must not keep them:
    /// see [`Scale::check_set`].
    pub fn read_to_change(&self, object: &Value) -> Result<Value, String> {
        let wanted = number(&self.spec_replicas, object)?.unwrap_or(UNSET);
        let status = number(&self.status_replicas, object)?.unwrap_or(0);
        let selector = self.selector(object)?;
        let mut metadata = json!({});
        for key in ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"] {
            if let Some(value) = object["metadata"].get(key) {
                metadata[key] = value.clone();
            }
        }
        let mut scale = json!({
            "kind": "Scale", "apiVersion": "autoscaling/v1", "metadata": metadata,
            "spec": {"replicas": wanted}, "status": {"replicas": status},
        });
        if !selector.is_empty() {
            scale["status"]["selector"] = selector.into();
        }
        Ok(scale)
    }

    fn selector<'v>(&self, object: &'v Value) -> Result<&'v str, String> {
        let Some(path) = &self.label_selector else {
            return Ok("");
        };
        match at(path, object)? {
            None => Ok(""),
            Some(Value::String(selector)) => Ok(selector),
            Some(other) => Err(wrong(path, other, "string")),
        }
    }

    /// What a client is told (400) that changed a Scale and left its replicas [`UNSET`].
    pub fn check_set(&self, replicas: i64) -> Result<(), String> {
        if replicas == UNSET {
            let field = name(&self.spec_replicas);
            return Err(format!("the spec replicas field \"{field}\" cannot be empty"));
        }
        Ok(())
    }

    /// Sets how many are wanted, as an update of the Scale asks. Objects on the way are made. Whether the number is good
    /// is seen when the object is validated.
    pub fn set_replicas(&self, object: &mut Value, replicas: i64) -> Result<(), String> {
        let Some((last, parents)) = self.spec_replicas.split_last() else {
            return Ok(());
        };
        let root = object.as_object_mut();
        let parent = parents.iter().try_fold(root, |map, field| {
            let below = meta::child_mut(map?, field);
            Some(below)
        });
        match parent.flatten() {
            Some(map) => {
                map.insert(last.clone(), replicas.into());
                Ok(())
            }
            None => Err(format!(
                "value cannot be set because {} is not a map[string]interface{{}}",
                name(parents)
            )),
        }
    }

    /// What the schema does not see to.
    pub fn validate_spec(&self, object: &Value) -> Vec<FieldError> {
        validate_replicas(&self.spec_replicas, object).into_iter().collect()
    }
    /// As [`Scale::validate_spec`] for the status.
    pub fn validate_status(&self, object: &Value) -> Vec<FieldError> {
        let selector = self.selector(object).err();
        let path = self.label_selector.as_deref().unwrap_or_default();
        let selector = selector.map(|why| FieldError::invalid(name(path), &"".into(), &why));
        validate_replicas(&self.status_replicas, object)
            .into_iter()
            .chain(selector)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scale_is_read_and_written() {
        let scale = Scale::of(&json!({
            "specReplicasPath": ".spec.size.count", "statusReplicasPath": ".status.count",
            "labelSelectorPath": ".status.selector",
        }))
        .unwrap();
        let mut o = json!({"metadata": {"name": "n", "labels": {}}, "status": {"count": 2, "selector": "a=b"}});
        assert_eq!(scale.read(&o), Ok(None));
        let start = scale.read_to_change(&o).unwrap();
        assert_eq!(start["spec"]["replicas"], UNSET);
        assert_eq!(
            scale.check_set(UNSET).unwrap_err(),
            "the spec replicas field \".spec.size.count\" cannot be empty"
        );
        scale.set_replicas(&mut o, 3).unwrap();
        assert_eq!(
            scale.read(&o).unwrap().unwrap(),
            json!({"kind": "Scale", "apiVersion": "autoscaling/v1", "metadata": {"name": "n"},
                "spec": {"replicas": 3}, "status": {"replicas": 2, "selector": "a=b"}})
        );
        o["spec"]["size"] = json!("x");
        assert_eq!(
            scale.read(&o).unwrap_err(),
            ".spec.size.count accessor error: x is of the type string, expected map[string]interface{}"
        );
        assert!(
            scale
                .set_replicas(&mut o, 3)
                .unwrap_err()
                .contains(".spec.size is not a map")
        );
        o["status"]["selector"] = json!({"a": 1});
        assert_eq!(
            scale.validate_status(&o)[0].message,
            "Invalid value: \"\": .status.selector accessor error: map[a:1] is of the type map[string]interface {}, expected string"
        );
    }
}
