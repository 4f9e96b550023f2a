//! One phase of one request. What several webhooks or policies need is computed once, and only on demand.
use super::Dynamic;
use super::matching::{CONDITIONS_BUDGET, Matcher, all_hold};
use super::view::View;
use crate::{Operation, Request};
use keelson_api_common::{Attributes, UserInfo};
use keelson_cel::admission::{Check, Compiled, Decision, Decisions, Inputs, Scope};
use keelson_kinds::Kind;
use keelson_kinds::objects::Served;
use keelson_machinery::labels::{FieldSelector, Selector};
use keelson_machinery::meta;
use keelson_machinery::status::ApiError;
use serde_json::Value;
use std::sync::{Arc, OnceLock};

pub struct Review<'a> {
    pub dynamic: &'a Dynamic,
    pub request: &'a Request<'a>,
    pub catalogue: &'a dyn Served,
    /// The other versions of the request's resource.
    equivalents: Vec<&'a Kind>,
    /// Null until it is read.
    namespace: Value,
    views: Vec<Arc<View<'a>>>,
    resource: OnceLock<Arc<Check>>,
    pub decisions: Decisions,
}

fn equivalents<'a>(r: &Request<'_>, catalogue: &'a dyn Served) -> Vec<&'a Kind> {
    let own = r.resource;
    // Events are the only resource in two groups.
    let group = match (&*own.group, &*own.plural) {
        ("", "events") => "events.k8s.io",
        ("events.k8s.io", "events") => "",
        (group, _) => group,
    };
    catalogue
        .in_group(group)
        .into_iter()
        .filter(|kind| kind.plural == own.plural && (group != own.group || kind.version != own.version))
        .filter(|kind| r.subresource.is_empty() || kind.subresource(r.subresource).is_some())
        .map(|kind| &**kind)
        .collect()
}

fn selects(selector: &Selector, object: &Value) -> bool {
    !object.is_null() && selector.matches(|key| meta::label(object, key))
}

impl<'a> Review<'a> {
    pub fn new(dynamic: &'a Dynamic, request: &'a Request<'a>, catalogue: &'a dyn Served) -> Self {
        Review {
            dynamic,
            request,
            catalogue,
            equivalents: equivalents(request, catalogue),
            namespace: Value::Null,
            views: Vec::new(),
            resource: OnceLock::new(),
            decisions: Decisions::default(),
        }
    }

