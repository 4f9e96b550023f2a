//! Records as they stand in the answer to a Range: each one of its `kvs`.

use crate::index::Recorded;
use crate::state_machine::StorageError;
use bytes::BufMut;

/// Field 2 of a RangeResponse, with a length before it.
const KVS_TAG: u8 = 0x12;
const LENGTH_BYTES_MAX: usize = 5;

/// What stands before a record of so many bytes, and how long that is.
pub fn prefix(record_bytes: u32) -> ([u8; 1 + LENGTH_BYTES_MAX], usize) {
    let mut out = [KVS_TAG, 0, 0, 0, 0, 0];
    let mut rest = out.get_mut(1..).unwrap_or_default();
    prost::encoding::encode_varint(u64::from(record_bytes), &mut rest);
    let left = rest.remaining_mut();
    (out, 1 + LENGTH_BYTES_MAX - left)
}

pub fn append(record: &[u8], out: &mut Vec<u8>) {
    let (prefix, len) = prefix(record.len() as u32);
    out.extend_from_slice(prefix.get(..len).unwrap_or_default());
    out.extend_from_slice(record);
}

/// Writes a record with its prefix over `target`, which has their length if the record has the promised one.
pub fn write(wanted: &Recorded, record: &[u8], target: &mut [u8]) -> Result<(), StorageError> {
    check(wanted, record)?;
    let (prefix, prefix_bytes) = prefix(wanted.bytes);
    match (prefix.get(..prefix_bytes), target.split_at_mut_checked(prefix_bytes)) {
        (Some(prefix), Some((before, rest))) if rest.len() == record.len() => {
            before.copy_from_slice(prefix);
            rest.copy_from_slice(record);
            Ok(())
        }
        _ => Err(StorageError("a record has no place in its response".to_owned())),
    }
}

/// An answer was promised with the lengths that the index knows.
pub fn check(wanted: &Recorded, record: &[u8]) -> Result<(), StorageError> {
    if record.len() == wanted.bytes as usize {
        return Ok(());
    }
    let rev = wanted.version.rev;
    Err(StorageError(format!(
        "the record of revision {}.{} has {} bytes, and the index says {}",
        rev.main,
        rev.sub,
        record.len(),
        wanted.bytes
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::revision::{Rev, Version};

    #[test]
    fn a_record_of_another_length_than_promised_is_an_error() {
        let version = Version {
            rev: Rev::new(7, 1),
            tombstone: false,
        };
        let wanted = Recorded { version, bytes: 3 };
        assert!(check(&wanted, b"abc").is_ok());
        assert_eq!(
            check(&wanted, b"ab").unwrap_err().0,
            "the record of revision 7.1 has 2 bytes, and the index says 3"
        );
    }
}
