//! A request as a webhook or policy sees it: in the version that its rules matched, and with the fields that Go writes.
use crate::{Operation, Request};
use keelson_apply::schema_cursor::SchemaCursor;
use keelson_kinds::decode::{Fields, Validation};
use keelson_kinds::{Kind, conversion};
use keelson_machinery::size::Size;
use keelson_machinery::status::ApiError;
use keelson_machinery::{codec, defaults, meta, resources};
use serde_json::{Value, json};
use std::borrow::Cow;

#[derive(Clone)]
pub struct View<'a> {
    pub kind: &'a Kind,
    subresource: &'a str,
    fields: Fields<'a>,
    /// Null in a deletion.
    pub object: Value,
    pub old: Cow<'a, Value>,
    /// The AdmissionRequest without its uid and objects.
    pub request: Value,
}

/// Group, version and kind of a request's body.
fn body_kind<'a>(kind: &'a Kind, subresource: &str) -> (&'a str, &'a str, &'a str) {
    match kind.subresource(subresource) {
        Some(sub) => (&sub.kind.0, &sub.kind.1, &sub.kind.2),
        None => (&kind.group, &kind.version, &kind.kind),
    }
}

/// Whether the body is the resource's own object, and not a Scale, an Eviction or the like.
fn is_own(kind: &Kind, subresource: &str) -> bool {
    body_kind(kind, subresource) == (&*kind.group, &*kind.version, &*kind.kind)
}

impl<'a> View<'a> {
    pub async fn new(r: &Request<'a>, kind: &'a Kind, object: &Value) -> Result<Self, ApiError> {
        let fields = match kind.custom().filter(|_| is_own(kind, r.subresource)) {
            Some(custom) => Fields::Custom(custom),
            None => {
                let (group, version, name) = body_kind(kind, r.subresource);
                Fields::BuiltIn(
                    resources::type_of(group, version, name)
                        .ok_or_else(|| ApiError::internal(format!("no type {name}")))?,
                    None,
                )
            }
        };
        let mut view = View {
            kind,
            subresource: r.subresource,
            fields,
            object: Value::Null,
            old: Cow::Borrowed(r.old.unwrap_or(&Value::Null)),
            request: attributes(r, kind),
        };
        view.object = view.import(r, object).await?;
        // What comes straight from the store is normalized already.
        if kind.id != r.resource.id || !is_own(kind, r.subresource) {
            view.old = Cow::Owned(view.import(r, &view.old).await?);
        }
        Ok(view)
    }

    fn converts(&self, r: &Request<'_>) -> bool {
        self.kind.id != r.resource.id && is_own(self.kind, self.subresource)
    }

    async fn import(&self, r: &Request<'_>, object: &Value) -> Result<Value, ApiError> {
        if object.is_null() {
            return Ok(Value::Null);
        }
        let mut object = Cow::Borrowed(object);
        if self.converts(r) {
            conversion::between(r.resource, self.kind, object.to_mut()).await?;
        }
        // The registry completes only the objects that it stores, not a Binding or a TokenRequest.
        let is_action = !r.subresource.is_empty() || !self.kind.is_stored();
        if let (Operation::Create, Fields::BuiltIn(id, _), true) = (r.operation, self.fields, is_action) {
            defaults::apply_type(id, object.to_mut());
            meta::set(object.to_mut(), "namespace", r.namespace);
        }
        self.normalize(object).map_err(ApiError::bad_request)
    }

    /// The object in the version of the request.
    pub async fn export(&self, r: &Request<'_>) -> Result<Value, ApiError> {
        let mut object = self.object.clone();
        if self.converts(r) {
            conversion::between(self.kind, r.resource, &mut object).await?;
        }
        Ok(object)
    }

    /// Patches and expressions rely on Go's JSON: every container has `resources`, and no list is empty.
    fn normalize(&self, object: Cow<'_, Value>) -> Result<Value, String> {
        let mut object = match self.fields {
            Fields::Custom(_) => object.into_owned(),
            Fields::BuiltIn(id, _) => {
                let mut raw = Vec::with_capacity(4096);
                codec::value_to_proto(id, &object, &mut raw).map_err(|e| e.to_string())?;
                codec::proto_to_value(id, &raw).map_err(|e| e.to_string())?
            }
        };
        let (group, version, kind) = body_kind(self.kind, self.subresource);
        let members = object.as_object_mut().ok_or("the result is not an object")?;
        members.insert(
            "apiVersion".into(),
            format!("{group}/{version}").trim_start_matches('/').into(),
        );
        members.insert("kind".into(), kind.into());
        Ok(object)
    }

