//! Failures told to a person: one line that says what failed and, where there is one, the mend.

/// A sentence for the terminal.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    message: String,
    is_for_good: bool,
}

pub type Result<T, E = Failure> = std::result::Result<T, E>;

impl Failure {
    pub fn new(message: impl Into<String>) -> Self {
        let (message, is_for_good) = (message.into(), false);
        Failure { message, is_for_good }
    }

    /// Marks a failure of the cluster's process after which systemd must not start it again.
    pub fn for_good(self) -> Self {
        Failure {
            is_for_good: true,
            ..self
        }
    }

    pub fn exit_code(&self) -> std::process::ExitCode {
        let is_service = std::env::var_os("INVOCATION_ID").is_some();
        let code = if self.is_for_good && is_service {
            crate::systemd::EXIT_FOR_GOOD
        } else {
            1
        };
        code.into()
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Failure::new(message)
    }
}

/// Adds what was being done, in the present tense.
pub trait Context<T> {
    fn context<S: Into<String>>(self, doing: impl FnOnce() -> S) -> Result<T>;
}
impl<T, E: std::fmt::Display> Context<T> for Result<T, E> {
    fn context<S: Into<String>>(self, doing: impl FnOnce() -> S) -> Result<T> {
        self.map_err(|e| Failure::new(format!("{}: {e}", doing().into())))
    }
}
