//! The registry's calls of admission. The server's own writes skip it.

use super::{Registry, WriteRequest};
use keelson_admission::Operation;
use keelson_machinery::status::ApiError;
use serde_json::Value;

/// Returns whether admission sees a write. A broken webhook must not prevent the reset that removes it.
fn passes_admission(request: &WriteRequest) -> bool {
    !request.internal && request.resource.group != crate::test_group::GROUP
}

impl Registry {
    /// Returns whether a webhook or a policy changed the object. Then its metadata must be checked again.
    pub(super) async fn mutate(
        &self,
        ask: &WriteRequest,
        operation: Operation,
        object: &mut Value,
        old: Option<&Value>,
    ) -> Result<bool, ApiError> {
        match self.admission.get().filter(|_| passes_admission(ask)) {
            Some(chain) => chain.mutate(&admission_request(ask, operation, old), object).await,
            None => Ok(false),
        }
    }

    pub(super) async fn admit(
        &self,
        ask: &WriteRequest,
        operation: Operation,
        object: &Value,
        old: Option<&Value>,
    ) -> Result<(), ApiError> {
        match self.admission.get().filter(|_| passes_admission(ask)) {
            Some(chain) => chain.validate(&admission_request(ask, operation, old), object).await,
            None => Ok(()),
        }
    }

    /// Whether a Lease's `renewTime` may change unseen.
    pub(super) fn admits_renewal(&self, ask: &WriteRequest) -> bool {
        self.admission
            .get()
            .is_some_and(|chain| chain.admits_renewal(&admission_request(ask, Operation::Update, None)))
    }

    /// Both phases at once, for what is not stored as it is sent: a deletion (`Null`), or the body of an action.
    pub(super) async fn admit_whole(
        &self,
        ask: &WriteRequest,
        operation: Operation,
        object: &mut Value,
        old: Option<&Value>,
    ) -> Result<(), ApiError> {
        self.mutate(ask, operation, object, old).await?;
        self.admit(ask, operation, object, old).await
    }

    /// Admission of a created object that the registry does not store: a review, or a request for a token.
    pub async fn admit_virtual(&self, ask: &WriteRequest, object: &mut Value) -> Result<(), ApiError> {
        self.admit_whole(ask, Operation::Create, object, None).await
    }

    /// Whether who updates what is not there may create it.
    pub(super) async fn authorize_create(&self, ask: &WriteRequest) -> Result<(), ApiError> {
        match self.admission.get().filter(|_| !ask.internal) {
            Some(chain) => {
                chain
                    .authorize_create(&admission_request(ask, Operation::Create, None))
                    .await
            }
            None => Ok(()),
        }
    }

    /// Admission of exec, attach, port-forward and proxy. `options` is the PodExecOptions or its like.
    pub async fn admit_connect(&self, ask: &WriteRequest, options: &mut Value) -> Result<(), ApiError> {
        self.admit_whole(ask, Operation::Connect, options, None).await
    }
}

fn admission_request<'a>(
    ask: &'a WriteRequest,
    operation: Operation,
    old: Option<&'a Value>,
) -> keelson_admission::Request<'a> {
    keelson_admission::Request {
        operation,
        resource: &ask.resource,
        subresource: &ask.subresource,
        namespace: &ask.namespace,
        name: &ask.name,
        user: &ask.user,
        dry_run: ask.dry_run,
        options: &ask.options,
        warnings: &ask.warnings,
        old,
    }
}
