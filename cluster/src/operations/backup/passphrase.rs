//! Reads the passphrase of a backup. It is never a command-line argument, because other users can read those.

use keelson_stdx::failure::{Context, Failure, Result};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::path::Path;

const BYTES_MAX: usize = 4096;

/// Reads the first line of `file`, or else prompts at the terminal. A `new` passphrase must be typed twice.
pub fn read(file: Option<&Path>, new: bool) -> Result<Vec<u8>> {
    if let Some(path) = file {
        let line = File::open(path).and_then(|file| first_line(&mut BufReader::new(file)));
        return line.context(|| format!("--passphrase-file {}", path.display()));
    }
    if !io::stdin().is_terminal() {
        return Err(Failure::new(
            "a passphrase is needed: pass --passphrase-file, or run this in a terminal",
        ));
    }
    let ask = |prompt| ask(prompt).context(|| "read the passphrase");
    let passphrase = ask("Passphrase: ")?;
    if new && ask("Repeat it: ")? != passphrase {
        return Err(Failure::new("the passphrases differ"));
    }
    Ok(passphrase)
}

fn ask(prompt: &str) -> io::Result<Vec<u8>> {
    let mut terminal = io::stdin().lock();
    let before = tcgetattr(&terminal)?;
    let mut silent = before.clone();
    silent.local_modes = (before.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    tcsetattr(&terminal, OptionalActions::Now, &silent)?;
    // In a node of a local cluster, standard error is a pipe.
    let line = std::fs::write("/dev/tty", prompt)
        .or_else(|_| io::stderr().write_all(prompt.as_bytes()))
        .and_then(|()| first_line(&mut terminal));
    tcsetattr(&terminal, OptionalActions::Now, &before)?;
    line
}

fn first_line(input: &mut dyn BufRead) -> io::Result<Vec<u8>> {
    let mut text = String::new();
    input.take(2 * BYTES_MAX as u64).read_line(&mut text)?;
    let line = text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
    if !(1..=BYTES_MAX).contains(&line.len()) {
        return Err(io::Error::other(format!(
            "a passphrase is one line of 1 to {BYTES_MAX} bytes"
        )));
    }
    Ok(line.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_editor_does_not_matter() {
        for text in ["a b ", "a b \n", "\u{feff}a b \r\nmore"] {
            assert_eq!(first_line(&mut text.as_bytes()).unwrap(), b"a b ");
        }
        assert!(first_line(&mut "\n".as_bytes()).is_err());
        assert!(first_line(&mut BufReader::new(io::repeat(b'x'))).is_err());
    }
}
