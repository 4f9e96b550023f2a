//! The container statuses of a pod that has ended before all of its containers had.
use super::containers::{ended, lost};
use k8s_openapi::api::core::v1::{ContainerState, ContainerStatus};

/// Marks as terminated the containers that were next to run. Those behind an unfinished init container keep waiting.
pub fn close(init: &mut [ContainerStatus], main: &mut [ContainerStatus]) {
    let initialized = init.last().is_none_or(|last| exit_code(&last.state) == Some(0)) || main.iter().any(has_run);
    let reached = init.iter().rposition(has_run).unwrap_or(0) + 1;
    let due = init
        .iter_mut()
        .take(reached)
        .chain(main.iter_mut().filter(|_| initialized));
    for status in due.filter(|status| exit_code(&status.state).is_none()) {
        status.state = Some(ended(lost(
            "The container could not be located when the pod was terminated",
        )));
    }
}

fn exit_code(state: &Option<ContainerState>) -> Option<i32> {
    Some(state.as_ref()?.terminated.as_ref()?.exit_code)
}

fn has_run(status: &ContainerStatus) -> bool {
    exit_code(&status.state).or(exit_code(&status.last_state)).is_some()
}
