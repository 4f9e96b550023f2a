//! The processes behind `keelson test`. None of them needs root, or touches anything of `keelson up`.

mod apply;
pub mod directory;
pub mod envtest;
pub mod process;
pub mod settings;
pub mod snapshot;

use keelson_stdx::failure::{Context, Result};

/// The threads of one cluster. A large machine runs many clusters at once.
const THREADS_MAX: usize = 4;

/// Runs a cluster's future to its end, and leaves the remaining tasks to the end of the process.
fn block_on(work: impl Future<Output = Result<()>>) -> Result<()> {
    let threads = std::thread::available_parallelism()
        .map_or(1, usize::from)
        .min(THREADS_MAX);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(threads)
        .enable_all()
        .build();
    let runtime = runtime.context(|| "start the runtime")?;
    let outcome = runtime.block_on(work);
    std::mem::forget(runtime);
    outcome
}

/// Returns a text as one word of a shell.
pub fn shell_word(text: &str) -> String {
    if !text.is_empty()
        && text
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_./=,".contains(letter))
    {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}
