//! Large documents that are made at their first use and kept compressed: a cluster with hundreds of definitions has tens
//! of megabytes of them, of which compression leaves a fifteenth.

use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use http::HeaderMap;
use http::header::ACCEPT_ENCODING;
use keelson_machinery::status::ApiError;
use std::io::{Read, Write};
use tokio::sync::Mutex;

/// A document as it was last asked for.
#[derive(Default)]
pub struct Kept(Mutex<Option<Document>>);

/// A document in the form of gzip (RFC 1952).
#[derive(Clone, Debug)]
pub struct Document {
    tag: String,
    gzip: Bytes,
}

impl Kept {
    /// The document of this tag. It is made by one request, for which all others wait.
    pub async fn get(&self, tag: &str, make: impl FnOnce() -> Vec<u8> + Send + 'static) -> Result<Document, ApiError> {
        let mut kept = self.0.lock().await;
        if let Some(document) = kept.as_ref().filter(|d| d.tag == tag) {
            return Ok(document.clone());
        }
        let work = tokio::task::spawn_blocking(|| {
            let mut out = GzEncoder::new(Vec::new(), Compression::fast());
            out.write_all(&make())?;
            out.finish()
        });
        let gzip = work.await.map_err(ApiError::internal)?.map_err(ApiError::internal)?;
        let document = Document {
            tag: tag.to_owned(),
            gzip: gzip.into(),
        };
        *kept = Some(document.clone());
        Ok(document)
    }
}

impl Document {
    /// The bytes to answer with, and whether they are compressed.
    pub fn for_client(&self, headers: &HeaderMap) -> Result<(Bytes, bool), ApiError> {
        if takes_gzip(headers) {
            return Ok((self.gzip.clone(), true));
        }
        let mut plain = Vec::new();
        let read = GzDecoder::new(&self.gzip[..]).read_to_end(&mut plain);
        read.map_err(ApiError::internal)?;
        Ok((plain.into(), false))
    }
}

/// Whether the client says that it takes gzip (RFC 9110, 12.5.3).
pub fn takes_gzip(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|v| v.to_str().ok());
    values.flat_map(|v| v.split(',')).any(|coding| {
        let (name, parameters) = coding.split_once(';').unwrap_or((coding, ""));
        let refused = matches!(parameters.trim(), "q=0" | "q=0.0" | "q=0.00" | "q=0.000");
        name.trim().eq_ignore_ascii_case("gzip") && !refused
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_document_is_made_once_for_its_tag() {
        let kept = Kept::default();
        let text = b"a document ".repeat(100);
        let first = text.clone();
        let made = kept.get("1", move || first).await.unwrap();
        assert!(made.gzip.len() < text.len() / 4);
        let again = kept.get("1", || unreachable!()).await.unwrap();
        let mut headers = HeaderMap::new();
        assert_eq!(again.for_client(&headers).unwrap(), (text.into(), false));
        headers.insert(ACCEPT_ENCODING, "br, gzip;q=0.5".parse().unwrap());
        assert_eq!(again.for_client(&headers).unwrap(), (made.gzip, true));
        headers.insert(ACCEPT_ENCODING, "gzip;q=0".parse().unwrap());
        assert!(!again.for_client(&headers).unwrap().1);
        let other = kept.get("2", || b"x".to_vec()).await.unwrap();
        assert_eq!(other.for_client(&headers).unwrap().0, "x");
    }
}