    /// Reads a patched object like a request's body: types are checked, unknown fields dropped, defaults filled in.
    pub fn decode(&self, patched: Value) -> Result<Value, String> {
        if !patched.is_object() {
            return Err("the result is not an object".into());
        }
        let mut object = keelson_kinds::decode::check(patched, self.fields, Vec::new(), Validation::Ignore)?.value;
        match self.fields {
            Fields::BuiltIn(id, _) if !is_own(self.kind, self.subresource) => defaults::apply_type(id, &mut object),
            _ => keelson_kinds::default(self.kind, &mut object),
        }
        // Each of many mutations could add as much as one may.
        if let Err(refusal) = Size::of(&object).check()
            && Size::of(&self.object).check().is_ok()
        {
            return Err(refusal.message);
        }
        self.normalize(Cow::Owned(object))
    }

    /// Appends the JSON of `object` or `old`.
    pub fn write(&self, object: &Value, out: &mut Vec<u8>) {
        match self.fields {
            Fields::Custom(_) if object.is_object() => codec::custom_to_json(object, out),
            _ => codec::value_to_json(object, out),
        }
    }

    pub fn schema(&self) -> Result<SchemaCursor<'a>, ApiError> {
        match self.fields {
            Fields::BuiltIn(id, _) => Ok(SchemaCursor::of_type(id)),
            Fields::Custom(custom) => custom.schema().map(SchemaCursor::of_resource),
        }
    }
}

/// An object of the members that are not empty, like Go's `omitempty`.
fn sparse<const N: usize>(members: [(&str, Value); N]) -> Value {
    members
        .into_iter()
        .filter(|(_, value)| value != "" && !keelson_machinery::tree::is_empty(value))
        .collect()
}

fn attributes(r: &Request<'_>, matched: &Kind) -> Value {
    let kind = |kind: &Kind| {
        let (group, version, kind) = body_kind(kind, r.subresource);
        json!({"group": group, "version": version, "kind": kind})
    };
    let resource = |kind: &Kind| json!({"group": kind.group, "version": kind.version, "resource": kind.plural});
    let user = [
        ("username", json!(r.user.name)),
        ("uid", json!(r.user.uid)),
        ("groups", json!(r.user.groups)),
        ("extra", json!(r.user.extra)),
    ];
    let name = if r.options.of_collection { "" } else { r.name };
    let namespace = if r.resource.is("", "namespaces") {
        r.name
    } else {
        r.namespace
    };
    let mut request = sparse([
        ("kind", kind(matched)),
        ("resource", resource(matched)),
        ("subResource", r.subresource.into()),
        ("requestKind", kind(r.resource)),
        ("requestResource", resource(r.resource)),
        ("requestSubResource", r.subresource.into()),
        ("name", name.into()),
        ("namespace", namespace.into()),
        ("operation", r.operation.name().into()),
        ("userInfo", sparse(user)),
        ("dryRun", r.dry_run.into()),
    ]);
    request["options"] = options(r);
    request
}

fn options(r: &Request<'_>) -> Value {
    let kind = match r.operation {
        Operation::Create => "CreateOptions",
        Operation::Update => "UpdateOptions",
        Operation::Delete => "DeleteOptions",
        Operation::Connect => return Value::Null,
    };
    let mut options = match &r.options.delete {
        Some(o) => sparse([
            ("gracePeriodSeconds", json!(o.grace_period_seconds)),
            ("orphanDependents", json!(o.orphan_dependents)),
            ("propagationPolicy", json!(o.propagation)),
            (
                "preconditions",
                sparse([("uid", json!(o.uid)), ("resourceVersion", json!(o.resource_version))]),
            ),
        ]),
        None => sparse([
            ("fieldManager", json!(r.options.field_manager)),
            ("fieldValidation", json!(r.options.field_validation)),
        ]),
    };
    options["apiVersion"] = "meta.k8s.io/v1".into();
    options["kind"] = kind.into();
    if r.dry_run {
        options["dryRun"] = json!(["All"]);
    }
    options
}
