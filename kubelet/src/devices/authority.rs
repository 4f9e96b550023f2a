//! Replaces `:authority` in the requests of an HTTP/2 connection.
//!
//! Clients written in Go send the socket's path there, and hyper resets a stream whose authority is no host name. The
//! new value is never longer than the old one, so the server's HPACK table keeps every entry that the client's has, at
//! the same index (RFC 7541, section 2.3.3).
use std::io;
use std::ops::Range;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const PREFACE_BYTES: usize = 24;
const FRAME_BYTES_MAX: u32 = 1 << 16;
const HEADERS: u8 = 1;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
/// The index of `:authority` in the static table.
const AUTHORITY: usize = 1;
/// A string literal of one letter.
const REPLACEMENT: [u8; 2] = [1, b'k'];

/// Copies the client's frames until either side fails or closes.
pub async fn copy(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
    let mut preface = [0; PREFACE_BYTES];
    from.read_exact(&mut preface).await?;
    to.write_all(&preface).await?;
    loop {
        let mut head = [0; 9];
        from.read_exact(&mut head).await?;
        let [high, middle, low, kind, flags, ..] = head;
        let length = u32::from_be_bytes([0, high, middle, low]);
        if length > FRAME_BYTES_MAX {
            return Err(io::Error::other("an HTTP/2 frame is too large"));
        }
        let mut payload = vec![0; length as usize];
        from.read_exact(&mut payload).await?;
        if kind == HEADERS
            && let Some(value) = find(&payload, flags)
        {
            payload.splice(value, REPLACEMENT);
            head[..3].copy_from_slice(&(payload.len() as u32).to_be_bytes()[1..]);
        }
        to.write_all(&head).await?;
        to.write_all(&payload).await?;
    }
}

/// Where a HEADERS frame spells out an authority.
fn find(payload: &[u8], flags: u8) -> Option<Range<usize>> {
    let mut at = usize::from(flags & PADDED != 0) + 5 * usize::from(flags & PRIORITY != 0);
    loop {
        let (prefix_bits, literal) = match payload.get(at)? {
            0x80.. => (7, false), // An indexed field.
            0x40..0x80 => (6, true),
            0x20..0x40 => (5, false), // A new table size.
            _ => (4, true),
        };
        let name = integer(payload, &mut at, prefix_bits)?;
        if literal {
            if name == 0 {
                string(payload, &mut at)?;
            }
            let value = string(payload, &mut at)?;
            if name == AUTHORITY {
                return (value.len() >= REPLACEMENT.len()).then_some(value);
            }
        }
    }
}

/// Skips a string literal and returns where it is, with its length prefix.
fn string(bytes: &[u8], at: &mut usize) -> Option<Range<usize>> {
    let start = *at;
    *at += integer(bytes, at, 7)?;
    (*at <= bytes.len()).then_some(start..*at)
}

fn integer(bytes: &[u8], at: &mut usize, prefix_bits: u32) -> Option<usize> {
    let mut rest = bytes
        .get(*at..)?
        .iter()
        .inspect(|_| *at += 1)
        .map(|byte| usize::from(*byte));
    let mask = (1 << prefix_bits) - 1;
    let mut value = rest.next()? & mask;
    if value < mask {
        return Some(value);
    }
    for (shift, byte) in [0, 7, 14].into_iter().zip(rest) {
        value += (byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_authority_is_found_behind_other_fields() {
        let block = b"\x3f\xe1\x1f\x83\x45\x02/a\x00\x01n\x01v\x41\x03%2F";
        assert_eq!(find(block, 0), Some(14..18));
        assert_eq!(find(&[&[0; 6], &block[..]].concat(), PADDED | PRIORITY), Some(20..24));
        for end in 0..block.len() {
            assert_eq!(find(&block[..end], 0), None);
        }
        assert_eq!(find(&[0xff; 20], 0), None);
    }
}
