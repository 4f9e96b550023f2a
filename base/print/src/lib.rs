//! `print!`, `println!` and `eprintln!` that do not panic when nobody reads any more.
//!
//! The standard library's panic on a closed pipe, so that `keelson up | head -2` would end in a stack trace with the
//! cluster half started. Here output that nobody reads is dropped, and the program goes on. Import the macros by
//! name: they hide the standard ones, which clippy refuses in this workspace.
//!
//! They also escape control characters. Messages quote what nodes, servers and other users have written, and such text
//! must not act on the reader's terminal.
use std::fmt::Arguments;
use std::io::{ErrorKind, Write};
use std::sync::atomic::{AtomicBool, Ordering};

/// Writes to standard output.
#[macro_export]
macro_rules! print {
    ($($arg:tt)*) => { $crate::stdout(::std::format_args!($($arg)*)) };
}

/// Writes a line to standard output.
#[macro_export]
macro_rules! println {
    () => { $crate::stdout(::std::format_args!("\n")) };
    ($($arg:tt)*) => { $crate::stdout(::std::format_args!("{}\n", ::std::format_args!($($arg)*))) };
}

/// Writes to standard error.
#[macro_export]
macro_rules! eprint {
    ($($arg:tt)*) => { $crate::stderr(::std::format_args!($($arg)*)) };
}

/// Writes a line to standard error.
#[macro_export]
macro_rules! eprintln {
    () => { $crate::stderr(::std::format_args!("\n")) };
    ($($arg:tt)*) => { $crate::stderr(::std::format_args!("{}\n", ::std::format_args!($($arg)*))) };
}

/// What `print!` and `println!` call.
#[doc(hidden)]
pub fn stdout(text: Arguments) {
    let mut out = std::io::stdout().lock();
    let Err(e) = out.write_all(escaped(text).as_bytes()).and_then(|()| out.flush()) else {
        return;
    };
    // A reader that has gone has seen what it wanted. A full disk has lost something.
    if e.kind() != ErrorKind::BrokenPipe && !LOST.swap(true, Ordering::Relaxed) {
        stderr(format_args!("cannot write to standard output: {e}\n"));
    }
}

/// What `eprintln!` calls. There is nowhere to report that it failed.
#[doc(hidden)]
pub fn stderr(text: Arguments) {
    let _ = std::io::stderr().lock().write_all(escaped(text).as_bytes());
}

/// Returns whether a character can move the cursor, or change how a terminal shows what follows it.
pub fn acts_on_terminal(character: char) -> bool {
    let changes_direction = matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    changes_direction || (character.is_control() && !matches!(character, '\n' | '\t'))
}

/// Writes such characters as JSON does, so a JSON document keeps its meaning.
fn escaped(text: Arguments) -> String {
    let mut escaped = String::new();
    for character in text.to_string().chars() {
        if acts_on_terminal(character) {
            escaped += &format!("\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

static LOST: AtomicBool = AtomicBool::new(false);

/// Whether some output was lost while somebody still wanted it: then a program is to end with a failure.
pub fn lost_output() -> bool {
    LOST.load(Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    #[test]
    fn text_stays_text() {
        let text = "\x1b[2K\rall\u{9b} is\u{202e}\twell é\n";
        let expected = "\\u001b[2K\\u000dall\\u009b is\\u202e\twell é\n";
        assert_eq!(super::escaped(format_args!("{text}")), expected);
    }
}