    /// The version in which rules and selectors match the request, if they do.
    pub async fn matches(&mut self, matcher: &Matcher, object: &Value) -> Result<Option<&'a Kind>, ApiError> {
        let r = self.request;
        let Some(kind) = matcher.version(r, &self.equivalents) else {
            return Ok(None);
        };
        let old = r.old.unwrap_or(&Value::Null);
        let objects = matcher.objects.as_ref().map_err(ApiError::internal)?;
        // The options of a CONNECT cannot have labels.
        if !objects.is_empty()
            && (r.operation == Operation::Connect || !(selects(objects, object) || selects(objects, old)))
        {
            return Ok(None);
        }
        let namespaces = matcher.namespaces.as_ref().map_err(ApiError::internal)?;
        let namespace = match (r.resource.namespaced, r.resource.is("", "namespaces")) {
            _ if namespaces.is_empty() => return Ok(Some(kind)),
            (false, false) => return Ok(Some(kind)),
            (false, true) if r.subresource.is_empty() && r.operation != Operation::Delete => object,
            (false, true) => old,
            (true, _) => self.namespace().await?,
        };
        Ok(selects(namespaces, namespace).then_some(kind))
    }

    /// Reads the request's namespace, which is null for a cluster-scoped resource.
    pub async fn namespace(&mut self) -> Result<&Value, ApiError> {
        if self.namespace.is_null() && self.request.resource.namespaced {
            let kind = keelson_kinds::require("", "v1", "namespaces")?;
            let (dynamic, name) = (self.dynamic, self.request.namespace);
            self.namespace = dynamic.caches()?.read(kind, name).await?;
        }
        Ok(&self.namespace)
    }

    /// The request in the version of `kind`.
    pub async fn view(&mut self, kind: &'a Kind, object: &Value) -> Result<Arc<View<'a>>, ApiError> {
        if let Some(view) = self.views.iter().find(|view| view.kind.id == kind.id) {
            return Ok(view.clone());
        }
        let view = Arc::new(Box::pin(View::new(self.request, kind, object)).await?);
        self.views.push(view.clone());
        Ok(view)
    }

    /// Replaces `object` by `patched`, which has the version of `view`. Returns whether that is a change.
    pub async fn replace(
        &mut self,
        mut view: Arc<View<'a>>,
        patched: Value,
        object: &mut Value,
    ) -> Result<bool, ApiError> {
        if patched == view.object {
            return Ok(false);
        }
        let patched = view.decode(patched).map_err(ApiError::internal)?;
        if patched == view.object {
            return Ok(false);
        }
        self.views.clear();
        Arc::make_mut(&mut view).object = patched;
        *object = view.export(self.request).await?;
        self.views.push(view);
        Ok(true)
    }

    /// The variables of a policy's expressions. `namespaceObject` needs an earlier call of [`Review::namespace`].
    pub fn inputs<'v>(&'v self, view: &'v View<'_>, params: &'v Value) -> Inputs<'v> {
        self.inputs_in(&self.namespace, view, params)
    }

    fn inputs_in<'v>(&self, namespace: &'v Value, view: &'v View<'_>, params: &'v Value) -> Inputs<'v> {
        let r = self.request;
        let resource = self.resource.get_or_init(|| {
            Arc::new(Check {
                group: Arc::from(&*r.resource.group),
                resource: Arc::from(&*r.resource.plural),
                subresource: r.subresource.into(),
                namespace: r.namespace.into(),
                name: r.name.into(),
                ..Check::default()
            })
        });
        Inputs::new([&view.object, &view.old, &view.request, namespace, params], resource)
    }

    /// Evaluates match conditions. As upstream, their `namespaceObject` is null.
    pub async fn holds(&mut self, conditions: &[Compiled], view: &View<'_>, params: &Value) -> Result<bool, String> {
        if conditions.is_empty() {
            return Ok(true);
        }
        self.evaluate(|review| {
            let inputs = review.inputs_in(&Value::Null, view, params);
            all_hold(
                conditions,
                &Scope::new(&inputs, &[], &review.decisions, CONDITIONS_BUDGET),
            )
        })
        .await
    }

    /// Repeats an evaluation until it has the answers to all its access checks. Their cost bounds their number.
    pub async fn evaluate<T>(&mut self, run: impl Fn(&Self) -> T) -> T {
        loop {
            let outcome = run(self);
            let Some(check) = self.decisions.take_missing() else {
                return outcome;
            };
            let decision = Box::pin(self.authorize(&check)).await;
            self.decisions.add(check, decision);
        }
    }

    async fn authorize(&self, check: &Check) -> Decision {
        let user = match &check.service_account {
            Some((namespace, name)) => UserInfo {
                name: format!("system:serviceaccount:{namespace}:{name}"),
                groups: vec![
                    "system:serviceaccounts".into(),
                    format!("system:serviceaccounts:{namespace}"),
                ],
                ..UserInfo::default()
            },
            None => self.request.user.clone(),
        };
        let asked = Attributes {
            user,
            verb: check.verb.to_string(),
            is_resource: check.path.is_empty(),
            path: check.path.to_string(),
            group: check.group.to_string(),
            version: "*".into(),
            resource: check.resource.to_string(),
            subresource: check.subresource.to_string(),
            namespace: check.namespace.to_string(),
            name: check.name.to_string(),
            // Without its malformed selector, a check asks for more, never for less.
            fields: FieldSelector::parse(&check.field_selector).unwrap_or_default(),
            labels: Selector::parse(&check.label_selector).unwrap_or_default(),
        };
        let answer = self.dynamic.authorizer.authorize(&asked).await;
        Decision {
            allowed: answer.is_allowed(),
            reason: answer.reason.into(),
            error: answer.error.unwrap_or_default().into(),
        }
    }
}
