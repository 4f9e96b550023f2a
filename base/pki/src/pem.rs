//! PEM (RFC 7468). As in Go, text between blocks and blocks that are malformed are skipped.

use base64::prelude::{BASE64_STANDARD, Engine};

/// One block.
pub struct Block {
    /// `CERTIFICATE`, `EC PRIVATE KEY`, ...
    pub label: String,
    pub der: Vec<u8>,
    /// Whether it has headers, as a key that is encrypted in OpenSSL's old way does.
    pub has_headers: bool,
}

/// The blocks of a file. It may have a byte order mark, and be UTF-16.
pub fn blocks(file: &[u8]) -> Vec<Block> {
    let text = keelson_stdx::decode_text(file).unwrap_or_else(|_| String::from_utf8_lossy(file));
    let (mut blocks, mut open) = (Vec::new(), None);
    for line in text.lines().map(str::trim_end) {
        let label = |prefix| line.strip_prefix(prefix)?.strip_suffix("-----");
        if let Some(label) = label("-----BEGIN ") {
            open = Some((label, String::new(), false));
        } else if let Some(end) = label("-----END ") {
            if let Some((label, base64, has_headers)) = open.take().filter(|(label, ..)| *label == end)
                && let Ok(der) = BASE64_STANDARD.decode(base64)
            {
                blocks.push(Block {
                    label: label.to_owned(),
                    der,
                    has_headers,
                });
            }
        } else if let Some((_, base64, has_headers)) = &mut open {
            match line.contains(':') && base64.is_empty() {
                true => *has_headers = true,
                false => base64.extend(line.split_whitespace()),
            }
        }
    }
    blocks
}

/// One block as text.
pub fn encode(label: &str, der: &[u8]) -> String {
    let lines: String = der.chunks(48).map(|line| BASE64_STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}
