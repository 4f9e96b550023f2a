//! Signed JSON Web Tokens and the public keys that verify them (RFC 7515, 7517, 7519).
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::DecodingKey;
use keelson_machinery::tree::text;
use p521::ecdsa::signature::Verifier;
use serde_json::Value;

/// The algorithms that kube-apiserver accepts. All are asymmetric.
pub const ALGORITHMS: [&str; 9] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512",
];
/// Providers put hundreds of groups into one token.
const TOKEN_BYTES_MAX: usize = 256 << 10;

/// A parsed token. Its claims prove nothing until a key has verified it.
pub(super) struct Jwt<'a> {
    header: Value,
    pub claims: Value,
    signed: &'a str,
    signature: &'a str,
}

impl<'a> Jwt<'a> {
    pub fn parse(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.').filter(|_| token.len() <= TOKEN_BYTES_MAX)?;
        let (header, claims) = signed.split_once('.')?;
        let object = |part: &str| {
            serde_json::from_slice(&URL_SAFE_NO_PAD.decode(part).ok()?)
                .ok()
                .filter(Value::is_object)
        };
        // A verifier must refuse critical extensions that it does not know, and we know none.
        let header = object(header).filter(|header| header["crit"].is_null())?;
        Some(Jwt {
            header,
            claims: object(claims)?,
            signed,
            signature,
        })
    }

    pub fn algorithm(&self) -> &str {
        text(&self.header["alg"])
    }

    pub fn is_signed_by(&self, keys: &[PublicKey]) -> bool {
        let id = text(&self.header["kid"]);
        keys.iter()
            .any(|key| (id.is_empty() || key.id == id) && key.verifies(self) == Some(true))
    }
}

enum Material {
    Common(DecodingKey),
    /// `jsonwebtoken` lacks this curve.
    P521(Box<p521::ecdsa::VerifyingKey>),
}

pub(super) struct PublicKey {
    id: String,
    /// The key decides which algorithms are possible, never the token alone.
    algorithms: &'static [&'static str],
    material: Material,
}

impl PublicKey {
    /// `None` for a key that is malformed, of another type, or not for signatures.
    pub fn from_jwk(jwk: &Value) -> Option<Self> {
        let field = |name: &str| text(&jwk[name]).trim_end_matches('=');
        let ec = || {
            DecodingKey::from_ec_components(field("x"), field("y"))
                .ok()
                .map(Material::Common)
        };
        let (algorithms, material): (&[&str], _) = match (field("kty"), field("crv")) {
            _ if field("use") == "enc" => return None,
            ("RSA", _) => (
                &ALGORITHMS[..6],
                Material::Common(DecodingKey::from_rsa_components(field("n"), field("e")).ok()?),
            ),
            ("EC", "P-256") => (&["ES256"], ec()?),
            ("EC", "P-384") => (&["ES384"], ec()?),
            ("EC", "P-521") => {
                let [x, y] = ["x", "y"].map(|name| URL_SAFE_NO_PAD.decode(field(name)).ok());
                let key = p521::ecdsa::VerifyingKey::from_sec1_bytes(&[vec![4], x?, y?].concat()).ok()?;
                (&["ES512"], Material::P521(Box::new(key)))
            }
            _ => return None,
        };
        Some(PublicKey {
            id: text(&jwk["kid"]).to_owned(),
            algorithms,
            material,
        })
    }

    fn verifies(&self, jwt: &Jwt<'_>) -> Option<bool> {
        let algorithm = self.algorithms.iter().find(|known| **known == jwt.algorithm())?;
        match &self.material {
            Material::Common(key) => {
                jsonwebtoken::crypto::verify(jwt.signature, jwt.signed.as_bytes(), key, algorithm.parse().ok()?).ok()
            }
            Material::P521(key) => {
                let signature =
                    p521::ecdsa::Signature::from_slice(&URL_SAFE_NO_PAD.decode(jwt.signature).ok()?).ok()?;
                Some(key.verify(jwt.signed.as_bytes(), &signature).is_ok())
            }
        }
    }
}
