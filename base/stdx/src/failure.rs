//! Errors that a person reads and no caller branches on: one line with what failed and, if there is one, the remedy.

/// A sentence for the terminal.
#[derive(Debug)]
pub struct Failure {
    message: String,
    is_permanent: bool,
}

/// The result of work that fails with a [`Failure`].
pub type Result<T, E = Failure> = std::result::Result<T, E>;

impl Failure {
    /// A failure with this text.
    pub fn new(message: impl Into<String>) -> Self {
        let (message, is_permanent) = (message.into(), false);
        Failure { message, is_permanent }
    }

    /// Marks a failure after which a service manager must not start the process again.
    pub fn permanent(self) -> Self {
        Failure {
            is_permanent: true,
            ..self
        }
    }

    /// Adds a remark in parentheses to the text.
    pub fn with_remark(self, remark: &str) -> Self {
        Failure {
            message: format!("{} ({remark})", self.message),
            ..self
        }
    }

    /// Whether trying again is pointless.
    pub fn is_permanent(&self) -> bool {
        self.is_permanent
    }

    /// A failed file operation, with the remedy for the usual causes.
    pub fn of_file(doing: String, error: &std::io::Error) -> Self {
        use std::io::ErrorKind::*;
        let remedy = match error.kind() {
            StorageFull | QuotaExceeded => ": free some space on its disk",
            ReadOnlyFilesystem => ": mount its disk for writing (`dmesg` says why it is not)",
            AlreadyExists | NotADirectory | IsADirectory => {
                ": move away what is in its place, or mount the disk that a link leads to"
            }
            _ => "",
        };
        Failure::new(format!("{doing}: {error}{remedy}"))
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Failure {}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        Failure::new(message)
    }
}

/// Adds what was being done, in the present tense.
pub trait Context<T> {
    /// Puts `doing` in front of the error.
    fn context<S: Into<String>>(self, doing: impl FnOnce() -> S) -> Result<T>;
}
impl<T, E: std::fmt::Display> Context<T> for Result<T, E> {
    fn context<S: Into<String>>(self, doing: impl FnOnce() -> S) -> Result<T> {
        self.map_err(|e| Failure::new(format!("{}: {e}", doing().into())))
    }
}
