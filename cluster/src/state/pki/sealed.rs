//! Values that masters pass to each other through the API, in AES-256-GCM. Keys are in hexadecimal.

use aes_gcm::aead::consts::U12;
use aes_gcm::aead::{Aead, KeyInit};
use base64::prelude::{BASE64_STANDARD, Engine};
use keelson_stdx::failure::{Context, Failure, Result};

type Cipher = aes_gcm::AesGcm<aes::Aes256, U12>;

fn cipher(key: &str) -> Option<Cipher> {
    Cipher::new_from_slice(&hex::decode(key).ok()?).ok()
}

/// The value's encrypted JSON, in base64.
pub fn seal(value: &impl serde::Serialize, key: &str) -> Result<String> {
    let (nonce, plain) = (
        rand::random::<[u8; 12]>(),
        serde_json::to_vec(value).context(|| "encode the masters' keys")?,
    );
    let sealed = cipher(key).and_then(|cipher| cipher.encrypt(&nonce.into(), &plain[..]).ok());
    let sealed = sealed.ok_or_else(|| Failure::new("the masters' keys cannot be sealed"))?;
    Ok(BASE64_STANDARD.encode([&nonce[..], &sealed].concat()))
}

/// `None` if the key is another, or the text was changed.
pub fn open<T: serde::de::DeserializeOwned>(sealed: &str, key: &str) -> Option<T> {
    let sealed = BASE64_STANDARD.decode(sealed).ok()?;
    let (nonce, message) = sealed.split_first_chunk::<12>()?;
    serde_json::from_slice(&cipher(key)?.decrypt(nonce.into(), message).ok()?).ok()
}
