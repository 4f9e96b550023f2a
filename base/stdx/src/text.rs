//! Text files as people save them: UTF-8 with or without a byte order mark, or UTF-16 with one.

use crate::io_text;
use std::borrow::Cow;
use std::io::Read;
use std::path::Path;

/// Reads a file of at most `bytes_max`. An error names the file.
pub fn read_limited(path: &Path, bytes_max: u64) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    match std::fs::File::open(path).and_then(|file| file.take(bytes_max + 1).read_to_end(&mut bytes)) {
        Ok(length) if length as u64 <= bytes_max => Ok(bytes),
        Ok(_) => Err(format!("open {}: larger than {bytes_max} bytes", path.display())),
        Err(error) => Err(format!("open {}: {}", path.display(), io_text(&error))),
    }
}

/// [`read_limited`], then [`decode_text`].
pub fn read_text(path: &Path, bytes_max: u64) -> Result<String, String> {
    let bytes = read_limited(path, bytes_max)?;
    decode_text(&bytes)
        .map(Cow::into_owned)
        .map_err(|error| format!("{}: {error}", path.display()))
}

/// The text without its byte order mark. An error gives line and column.
pub fn decode_text(bytes: &[u8]) -> Result<Cow<'_, str>, String> {
    let invalid = |before: &str, encoding| {
        let (line, column) = (
            before.split('\n').count(),
            before.chars().rev().take_while(|c| *c != '\n').count() + 1,
        );
        format!("line {line}, column {column}: invalid {encoding}; save the text as UTF-8")
    };
    let (order, units): (fn([u8; 2]) -> u16, _) = match bytes {
        [0xff, 0xfe, units @ ..] => (u16::from_le_bytes, units),
        [0xfe, 0xff, units @ ..] => (u16::from_be_bytes, units),
        _ => {
            let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
            let valid = || bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
            return str::from_utf8(bytes)
                .map(Cow::Borrowed)
                .map_err(|_| invalid(valid(), "UTF-8"));
        }
    };
    // A tool that appends a line break of one byte leaves half a unit, which is dropped.
    let mut text = String::new();
    for character in char::decode_utf16(units.as_chunks().0.iter().copied().map(order)) {
        text.push(character.map_err(|_| invalid(&text, "UTF-16"))?);
    }
    Ok(text.into())
}
