//! Encrypts a stream under a passphrase.
//!
//! The file is [`MAGIC`], a random salt, and chunks under ChaCha20-Poly1305. The key comes from Argon2id, with the
//! second parameter set of RFC 9106. The nonce holds a chunk's number and whether it is the last one (the STREAM
//! construction), so chunks cannot be reordered, removed or added. The last chunk is the only short one, and may be
//! empty.

use crate::state::pki::passphrase::stretch;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, MAX_TAG_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom, SystemRandom};
use std::io::{self, Cursor, Read, Write};

/// The start of every backup. Its number fixes all algorithms and parameters, so a file cannot demand unlimited work.
const MAGIC: &[u8] = b"keelson-backup/1\n";
const SALT_BYTES: usize = 32;
const CHUNK_BYTES: usize = 64 << 10;

fn failure(error: impl ToString) -> io::Error {
    io::Error::other(error.to_string())
}

fn derive_key(passphrase: &[u8], salt: &[u8]) -> io::Result<LessSafeKey> {
    UnboundKey::new(&CHACHA20_POLY1305, &stretch(passphrase, salt)?)
        .map(LessSafeKey::new)
        .map_err(failure)
}

fn nonce(number: u64, last: bool) -> Nonce {
    let mut nonce = [0; 12];
    nonce[3..11].copy_from_slice(&number.to_be_bytes());
    nonce[11] = last.into();
    Nonce::assume_unique_for_key(nonce)
}

fn read_up_to(input: &mut dyn Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(limit + MAX_TAG_LEN);
    input.take(limit as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Writes the encrypted form of `input`.
pub fn encrypt(passphrase: &[u8], input: &mut dyn Read, output: &mut dyn Write) -> io::Result<()> {
    let mut salt = [0; SALT_BYTES];
    SystemRandom::new().fill(&mut salt).map_err(failure)?;
    let key = derive_key(passphrase, &salt)?;
    output.write_all(&[MAGIC, &salt].concat())?;
    for number in 0.. {
        let mut chunk = read_up_to(input, CHUNK_BYTES)?;
        let last = chunk.len() < CHUNK_BYTES;
        key.seal_in_place_append_tag(nonce(number, last), Aad::from(MAGIC), &mut chunk)
            .map_err(failure)?;
        output.write_all(&chunk)?;
        if last {
            break;
        }
    }
    Ok(())
}

/// Reads the start of a file, and returns whether [`encrypt`] wrote it.
pub fn is_encrypted(input: &mut dyn Read) -> io::Result<bool> {
    Ok(read_up_to(input, MAGIC.len())? == MAGIC)
}

/// Decrypts a stream. It returns only authenticated bytes, and reaches the end only if the file is complete.
pub struct Decryptor<R> {
    input: R,
    key: LessSafeKey,
    chunk: Cursor<Vec<u8>>,
    number: u64,
    ended: bool,
}

impl<R: Read> Decryptor<R> {
    pub fn new(passphrase: &[u8], mut input: R) -> io::Result<Self> {
        if !is_encrypted(&mut input)? {
            return Err(failure(
                "this is not a file of `keelson backup`, or it needs a newer Keelson",
            ));
        }
        let salt = read_up_to(&mut input, SALT_BYTES)?;
        if salt.len() < SALT_BYTES {
            return Err(failure("the file is truncated"));
        }
        Ok(Decryptor {
            input,
            key: derive_key(passphrase, &salt)?,
            chunk: Cursor::default(),
            number: 0,
            ended: false,
        })
    }

    fn next_chunk(&mut self) -> io::Result<()> {
        let mut chunk = read_up_to(&mut self.input, CHUNK_BYTES + MAX_TAG_LEN)?;
        let last = chunk.len() < CHUNK_BYTES + MAX_TAG_LEN;
        let length = match self
            .key
            .open_in_place(nonce(self.number, last), Aad::from(MAGIC), &mut chunk)
        {
            Ok(plain) => plain.len(),
            Err(_) if self.number == 0 => return Err(failure("the passphrase is wrong, or the file is damaged")),
            Err(_) => return Err(failure("the file is truncated or damaged")),
        };
        chunk.truncate(length);
        self.chunk = Cursor::new(chunk);
        self.number += 1;
        self.ended = last;
        Ok(())
    }
}

impl<R: Read> Read for Decryptor<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.ended && self.chunk.position() == self.chunk.get_ref().len() as u64 {
            self.next_chunk()?;
        }
        self.chunk.read(buffer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encrypted(mut plain: &[u8]) -> Vec<u8> {
        let mut file = Vec::new();
        encrypt(b"secret", &mut plain, &mut file).unwrap();
        file
    }

    fn decrypted(file: &[u8]) -> io::Result<Vec<u8>> {
        read_up_to(&mut Decryptor::new(b"secret", file)?, 1 << 20)
    }

    #[test]
    fn lengths_at_the_edge_of_a_chunk_come_back() {
        for length in [0, CHUNK_BYTES, CHUNK_BYTES + 1] {
            let plain: Vec<u8> = (0..length).map(|i| (i % 251) as u8).collect();
            assert_eq!(decrypted(&encrypted(&plain)).unwrap(), plain);
        }
    }

    #[test]
    fn a_changed_file_is_refused() {
        let file = encrypted(&vec![7; 2 * CHUNK_BYTES + 1]);
        let (header, body) = file.split_at(MAGIC.len() + SALT_BYTES);
        let chunks: Vec<&[u8]> = body.chunks(CHUNK_BYTES + MAX_TAG_LEN).collect();
        for (change, parts) in [
            ("empty", vec![]),
            ("no salt", vec![MAGIC]),
            ("cut between chunks", vec![header, chunks[0], chunks[1]]),
            ("reordered", vec![header, chunks[1], chunks[0], chunks[2]]),
            ("extended", vec![header, body, b"x"]),
        ] {
            assert!(decrypted(&parts.concat()).is_err(), "{change}");
        }
    }
}
