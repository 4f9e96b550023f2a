//! Requests about resources: from a verb to the registry and back.

use super::negotiate::{self, Accept, Encoding, Form};
use super::route::no_route;
use super::{Api, body, component_status, list, respond, watch, yaml};
use keelson_api_common::RequestInfo;
use keelson_kinds::decode::{Fields, Validation};
use keelson_upstream::Gate;

use crate::aggregation::placeholder;
use crate::audit;
use crate::flow_control::heavy;
use crate::registry::delete::Deleted;
use crate::registry::{Patch, PatchType, Updated, WriteRequest, Written, size, storage_error};
use bytes::Bytes;
use http::{HeaderMap, Response};
use keelson_api_common::limits::LIGHT_BYTES_MAX;
use keelson_api_common::{DeleteOptions, UserInfo, Warnings};
use keelson_apply::managed;
use keelson_auth::reviews::Reviews;
use keelson_client::Body;
use keelson_kinds::stored::keys;
use keelson_kinds::{Kind, Subresource};
use keelson_machinery::status::{ApiError, FieldError};
use keelson_machinery::{resources, strict};
use serde_json::{Value, json};
use std::sync::Arc;

/// One request, authorized.
pub struct Call<'a> {
    pub api: &'a Api,
    pub info: &'a RequestInfo,
    pub user: UserInfo,
    pub headers: &'a HeaderMap,
    pub resource: Arc<Kind>,
    pub wanted: Accept,
    pub warnings: Warnings,
}

fn dry_run(info: &RequestInfo, body: Option<&Value>) -> Result<bool, ApiError> {
    let mut asked: Vec<&str> = info.query.all("dryRun").filter(|v| !v.is_empty()).collect();
    if let Some(list) = body.and_then(|b| b["dryRun"].as_array()) {
        asked.extend(list.iter().filter_map(Value::as_str));
    }
    match asked.as_slice() {
        [] => Ok(false),
        all if all.iter().all(|v| *v == "All") => Ok(true),
        all => {
            let e = FieldError::not_supported("dryRun", &json!(all), &["All"]);
            Err(ApiError::invalid("meta.k8s.io", "Options", "", &[e]))
        }
    }
}

