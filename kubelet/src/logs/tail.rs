//! Finds the last lines of a file, from its end.
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};

const BLOCK_BYTES: u64 = 64 << 10;

/// Where the last `lines` whole lines begin. A line that is half written does not count.
pub fn offset(file: &mut File, lines: u64) -> std::io::Result<u64> {
    let mut end = file.metadata()?.len();
    let mut newlines = 0;
    let mut block = Vec::new();
    while end > 0 {
        let start = end.saturating_sub(BLOCK_BYTES);
        file.seek(SeekFrom::Start(start))?;
        block.clear();
        file.take(end - start).read_to_end(&mut block)?;
        for (i, b) in block.iter().enumerate().rev() {
            if *b == b'\n' {
                if newlines == lines {
                    return Ok(start + i as u64 + 1);
                }
                newlines += 1;
            }
        }
        end = start;
    }
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn over_blocks() {
        let mut f = tempfile::tempfile().unwrap();
        let line = [&[b'x'; 999][..], b"\n"].concat();
        for _ in 0..200 {
            f.write_all(&line).unwrap();
        }
        for (lines, at) in [(0, 200_000), (1, 199_000), (100, 100_000), (200, 0), (201, 0)] {
            assert_eq!(offset(&mut f, lines).unwrap(), at, "{lines}");
        }
        f.seek(SeekFrom::End(0)).unwrap();
        f.write_all(b"half").unwrap();
        assert_eq!(offset(&mut f, 1).unwrap(), 199_000);
        assert_eq!(offset(&mut f, 0).unwrap(), 200_000);
        assert_eq!(offset(&mut tempfile::tempfile().unwrap(), 5).unwrap(), 0);
    }
}
