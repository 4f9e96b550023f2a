//! The AdmissionReview protocol, in the versions v1 and v1beta1.
use super::view::View;
use base64::Engine;
use keelson_machinery::status::ApiError;
use keelson_machinery::tree::text;
use keelson_webhooks::check_envelope;
use serde_json::Value;

const GROUP: &str = "admission.k8s.io";
/// The reasons of a Status that clients act on.
const REASONS: &str = "Unauthorized Forbidden NotFound AlreadyExists Conflict Gone Invalid ServerTimeout Timeout \
    TooManyRequests BadRequest MethodNotAllowed NotAcceptable RequestEntityTooLarge UnsupportedMediaType InternalError \
    Expired ServiceUnavailable";

/// The body of a call.
pub fn request(view: &View<'_>, version: &str, uid: &str) -> Vec<u8> {
    let head = format!(r#"{{"kind":"AdmissionReview","apiVersion":"{GROUP}/{version}","request":{{"uid":"{uid}""#);
    let mut body = head.into_bytes();
    for (name, object) in [(r#","object":"#, &view.object), (r#","oldObject":"#, &*view.old)] {
        body.extend_from_slice(name.as_bytes());
        view.write(object, &mut body);
    }
    // The other members continue the same object, and close it.
    body.push(b',');
    body.extend(view.request.to_string().bytes().skip(1));
    body.push(b'}');
    body
}

/// A well-formed AdmissionResponse.
pub struct Response {
    pub fields: Value,
    /// The operations of its JSON patch.
    pub patch: Vec<Value>,
}

impl Response {
    pub fn read(body: &[u8], version: &str, uid: &str, is_mutating: bool) -> Result<Self, String> {
        let mut review: Value = serde_json::from_slice(body)
            .map_err(|e| format!("failed to call webhook: couldn't get version/kind; json parse error: {e}"))?;
        verify(&review, version, uid, is_mutating).map_err(|e| format!("received invalid webhook response: {e}"))?;
        let fields = review["response"].take();
        let patch = match is_mutating && fields["allowed"] == true {
            true => operations(&fields["patch"])
                .map_err(|e| format!("received undecodable patch in webhook response: {e}"))?,
            false => Vec::new(),
        };
        if version == "v1" && !patch.is_empty() && fields["patchType"] != "JSONPatch" {
            return Err(format!("unsupported patch type {}", fields["patchType"]));
        }
        Ok(Response { fields, patch })
    }

    /// The client's error, unless the webhook allowed the request.
    pub fn denial(&self, webhook: &str) -> Option<ApiError> {
        if self.fields["allowed"] == true {
            return None;
        }
        let status = &self.fields["status"];
        let denied = format!("admission webhook {webhook:?} denied the request");
        let message = match (text(&status["message"]), text(&status["reason"])) {
            ("", "") => format!("{denied} without explanation"),
            ("", why) | (why, _) => format!("{denied}: {why}"),
        };
        let code = status["code"].as_u64().and_then(|code| u16::try_from(code).ok());
        let reason = REASONS.split(' ').find(|known| status["reason"] == *known);
        let mut error = ApiError::new(
            code.filter(|code| (400..600).contains(code)).unwrap_or(400),
            reason.unwrap_or_default(),
            message,
        );
        error.details = status.get("details").filter(|details| details.is_object()).cloned();
        Some(error)
    }
}

fn verify(review: &Value, version: &str, uid: &str, is_mutating: bool) -> Result<(), String> {
    let response = &review["response"];
    if !response.is_object() {
        return Err("webhook response was absent".into());
    }
    if version != "v1" {
        return Ok(());
    }
    check_envelope(review, GROUP, "AdmissionReview", uid)?;
    let has_patch = !response["patch"].is_null() && response["patch"] != "";
    let fault = match (is_mutating, has_patch, !response["patchType"].is_null()) {
        (true, true, false) => "webhook returned response.patch but not response.patchType",
        (true, false, true) => "webhook returned response.patchType but not response.patch",
        (false, true, _) => "validating webhook may not return response.patch",
        (false, false, true) => "validating webhook may not return response.patchType",
        _ => return Ok(()),
    };
    Err(fault.into())
}

fn operations(patch: &Value) -> Result<Vec<Value>, String> {
    let json = match patch {
        Value::Null => Vec::new(),
        Value::String(encoded) => base64::engine::general_purpose::STANDARD
            .decode(encoded.replace(['\r', '\n'], ""))
            .map_err(|e| e.to_string())?,
        // Go also reads bytes from a list of numbers, and webhooks in Rust send that.
        other => serde_json::from_value(other.clone()).map_err(|e| e.to_string())?,
    };
    if json.is_empty() {
        return Ok(Vec::new());
    }
    match serde_json::from_slice(&json).map_err(|e| e.to_string())? {
        Value::Null => Ok(Vec::new()),
        Value::Array(operations) if operations.iter().all(Value::is_object) => Ok(operations),
        _ => Err("not a list of operations".into()),
    }
}