impl Call<'_> {
    fn ask(&self, dry_run: bool) -> WriteRequest {
        WriteRequest {
            resource: self.resource.clone(),
            namespace: self.info.namespace.clone(),
            name: self.info.name.clone(),
            subresource: self.info.subresource.clone(),
            user: self.user.clone(),
            dry_run,
            internal: false,
            manager: self.manager(),
            warnings: self.warnings.clone(),
            options: keelson_admission::Options {
                field_manager: self.info.query.text("fieldManager").to_owned(),
                field_validation: self.info.query.text("fieldValidation").to_owned(),
                of_collection: self.info.verb == "deletecollection",
                is_patch: self.info.verb == "patch",
                delete: None,
            },
        }
    }

    /// Who the fields belong to that the request sets: what it says, or else the program that sent it.
    fn manager(&self) -> String {
        let agent = self.headers.get(http::header::USER_AGENT);
        let agent = agent.map(|v| String::from_utf8_lossy(v.as_bytes())).unwrap_or_default();
        managed::request::manager(self.info.query.text("fieldManager"), &agent).into_owned()
    }

    fn check_manager(&self, options: &str) -> Result<(), ApiError> {
        match managed::request::check_manager(self.info.query.text("fieldManager")) {
            errors if errors.is_empty() => Ok(()),
            errors => Err(ApiError::invalid("meta.k8s.io", options, "", &errors)),
        }
    }

    fn subresource(&self) -> Result<Option<&Subresource>, ApiError> {
        match self.info.subresource.as_str() {
            "" => Ok(None),
            name => self.resource.subresource(name).map(Some).ok_or_else(no_route),
        }
    }

    /// Answers, with all warnings, also when it failed; `body` was read whole.
    pub async fn run(&self, body: Bytes) -> Response<Body> {
        self.warnings
            .add(self.resource.deprecation.as_ref().map(ToString::to_string));
        let answer = self.answer(body).await;
        if answer.is_ok() {
            self.wait_until_write_takes_effect().await;
        }
        let mut response = answer.unwrap_or_else(|e| respond::error(&e, self.wanted.encoding));
        respond::warn(&mut response, &self.warnings.take());
        response
    }

    /// Lets a write of a webhook or a policy apply to the client's next request.
    ///
    /// Admission gets those from their cache's follower, so it cannot read them from the datastore as it does other objects.
    async fn wait_until_write_takes_effect(&self) {
        let is_write = !matches!(&*self.info.verb, "get" | "list" | "watch");
        if is_write
            && self.resource.group == keelson_admission::GROUP
            && let Ok(cache) = self.api.registry.cacher(&self.resource)
            && let Err(error) = cache.caught_up().await
        {
            // The write itself has succeeded.
            tracing::warn!(kind = ?self.resource, %error, "a change of admission has not taken effect yet");
        }
    }

    async fn answer(&self, body: Bytes) -> Result<Response<Body>, ApiError> {
        let verb = self.info.verb.as_str();
        let sub = self.subresource()?;
        let verbs = sub.map_or(self.resource.verbs, |s| s.verbs);
        if !verbs.contains(&verb) {
            return Err(ApiError::method_not_allowed(
                &self.resource.group,
                &self.resource.plural,
                verb,
            ));
        }
        if let Some(sent) = super::lease_renewal::body_format(self)
            && let Some(lease) = self.api.registry.renew(&self.ask(false), sent, &body).await?
        {
            self.api.metrics.renewals.inc();
            return respond::written(200, &self.resource, &lease, self.wanted);
        }
        if !body.is_empty() {
            self.afford(sub, &body).await?;
        }
        match verb {
            "get" | "list" if self.resource.is("", "componentstatuses") => {
                component_status::respond(self.api, &self.resource, self.info, self.wanted).await
            }
            "get" if self.info.query.flag("export") => Err(ApiError::bad_request(
                "the parameter export was removed from Kubernetes",
            )),
            "get" => {
                let ask = WriteRequest {
                    subresource: self.read_subresource(),
                    ..self.ask(false)
                };
                if placeholder::may_be(&self.resource, &ask.name)
                    && placeholder::is_hidden_from(self.headers)
                    && Box::pin(placeholder::stored(&self.api.registry, &ask)).await?.is_some()
                {
                    return Err(ask.not_found());
                }
                // A read is linearizable in any case; a version that is still to come is waited for, within a bound.
                let version = self.info.query.text("resourceVersion");
                if !matches!(version, "" | "0") && self.resource.is_stored() {
                    let cacher = self.api.registry.cacher(&self.resource)?;
                    cacher.get(&ask.namespace, &ask.name, version).await?;
                }
                if ask.subresource.is_empty() && self.resource.is_stored() {
                    return self.read(&ask).await;
                }
                let o = self.api.registry.get(&ask).await?;
                self.single(200, sub, &o)
            }
            "list" => {
                let mut options = list::options(&self.resource, self.info)?;
                placeholder::hide_from_selection(&self.resource, self.headers, &mut options.labels);
                options.include_damaged = list::includes_damaged(self.info, self.wanted);
                let page = self.api.registry.cacher(&self.resource)?.list(&options).await?;
                list::respond(&self.resource, page, self.wanted).await
            }
            "watch" => Box::pin(watch::respond(self)).await,
            // Boxed, or every request would allocate and move the state of the largest.
            "create" => Box::pin(self.create(sub, &body)).await,
            "update" => Box::pin(self.update(sub, &body)).await,
            "patch" => Box::pin(self.patch(sub, &body)).await,
            "delete" => Box::pin(self.delete(&body)).await,
            "deletecollection" => Box::pin(self.delete_collection(&body)).await,
            _ => Err(ApiError::method_not_allowed(
                &self.resource.group,
                &self.resource.plural,
                verb,
            )),
        }
    }

    /// Refuses a body that is too large as a tree, and else waits until it may be decoded.
    async fn afford(&self, sub: Option<&Subresource>, body: &[u8]) -> Result<(), ApiError> {
        let (group, version, kind) = match self.info.verb.as_str() {
            "delete" | "deletecollection" => ("meta.k8s.io", "v1", "DeleteOptions"),
            _ => self.body_kind(sub),
        };
        let is_protobuf = body.starts_with(&keelson_machinery::codec::MAGIC);
        let expected = is_protobuf.then(|| resources::type_of(group, version, kind)).flatten();
        let mut size = size::measure(body, expected).await?;
        match body::yaml_size_max(self.headers, body) {
            Some(most) => size = most,
            None => size.check()?,
        }
        if self.info.query.text("dryRun").is_empty() {
            heavy::wait_to_store(body.len()).await;
        }
        heavy::make_room(size).await
    }

    /// GET of a stored object, or of a subresource that shows all of it.
    async fn read(&self, ask: &WriteRequest) -> Result<Response<Body>, ApiError> {
        let r = &*self.resource;
        let key = keys::object(r, &ask.namespace, &ask.name);
        let (found, _) = self
            .api
            .registry
            .storage
            .get(key.as_bytes())
            .await
            .map_err(storage_error)?;
        let found = found.ok_or_else(|| ApiError::not_found(&r.group, &r.plural, &ask.name))?;
        keelson_storage::encryption::require_plain(&found)?;
        if found.value.len() > LIGHT_BYTES_MAX {
            size::before_decoding(&found.value).await?;
        }
        respond::written(
            200,
            r,
            &Written::read(r, found.value, found.mod_revision).await?,
            self.wanted,
        )
    }

    /// Reading `status` reads the whole object; only `scale` is a kind of its own.
    fn read_subresource(&self) -> String {
        if self.info.subresource == "scale" {
            "scale".into()
        } else {
            String::new()
        }
    }

    fn single(&self, code: u16, sub: Option<&Subresource>, o: &Value) -> Result<Response<Body>, ApiError> {
        if self.is_own_kind(sub) {
            respond::object(code, &self.resource, o, self.wanted)
        } else {
            respond::scale(code, &self.resource, o, self.wanted)
        }
    }

    /// Whether the body is the object itself, and not a kind of the subresource.
    fn is_own_kind(&self, sub: Option<&Subresource>) -> bool {
        sub.is_none_or(|s| s.kind.2 == self.resource.kind && s.kind.0 == self.resource.group)
    }

    fn validation(&self) -> Result<Validation, ApiError> {
        Validation::parse(self.info.query.text("fieldValidation"))
    }

    /// Kind of the request's body: a subresource's own, or the resource's.
    fn body_kind<'a>(&'a self, sub: Option<&'a Subresource>) -> (&'a str, &'a str, &'a str) {
        let r = &*self.resource;
        sub.map_or((&*r.group, &*r.version, &*r.kind), |s| {
            (&*s.kind.0, &*s.kind.1, &*s.kind.2)
        })
    }

    fn decode(&self, sub: Option<&Subresource>, body: &[u8]) -> Result<Value, ApiError> {
        let encoding = negotiate::content(self.headers)?;
        let decoded = match self.resource.custom().filter(|_| self.is_own_kind(sub)) {
            Some(custom) => body::decode_custom(body, encoding, self.body_kind(sub), custom, self.validation()?)?,
            None => body::decode(
                self.api.registry.features.version(),
                body,
                encoding,
                self.body_kind(sub),
                self.validation()?,
            )?,
        };
        self.warnings.add(decoded.warnings);
        audit::record_request(&decoded.value);
        Ok(decoded.value)
    }

    async fn create(&self, sub: Option<&Subresource>, body: &[u8]) -> Result<Response<Body>, ApiError> {
        self.check_manager("CreateOptions")?;
        let mut object = self.decode(sub, body)?;
        let ask = self.ask(dry_run(self.info, None)?);
        let (group, plural) = (&*self.resource.group, &*self.resource.plural);
        let registry = &self.api.registry;
        let response = match sub.map(|s| s.name) {
            Some("binding") => {
                registry.bind(&ask, &object).await?;
                respond::value(201, &created(), self.wanted.encoding)?
            }
            Some("eviction") => {
                registry.evict(&ask, &object).await?;
                respond::value(201, &created(), self.wanted.encoding)?
            }
            Some("token") => {
                registry.admit_virtual(&ask, &mut object).await?;
                let token = self
                    .api
                    .access
                    .tokens
                    .request(&ask.namespace, &ask.name, &object)
                    .await?;
                respond::value(201, &token, self.wanted.encoding)?
            }
            Some(other) => {
                return Err(ApiError::method_not_allowed(
                    group,
                    &format!("{plural}/{other}"),
                    "create",
                ));
            }
            None if Reviews::handles(group, plural) => {
                if self.wanted.form == Form::Table {
                    // It has no metadata, of which a row could be made.
                    return Err(ApiError::not_acceptable(format!(
                        "the resource {plural}.{group} does not support being converted to a Table"
                    )));
                }
                registry.admit_virtual(&ask, &mut object).await?;
                let reviews = Reviews {
                    authorizer: &*self.api.access.authorizer,
                    authenticator: &*self.api.access.authenticator,
                };
                let answer = reviews.create(plural, &ask.namespace, &self.user, &object).await?;
                respond::value(201, &answer, self.wanted.encoding)?
            }
            None if self.resource.is("", "bindings") => {
                // Admitted under both names, so that this older path cannot evade a rule about `pods/binding`.
                registry.admit_virtual(&ask, &mut object).await?;
                let pods = keelson_kinds::find("", "v1", "pods").ok_or_else(no_route)?.clone();
                let name = keelson_machinery::meta::name(&object).to_owned();
                registry
                    .bind(
                        &WriteRequest {
                            resource: pods,
                            name,
                            ..ask
                        },
                        &object,
                    )
                    .await?;
                respond::value(201, &created(), self.wanted.encoding)?
            }
            None => {
                let made = registry.create_decoded(&ask, object, || self.decode(sub, body)).await?;
                respond::written(201, &self.resource, &made, self.wanted)?
            }
        };
        Ok(response)
    }

    async fn update(&self, sub: Option<&Subresource>, body: &[u8]) -> Result<Response<Body>, ApiError> {
        self.check_manager("UpdateOptions")?;
        let object = self.decode(sub, body)?;
        let ask = self.ask(dry_run(self.info, None)?);
        let done = self.api.registry.update(&ask, object).await?;
        self.updated(sub, done)
    }

    fn updated(&self, sub: Option<&Subresource>, done: Updated) -> Result<Response<Body>, ApiError> {
        let code = if done.created { 201 } else { 200 };
        if self.is_own_kind(sub) {
            return respond::written(code, &self.resource, &done.object, self.wanted);
        }
        let tree = done.object.into_tree(&self.resource)?;
        respond::value(code, &tree, self.wanted.encoding)
    }

    /// What kind of patch the request brings.
    fn patch_type(&self) -> Result<PatchType, ApiError> {
        const JSON: &str = "application/json-patch+json";
        const MERGE: &str = "application/merge-patch+json";
        const STRATEGIC: &str = "application/strategic-merge-patch+json";
        const APPLY: &str = "application/apply-patch+yaml";
        let query = &self.info.query;
        let force = query.get("force").map(|_| query.flag("force"));
        let content = negotiate::content_kind(self.headers);
        let is_custom = self.resource.custom().is_some();
        let kind = match content.as_str() {
            JSON => PatchType::Json,
            MERGE => PatchType::Merge,
            STRATEGIC if !is_custom => PatchType::Strategic,
            APPLY => PatchType::Apply {
                force: force == Some(true),
            },
            other => {
                let mut known = vec![JSON, MERGE, STRATEGIC, APPLY];
                known.retain(|k| !is_custom || *k != STRATEGIC);
                return Err(ApiError::unsupported_media_type(format!(
                    "the body of the request was in an unknown format - accepted media types include: {} (got {other:?})",
                    known.join(", ")
                )));
            }
        };
        managed::request::check_patch(content == APPLY, query.text("fieldManager"), force)?;
        Ok(kind)
    }

    /// Duplicate keys of an applied object are reported before it is looked at, and in words of their own.
    fn report_yaml_duplicates(&self, duplicates: Vec<String>, validation: Validation) -> Result<(), ApiError> {
        match (validation, duplicates.first()) {
            (Validation::Strict, Some(first)) => {
                return Err(ApiError::bad_request(format!("error strict decoding YAML: {first}")));
            }
            (Validation::Warn, _) => self.warnings.add(duplicates),
            _ => {}
        }
        Ok(())
    }

    async fn patch(&self, sub: Option<&Subresource>, body: &Bytes) -> Result<Response<Body>, ApiError> {
        let kind = self.patch_type()?;
        let not_json = |e: serde_json::Error| ApiError::bad_request(format!("error decoding patch: {e}"));
        let (tree, mut duplicates) = match kind {
            PatchType::Json => (Value::Null, strict::check_json_patch(body).map_err(not_json)?),
            PatchType::Apply { .. } => yaml::parse(body)?,
            PatchType::Merge | PatchType::Strategic => strict::parse_any_json(body).map_err(not_json)?,
        };
        audit::record_body(|| serde_json::from_slice(body).unwrap_or_else(|_| tree.clone()));
        let patch = Patch::new(kind, body.clone(), tree)?;
        let validation = self.validation()?;
        if matches!(kind, PatchType::Apply { .. }) {
            self.report_yaml_duplicates(std::mem::take(&mut duplicates), validation)?;
        }
        let fields = match self.resource.custom().filter(|_| self.is_own_kind(sub)) {
            Some(custom) => Fields::Custom(custom),
            None => {
                let (group, version, name) = self.body_kind(sub);
                let id = resources::type_of(group, version, name).ok_or_else(no_route)?;
                Fields::BuiltIn(id, Some(self.api.registry.features.version()))
            }
        };
        let check = |tree: &mut Value| {
            let checked = keelson_kinds::decode::check(std::mem::take(tree), fields, duplicates.clone(), validation)?;
            *tree = checked.value;
            self.warnings.add(checked.warnings);
            Ok(())
        };
        let ask = self.ask(dry_run(self.info, None)?);
        let done = self.api.registry.patch(&ask, &patch, check).await?;
        self.updated(sub, done)
    }

    fn delete_options(&self, body: &[u8]) -> Result<(DeleteOptions, WriteRequest), ApiError> {
        let tree = body::decode_options(body, self.headers)?;
        if !body.is_empty() {
            audit::record_body(|| tree.clone());
        }
        let mut o = DeleteOptions::parse(&tree)?;
        let q = &self.info.query;
        if let Some(g) = q.get("gracePeriodSeconds") {
            o.grace_period_seconds = Some(
                g.parse()
                    .map_err(|_| ApiError::bad_request(format!("invalid gracePeriodSeconds {g:?}")))?,
            );
        }
        // For a collection, the parameter resourceVersion selects the list.
        if body.is_empty() && self.info.verb == "delete" {
            o.uid = q.get("uid").map(str::to_owned);
            o.resource_version = q.get("resourceVersion").map(str::to_owned);
        }
        if let Some(p) = q.get("propagationPolicy") {
            o.propagation = Some(p.to_owned());
        }
        if q.get("orphanDependents").is_some() {
            o.orphan_dependents = Some(q.flag("orphanDependents"));
        }
        o.ignores_read_errors = (tree[DeleteOptions::IGNORE_READ_ERRORS] == true
            || q.flag(DeleteOptions::IGNORE_READ_ERRORS))
            && self.api.registry.features.has(Gate::AllowUnsafeMalformedObjectDeletion);
        o.validate()?;
        if self.info.verb == "deletecollection" {
            o.validate_for_collection()?;
        }
        let mut ask = self.ask(dry_run(self.info, Some(&tree))?);
        ask.options.delete = Some(Box::new(o.clone()));
        Ok((o, ask))
    }

    async fn delete(&self, body: &[u8]) -> Result<Response<Body>, ApiError> {
        let (options, ask) = self.delete_options(body)?;
        let deleted = if options.ignores_read_errors {
            let mut attributes = self.info.attributes(self.user.clone());
            attributes.verb = "unsafe-delete-ignore-read-errors".into();
            self.api.authorize(attributes).await?;
            Box::pin(self.api.registry.delete_unreadable(&ask)).await?
        } else {
            self.api.registry.delete(&ask, &options).await?
        };
        match deleted {
            Deleted::Marked(v) => {
                // Upstream says "accepted" only to those who asked for dependents to go in the old way.
                let code = if options.orphan_dependents == Some(false) {
                    202
                } else {
                    200
                };
                respond::object(code, &self.resource, &v, self.wanted)
            }
            Deleted::Gone(v) if self.resource.strategy().returns_deleted() => {
                respond::object(200, &self.resource, &v, self.wanted)
            }
            Deleted::Gone(v) => {
                let mut details =
                    json!({"name": v["metadata"]["name"], "kind": self.resource.plural, "uid": v["metadata"]["uid"]});
                if !self.resource.group.is_empty() {
                    details["group"] = self.resource.group.clone().into();
                }
                let mut status = success();
                status["details"] = details;
                respond::value(200, &status, self.wanted.encoding)
            }
        }
    }

    async fn delete_collection(&self, body: &[u8]) -> Result<Response<Body>, ApiError> {
        let (options, ask) = self.delete_options(body)?;
        let chosen = list::options(&self.resource, self.info)?;
        let gone = self.api.registry.delete_collection(&ask, &options, chosen).await?;
        let head = json!({"kind": self.resource.list_kind, "apiVersion": self.resource.api_version(), "metadata": {}});
        let items = gone
            .into_iter()
            .map(|text| serde_json::from_str(&text).map_err(ApiError::internal));
        super::tree_list::respond(head, "items", items, self.wanted.encoding)
    }
}

fn created() -> Value {
    let mut status = success();
    status["code"] = 201.into();
    status
}

fn success() -> Value {
    json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"})
}

/// The encoding for an error when negotiation itself may have failed.
pub fn error_encoding(headers: &HeaderMap) -> Encoding {
    negotiate::accept(headers).map_or(Encoding::Json, |w| w.encoding)
}
