//! Replacing the program of this process.

use keelson_stdx::failure::{Context, Result};
use std::convert::Infallible;
use std::ffi::{CString, OsString};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

/// Returns the path of this process's binary.
pub fn own_binary() -> Result<PathBuf> {
    std::env::current_exe().context(|| "find this binary's path")
}

/// Becomes another program, for a process that has started no thread. Returns only if that fails.
pub fn become_tool(command: &mut std::process::Command) -> io::Error {
    std::os::unix::process::CommandExt::exec(command)
}

/// Becomes `program`, with the same arguments and with `variables` set in the environment. Returns only if that fails.
///
/// The standard library's way first makes SIGPIPE fatal again. Any other thread that then writes to a closed connection
/// ends the process, and connections close at just that time. Here the signal stays ignored.
pub fn replace(program: &Path, variables: &[(&str, &str)]) -> io::Result<Infallible> {
    let c_string = |text: OsString| CString::new(text.into_vec());
    let arguments = std::env::args_os().map(c_string).collect::<Result<Vec<_>, _>>()?;
    let environment = std::env::vars_os()
        .filter(|(name, _)| variables.iter().all(|(set, _)| name != set))
        .chain(variables.iter().map(|(name, value)| (name.into(), value.into())))
        .map(|(name, value)| c_string([name, value].join("=".as_ref())))
        .collect::<Result<Vec<_>, _>>()?;
    let program = CString::new(program.as_os_str().as_bytes())?;
    Ok(nix::unistd::execve(&program, &arguments, &environment)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    /// Set for the child of the test: how often it is still to replace itself.
    const LEFT: &str = "KEELSON_TEST_REPLACEMENTS";

    #[test]
    fn writes_to_a_closed_pipe_do_not_end_a_replacement() {
        let Ok(left) = std::env::var(LEFT) else {
            let child = std::process::Command::new("/proc/self/exe")
                .args(["writes_to_a_closed_pipe", "--nocapture"])
                .env(LEFT, "100")
                .output()
                .unwrap();
            assert!(child.status.success(), "{}", child.status);
            assert!(String::from_utf8_lossy(&child.stderr).contains("none is left"));
            return;
        };
        let Some(left) = left.parse::<u32>().unwrap().checked_sub(1) else {
            eprintln!("none is left");
            return;
        };
        let (_, mut closed) = io::pipe().unwrap();
        let (began, has_begun) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            began.send(()).unwrap();
            loop {
                closed.write_all(b"x").unwrap_err();
            }
        });
        has_begun.recv().unwrap();
        let Err(error) = replace("/proc/self/exe".as_ref(), &[(LEFT, &left.to_string())]);
        panic!("{error}");
    }
}
