//! Archives of images, plain or compressed. They are streamed into containerd, so they need no room of their own.

use crate::host::containerd::ctr_command;
use crate::state::layout::Layout;
use keelson_stdx::failure::{Context, Failure, Result};
use std::io::{self, Read};

/// The content counts, not the name: standard input has none.
fn decompress<'a>(mut input: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
    let mut magic = Vec::new();
    input.by_ref().take(4).read_to_end(&mut magic)?;
    let whole = io::Cursor::new(magic.clone()).chain(input);
    Ok(match magic[..] {
        [] => return Err(io::Error::other("it is empty")),
        [0x1f, 0x8b, ..] => Box::new(flate2::read::MultiGzDecoder::new(whole)),
        [0x28, 0xb5, 0x2f, 0xfd] | [0x50..=0x5f, 0x2a, 0x4d, 0x18] => Box::new(zstd::Decoder::new(whole)?),
        [b'B', b'Z', b'h', _] => Box::new(bzip2::read::MultiBzDecoder::new(whole)),
        [0x04, 0x22, 0x4d, 0x18] | [0x02, 0x21, 0x4c, 0x18] => Box::new(lz4_flex::frame::FrameDecoder::new(whole)),
        [0xfd, b'7', b'z', b'X'] => {
            return Err(io::Error::other(
                "xz is not built in: run `xz -dc FILE | keelson images import -`",
            ));
        }
        _ => Box::new(whole),
    })
}

/// Returns the names of the images.
pub fn unpack(layout: &Layout, input: &mut (dyn Read + Send)) -> Result<Vec<String>> {
    let (reader, mut writer) = io::pipe().context(|| "create a pipe")?;
    let (copied, printed) = std::thread::scope(|scope| {
        let copying = scope.spawn(move || io::copy(&mut decompress(input)?, &mut writer));
        let printed = keelson_process::output(
            ctr_command(layout)
                .args(["images", "import"])
                .args(local_flag(layout))
                .arg("-")
                .stdin(reader),
        );
        (copying.join(), printed)
    });
    match copied.map_err(|_| Failure::new("the archive is damaged"))? {
        // containerd stops reading at the archive's end, or says itself what is wrong.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
        copied => copied.map(drop).context(|| "read the archive")?,
    }
    let name = |line: &str| Some(line.strip_prefix("unpacking ")?.split(" (").next()?.to_owned());
    let printed = printed.context(|| "import the archive, which must be one of `docker save` or in the OCI format")?;
    Ok(printed.lines().filter_map(name).collect())
}

/// Without it, containerd 2 prints no whole names, and unpacks only for its default snapshotter.
fn local_flag(layout: &Layout) -> Option<&'static str> {
    static HAS_FLAG: std::sync::OnceLock<bool> = std::sync::OnceLock::new();
    let help = || crate::host::containerd::ctr(layout, &["images", "import", "--help"]).unwrap_or_default();
    HAS_FLAG.get_or_init(|| help().contains("--local")).then_some("--local")
}
