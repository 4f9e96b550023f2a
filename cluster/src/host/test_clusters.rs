//! Where a user's test clusters are. `keelson up` needs to know that, and must not reach the code that starts one.

use keelson_stdx::failure::{Failure, Result};
use std::path::PathBuf;

/// Returns the directory of all test clusters of this user.
pub fn directory() -> PathBuf {
    std::env::temp_dir().join(format!("keelson-test-{}", rustix::process::geteuid().as_raw()))
}

/// Returns the name of the test cluster whose kubeconfig is in `KUBECONFIG`, even if it has stopped.
pub fn name_in_environment() -> Option<String> {
    let kubeconfig = super::kubeconfig::default_path();
    let own_directory = kubeconfig.parent()?;
    let name = own_directory.file_name()?.to_str()?;
    (own_directory.parent()? == std::path::absolute(directory()).ok()?).then(|| name.to_owned())
}

/// Fails if `KUBECONFIG` is a test cluster's own file. With a real cluster's context in it, tests would run there.
pub fn check_kubeconfig_is_for_user() -> Result<()> {
    name_in_environment().map_or(Ok(()), |name| {
        Err(Failure::new(format!(
            "KUBECONFIG names the file of the test cluster {name:?}: run `unset KUBECONFIG` first"
        )))
    })
}
