//! Overwrites `:authority` in the requests of an HTTP/2 connection.
//!
//! gRPC clients send their whole target there: a list of endpoints, or the path of a socket. Go's server ignores the
//! value, but `h2` resets a stream whose authority is not one host and port.
//!
//! The value is overwritten in place, so no frame changes its length. It decodes to a text that is no longer than the
//! original, so the server's HPACK table keeps each entry of the client's at the same index (RFC 7541, section 2.3.3).

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const PREFACE_BYTES: usize = 24;
const FRAME_HEAD_BYTES: usize = 9;
const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;

/// The index of `:authority` in HPACK's static table.
const AUTHORITY_INDEX: usize = 1;
const NAME: &[u8] = b":authority";
const NAME_IN_HUFFMAN_CODE: &[u8] = &[0xb8, 0x3b, 0x53, 0x39, 0xec, 0x32, 0x7d, 0x7f];
/// Four times `!`, which has one of the longest codes among the characters that an authority may have.
const FOUR_MARKS_IN_HUFFMAN_CODE: [u8; 5] = [0xfe, 0x3f, 0x8f, 0xe3, 0xf8];
const X_IN_HUFFMAN_CODE: u8 = 0xfc;

/// The server's end of a connection, on which every request has a valid but meaningless authority.
pub struct IgnoreAuthority<T> {
    stream: T,
    frames: Frames,
}

impl<T> IgnoreAuthority<T> {
    /// Wraps a stream from which nothing has been read.
    pub fn new(stream: T) -> Self {
        let frames = Frames {
            skipped_before: PREFACE_BYTES,
            ..Frames::default()
        };
        IgnoreAuthority { stream, frames }
    }
}

/// The position in the sequence of frames. The parts of a frame follow each other in the order of these fields.
#[derive(Default)]
struct Frames {
    head: [u8; FRAME_HEAD_BYTES],
    head_bytes: usize,
    awaits_padding_length: bool,
    skipped_before: usize,
    block_bytes: usize,
    skipped_after: usize,
    field: Field,
}

impl Frames {
    fn overwrite(&mut self, mut bytes: &mut [u8]) {
        while let Some(first) = bytes.first().copied() {
            let available = bytes.len();
            let take = |left: &mut usize| {
                let taken = available.min(*left);
                *left -= taken;
                taken
            };
            let used = if self.awaits_padding_length {
                self.awaits_padding_length = false;
                self.skipped_after = self.block_bytes.min(first.into());
                self.block_bytes -= self.skipped_after;
                1
            } else if self.skipped_before > 0 {
                take(&mut self.skipped_before)
            } else if self.block_bytes > 0 {
                let taken = take(&mut self.block_bytes);
                for byte in &mut bytes[..taken] {
                    self.field = self.field.next(byte);
                }
                taken
            } else if self.skipped_after > 0 {
                take(&mut self.skipped_after)
            } else {
                self.read_head(bytes)
            };
            bytes = &mut bytes[used..];
        }
    }

    /// Reads what `bytes` has of a frame's head, and returns its length.
    fn read_head(&mut self, bytes: &[u8]) -> usize {
        let taken = bytes.len().min(FRAME_HEAD_BYTES - self.head_bytes);
        self.head[self.head_bytes..][..taken].copy_from_slice(&bytes[..taken]);
        self.head_bytes = (self.head_bytes + taken) % FRAME_HEAD_BYTES;
        if self.head_bytes > 0 {
            return taken;
        }
        let [high, middle, low, kind, flags, ..] = self.head;
        let mut length = u32::from_be_bytes([0, high, middle, low]) as usize;
        match kind {
            HEADERS => {
                self.field = Field::Start;
                self.awaits_padding_length = flags & PADDED != 0 && length > 0;
                length -= usize::from(self.awaits_padding_length);
                if flags & PRIORITY != 0 {
                    self.skipped_before = length.min(PRIORITY_BYTES);
                }
                self.block_bytes = length - self.skipped_before;
            }
            CONTINUATION => self.block_bytes = length,
            _ => self.skipped_after = length,
        }
        taken
    }
}

