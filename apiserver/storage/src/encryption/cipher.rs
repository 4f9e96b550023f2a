//! The ciphers of stored values. Each writes a random nonce and then the ciphertext, in kube-apiserver's layout.
use aes::cipher::consts::{U12, U16};
use aes::cipher::{BlockCipher, BlockDecrypt, BlockDecryptMut, BlockEncrypt, BlockEncryptMut, InnerIvInit};
use aes::cipher::{KeyInit, KeyIvInit, StreamCipher};
use aes::{Aes128, Aes192, Aes256};
use aes_gcm::AesGcm;
use aes_gcm::aead::{Aead, Payload};
use poly1305::Poly1305;
use salsa20::XSalsa20;
use subtle::ConstantTimeEq;

const BLOCK_BYTES: usize = 16;

/// One key of one algorithm. `context` is the storage key, which only AES-GCM authenticates.
pub(super) trait Cipher: Send + Sync {
    /// `None` if the value is too long.
    fn seal(&self, plain: &[u8], context: &[u8]) -> Option<Vec<u8>>;
    /// `None` if the key is wrong or the value is damaged.
    fn open(&self, sealed: &[u8], context: &[u8]) -> Option<Vec<u8>>;
}

/// A cipher, or why the key does not fit it.
pub(super) type Keyed = Result<Box<dyn Cipher>, String>;

fn wrong_length(key: &[u8], expected: &str) -> String {
    format!(
        "secret is not of the expected length, got {}, expected one of [{expected}]",
        key.len()
    )
}

pub(super) fn aes_gcm(key: &[u8]) -> Keyed {
    Ok(match key.len() {
        16 => Box::new(Gcm(AesGcm::<Aes128, U12>::new(key.into()))),
        24 => Box::new(Gcm(AesGcm::<Aes192, U12>::new(key.into()))),
        32 => Box::new(Gcm(AesGcm::<Aes256, U12>::new(key.into()))),
        _ => return Err(wrong_length(key, "16 24 32")),
    })
}

pub(super) fn aes_cbc(key: &[u8]) -> Keyed {
    Ok(match key.len() {
        16 => Box::new(Cbc(Aes128::new(key.into()))),
        24 => Box::new(Cbc(Aes192::new(key.into()))),
        32 => Box::new(Cbc(Aes256::new(key.into()))),
        _ => return Err(wrong_length(key, "16 24 32")),
    })
}

pub(super) fn secretbox(key: &[u8]) -> Keyed {
    Ok(Box::new(Secretbox(
        key.try_into().map_err(|_| wrong_length(key, "32"))?,
    )))
}

struct Gcm<A>(A);

impl<A: Aead<NonceSize = U12> + Send + Sync> Cipher for Gcm<A> {
    fn seal(&self, msg: &[u8], aad: &[u8]) -> Option<Vec<u8>> {
        let nonce: [u8; 12] = rand::random();
        let sealed = self.0.encrypt(&nonce.into(), Payload { msg, aad }).ok()?;
        Some([&nonce[..], &sealed].concat())
    }

    fn open(&self, sealed: &[u8], aad: &[u8]) -> Option<Vec<u8>> {
        let (nonce, msg) = sealed.split_first_chunk::<12>()?;
        self.0.decrypt(nonce.into(), Payload { msg, aad }).ok()
    }
}

/// With PKCS #7 padding.
struct Cbc<A>(A);

impl<A: BlockCipher<BlockSize = U16> + BlockEncrypt + BlockDecrypt + Clone + Send + Sync> Cipher for Cbc<A> {
    fn seal(&self, plain: &[u8], _: &[u8]) -> Option<Vec<u8>> {
        let iv: [u8; BLOCK_BYTES] = rand::random();
        let padding = BLOCK_BYTES - plain.len() % BLOCK_BYTES;
        let mut sealed = [&iv[..], plain, &[padding as u8; BLOCK_BYTES][..padding]].concat();
        let mut mode = cbc::Encryptor::inner_iv_init(self.0.clone(), &iv.into());
        for block in sealed.as_chunks_mut::<BLOCK_BYTES>().0.iter_mut().skip(1) {
            mode.encrypt_block_mut(block.into());
        }
        Some(sealed)
    }

    fn open(&self, sealed: &[u8], _: &[u8]) -> Option<Vec<u8>> {
        let ([iv, blocks @ ..], []) = sealed.as_chunks::<BLOCK_BYTES>() else {
            return None;
        };
        let mut mode = cbc::Decryptor::inner_iv_init(self.0.clone(), iv.into());
        let mut blocks = blocks.to_vec();
        blocks.iter_mut().for_each(|block| mode.decrypt_block_mut(block.into()));
        let mut plain = blocks.into_flattened();
        let count = *plain
            .last()
            .filter(|count| (1..=BLOCK_BYTES).contains(&usize::from(**count)))?;
        let padding = plain.split_off(plain.len().checked_sub(count.into())?);
        padding.iter().all(|byte| *byte == count).then_some(plain)
    }
}

/// NaCl's `crypto_secretbox`: the tag stands before the ciphertext.
struct Secretbox([u8; 32]);

impl Secretbox {
    /// The first 32 bytes of the key stream are the key of the tag.
    fn begin(&self, nonce: &[u8; 24]) -> (XSalsa20, Poly1305) {
        let mut stream = XSalsa20::new(&self.0.into(), nonce.into());
        let mut tag_key = [0; 32];
        stream.apply_keystream(&mut tag_key);
        (stream, Poly1305::new(&tag_key.into()))
    }
}

impl Cipher for Secretbox {
    fn seal(&self, plain: &[u8], _: &[u8]) -> Option<Vec<u8>> {
        let nonce: [u8; 24] = rand::random();
        let (mut stream, mac) = self.begin(&nonce);
        let mut data = plain.to_vec();
        stream.apply_keystream(&mut data);
        Some([&nonce[..], &mac.compute_unpadded(&data)[..], &data].concat())
    }

    fn open(&self, sealed: &[u8], _: &[u8]) -> Option<Vec<u8>> {
        let (nonce, rest) = sealed.split_first_chunk::<24>()?;
        let (tag, data) = rest.split_at_checked(16)?;
        let (mut stream, mac) = self.begin(nonce);
        bool::from(mac.compute_unpadded(data)[..].ct_eq(tag)).then(|| {
            let mut plain = data.to_vec();
            stream.apply_keystream(&mut plain);
            plain
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damaged_values_are_refused() {
        for (cipher, is_authenticated) in [
            (aes_gcm(&[1; 16]), true),
            (secretbox(&[1; 32]), true),
            (aes_cbc(&[1; 24]), false),
        ] {
            let cipher = cipher.unwrap();
            for length in [0, 15, 16, 17] {
                let plain = vec![b'x'; length];
                let sealed = cipher.seal(&plain, b"key").unwrap();
                assert_eq!(cipher.open(&sealed, b"key"), Some(plain));
                for at in 0..sealed.len() {
                    assert_eq!(cipher.open(&sealed[..at], b"key"), None);
                    let mut flipped = sealed.clone();
                    flipped[at] ^= 1;
                    assert!(cipher.open(&flipped, b"key").is_none() || !is_authenticated);
                }
            }
        }
    }
}
