//! ValidatingAdmissionPolicies that match every new pod, each with an expression of its own.

use crate::client::{Client, Method, Request, Target};
use crate::objects::{self, WORK};
use serde_json::json;
use std::io;
use std::time::{Duration, Instant};

const COUNT: usize = 100;
const POLICIES: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies";
const BINDINGS: &str = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings";
const SETTLE_MAX: Duration = Duration::from_secs(30);

/// Creates the policies and waits until they are in force.
pub fn install(target: &Target) -> io::Result<()> {
    let mut client = Client::open(target)?;
    let rule = json!({"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]});
    for n in 1..=COUNT {
        let name = format!("policy-{n:03}");
        let expression = match n % 2 {
            0 => format!("object.metadata.name != 'denied-{n}'"),
            _ => format!("object.spec.containers.all(c, !c.image.startsWith('registry-{n}/'))"),
        };
        let policy =
            json!({"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": expression}]});
        let binding = json!({"policyName": name, "validationActions": ["Deny"]});
        for (path, spec) in [(POLICIES, policy), (BINDINGS, binding)] {
            objects::ensure(&mut client, path, &json!({"metadata": {"name": name}, "spec": spec}))?;
        }
    }
    settle(&mut client, true)
}

/// Deletes the policies and waits until they no longer apply.
pub fn remove(target: &Target) -> io::Result<()> {
    let mut client = Client::open(target)?;
    for path in [BINDINGS, POLICIES] {
        client.call(&Request::new(Method::Delete, path))?;
    }
    settle(&mut client, false)
}

/// Tries the pod that the last policy denies, until the outcome is the wanted one.
fn settle(client: &mut Client, denied: bool) -> io::Result<()> {
    let pod = objects::pod(WORK, &format!("denied-{COUNT}"));
    let probe = objects::post(&format!("{}?dryRun=All", objects::pods(WORK)), &pod);
    let deadline = Instant::now() + SETTLE_MAX;
    while client.call(&probe).is_err() != denied {
        if Instant::now() > deadline {
            return Err(io::Error::other("the change of the policies did not take effect"));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}
