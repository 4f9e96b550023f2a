//! A command in the container: exit code 0 is success.
use super::{Outcome, clipped};
use crate::Error;
use crate::cri::Cri;
use crate::limits::{Budget, Exceeded};
use crate::pod::expand::expand_all;
use k8s_openapi::api::core::v1::{Container, ExecAction, Pod};
use std::collections::HashMap;
use std::time::Duration;

/// The command with `$(NAME)` replaced by what the specification itself gives the container; variables that refer to
/// other objects are empty here.
pub fn expanded(action: &ExecAction, pod: &Pod, c: &Container) -> Result<Vec<String>, Exceeded> {
    let env = c.env.iter().flatten();
    let env: HashMap<&str, &str> = env
        .map(|e| (e.name.as_str(), e.value.as_deref().unwrap_or_default()))
        .collect();
    expand_all(
        action.command.as_deref(),
        |name| env.get(name).copied(),
        &mut Budget::for_container(pod),
    )
}

pub async fn run(cri: &Cri, container_id: &str, command: Vec<String>, timeout: Duration) -> Outcome {
    match cri.exec_sync(container_id, command.clone(), timeout).await {
        Ok(answer) if answer.exit_code == 0 => Outcome::Success,
        Ok(answer) => {
            let mut output = answer.stdout.to_vec();
            output.extend_from_slice(&answer.stderr);
            Outcome::Failure(clipped(&output))
        }
        Err(Error::Cri(s)) if s.code() == tonic::Code::DeadlineExceeded => Outcome::Failure(format!(
            "command timed out: {:?} timed out after {}s",
            command.join(" "),
            timeout.as_secs()
        )),
        Err(e) => Outcome::Error(e.to_string()),
    }
}
