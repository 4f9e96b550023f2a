//! Compresses the files of `../dist`, and writes the table that embeds them.

use std::io::Write;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=../dist");
    let (out, mut rows) = (PathBuf::from(std::env::var("OUT_DIR")?), Vec::new());
    for entry in std::fs::read_dir("../dist")? {
        let entry = entry?;
        let (name, packed) = (entry.file_name(), out.join(entry.file_name()));
        let mut encoder = flate2::write::GzEncoder::new(std::fs::File::create(&packed)?, flate2::Compression::best());
        encoder.write_all(&std::fs::read(entry.path())?)?;
        encoder.finish()?;
        rows.push(format!("({name:?}, include_bytes!({packed:?})),"));
    }
    rows.sort();
    Ok(std::fs::write(out.join("files.rs"), format!("&[{}]", rows.concat()))?)
}
