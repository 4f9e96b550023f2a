//! Derives a key from a passphrase, for backups and for tokens that the user has chosen.

use argon2::{Algorithm, Argon2, Block, Params, Version};
use std::io;

/// Derives the key by Argon2id, with the second parameter set of RFC 9106.
pub fn stretch(passphrase: &[u8], salt: &[u8]) -> io::Result<[u8; 32]> {
    let failure = |error: argon2::Error| io::Error::other(error.to_string());
    let params = Params::new(64 << 10, 3, 4, None).map_err(failure)?;
    let memory = vec![Block::default(); params.block_count()];
    let mut key = [0; 32];
    Argon2::new(Algorithm::Argon2id, Version::V0x13, params)
        .hash_password_into_with_memory(passphrase, salt, &mut key, memory)
        .map_err(failure)?;
    Ok(key)
}