/// What an integer in a header block stands for.
#[derive(Clone, Copy)]
enum Integer {
    /// The index of a whole field, or a new size of the table.
    Alone,
    NameIndex,
    Length {
        role: Text,
        is_huffman: bool,
    },
}

/// What a string in a header block stands for.
#[derive(Clone, Copy, PartialEq)]
enum Text {
    /// A name that may still turn out to be `:authority`.
    Name,
    OtherName,
    Authority,
    OtherValue,
}

/// The position in a header block.
#[derive(Clone, Copy, Default)]
enum Field {
    #[default]
    Start,
    Integer {
        role: Integer,
        value: usize,
        shift: u32,
    },
    BeforeText(Text),
    Text {
        role: Text,
        is_huffman: bool,
        position: usize,
        length: usize,
    },
}

impl Field {
    /// Returns the position after `byte`, which it overwrites if it belongs to an authority.
    fn next(self, byte: &mut u8) -> Field {
        match self {
            Field::Start => match *byte {
                0x80.. => Field::begin_integer(Integer::Alone, *byte, 0x7f),
                0x40..0x80 => Field::begin_integer(Integer::NameIndex, *byte, 0x3f),
                0x20..0x40 => Field::begin_integer(Integer::Alone, *byte, 0x1f),
                _ => Field::begin_integer(Integer::NameIndex, *byte, 0x0f),
            },
            Field::Integer { role, value, shift } => {
                // The library refuses a longer integer, and closes the connection.
                let value = value.saturating_add(usize::from(*byte & 0x7f) << shift);
                let shift = (shift + 7).min(21);
                if *byte < 0x80 {
                    Field::end_integer(role, value)
                } else {
                    Field::Integer { role, value, shift }
                }
            }
            Field::BeforeText(role) => {
                let is_huffman = *byte >= 0x80;
                Field::begin_integer(Integer::Length { role, is_huffman }, *byte, 0x7f)
            }
            Field::Text {
                mut role,
                is_huffman,
                position,
                length,
            } => {
                let name = if is_huffman { NAME_IN_HUFFMAN_CODE } else { NAME };
                match role {
                    Text::Name if name.len() != length || name[position] != *byte => role = Text::OtherName,
                    Text::Authority => *byte = filler(is_huffman, position, length),
                    _ => {}
                }
                if position + 1 == length {
                    return Field::end_text(role);
                }
                Field::Text {
                    role,
                    is_huffman,
                    position: position + 1,
                    length,
                }
            }
        }
    }

    fn begin_integer(role: Integer, byte: u8, mask: u8) -> Field {
        let value = usize::from(byte & mask);
        if byte & mask < mask {
            Field::end_integer(role, value)
        } else {
            Field::Integer { role, value, shift: 0 }
        }
    }

    fn end_integer(role: Integer, value: usize) -> Field {
        match (role, value) {
            (Integer::Alone, _) => Field::Start,
            (Integer::NameIndex, 0) => Field::BeforeText(Text::Name),
            (Integer::NameIndex, AUTHORITY_INDEX) => Field::BeforeText(Text::Authority),
            (Integer::NameIndex, _) => Field::BeforeText(Text::OtherValue),
            (Integer::Length { role: Text::Name, .. }, 0) => Field::end_text(Text::OtherName),
            (Integer::Length { role, .. }, 0) => Field::end_text(role),
            (Integer::Length { role, is_huffman }, length) => Field::Text {
                role,
                is_huffman,
                position: 0,
                length,
            },
        }
    }

    fn end_text(role: Text) -> Field {
        match role {
            Text::Name => Field::BeforeText(Text::Authority),
            Text::OtherName => Field::BeforeText(Text::OtherValue),
            Text::Authority | Text::OtherValue => Field::Start,
        }
    }
}

/// Returns one byte of the new authority.
fn filler(is_huffman: bool, position: usize, length: usize) -> u8 {
    let period = FOUR_MARKS_IN_HUFFMAN_CODE.len();
    if !is_huffman {
        b'x'
    } else if position < length - length % period {
        FOUR_MARKS_IN_HUFFMAN_CODE[position % period]
    } else {
        X_IN_HUFFMAN_CODE
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for IgnoreAuthority<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        self.frames.overwrite(&mut buffer.filled_mut()[start..]);
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for IgnoreAuthority<T> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
