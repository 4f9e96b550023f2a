//! `librocksdb.a`: compiled if it is not in the shared folder yet.
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use crate::pieces;

/// What the compiler is told, besides what `cc` finds out about the target.
const DEFINES: [&str; 10] = [
    "LZ4",
    "NDEBUG",
    "HAVE_ALIGNED_NEW",
    "HAVE_UINT128_EXTENSION",
    "OS_LINUX",
    "ROCKSDB_PLATFORM_POSIX",
    "ROCKSDB_LIB_IO_POSIX",
    "ROCKSDB_SCHED_GETCPU_PRESENT",
    "ROCKSDB_AUXV_GETAUXVAL_PRESENT",
    "ROCKSDB_FALLOCATE_PRESENT",
];

/// The optimization level of the files that are not hot, unless all files are optimized fully.
const COLD_FILES_LEVEL: &str = "g";

/// Returns the folder that holds the archive, and makes both if need be.
pub fn folder(source: &Path, out_dir: &Path) -> Result<PathBuf, String> {
    let target = std::env::var("TARGET").map_err(|e| format!("TARGET: {e}"))?;
    if !target.contains("linux") {
        return Err(format!("{target} is not supported: Keelson runs on Linux"));
    }
    let config = config(source, out_dir, &target);
    let folder = shared(source, &target, &config).unwrap_or_else(|| out_dir.to_owned());
    let archive = folder.join("librocksdb.a");
    // Somebody may empty the shared folder: then this script has to run again.
    println!("cargo::rerun-if-changed={}", archive.display());
    // Two builds at once on one machine: the second waits for the first.
    let lock = folder.join("lock");
    let lock = File::create(&lock).map_err(|e| format!("create {}: {e}", lock.display()))?;
    lock.lock().map_err(|e| format!("lock {}: {e}", folder.display()))?;
    if !archive.is_file() {
        compile(config, source, out_dir, &target)?;
        // Renamed into its place, so that an archive that is there is whole.
        let part = folder.join("librocksdb.a.part");
        let built = out_dir.join("librocksdb_pieces.a");
        fs::copy(&built, &part)
            .and_then(|_| age(&part, source))
            .and_then(|()| fs::rename(&part, &archive))
            .and_then(|()| fs::remove_file(&built))
            .map_err(|e| format!("write {}: {e}", archive.display()))?;
    }
    Ok(folder)
}

/// Makes the archive as old as what it was made of. Cargo runs a script again, and compiles all that depends on it again,
/// when a file that the script has named is newer than the script's start.
fn age(archive: &Path, source: &Path) -> std::io::Result<()> {
    let made = fs::metadata(source.join("rocksdb_lib_sources.txt"))?.modified()?;
    File::options().write(true).open(archive)?.set_modified(made)
}

/// The folder below the user's cache for this version, target and flags; none where it cannot be made.
fn shared(source: &Path, target: &str, config: &cc::Build) -> Option<PathBuf> {
    // Another cache would hold an equal archive, so a change of these variables is no reason to compile anything again.
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let cache = variable("KEELSON_CACHE").map(PathBuf::from).or_else(|| {
        let home = || std::env::home_dir().map(|h| h.join(".cache"));
        let caches = variable("XDG_CACHE_HOME").map(PathBuf::from).or_else(home)?;
        Some(caches.join("keelson"))
    })?;
    let mut flags = DefaultHasher::new();
    let compiler = config.try_get_compiler().ok()?;
    compiler.path().hash(&mut flags);
    for argument in compiler.args() {
        // Paths of this checkout say nothing about the outcome.
        if !argument.as_encoded_bytes().starts_with(b"-I") && !argument.as_encoded_bytes().starts_with(b"/") {
            argument.hash(&mut flags);
        }
    }
    (pieces::LEFT_OUT, pieces::HOT, COLD_FILES_LEVEL, include_str!("crc32c.cc")).hash(&mut flags);
    let version = source.file_name()?.to_string_lossy().replace("librocksdb-sys-", "");
    let folder = cache
        .join("rocksdb")
        .join(format!("{version}-{target}-{:08x}", flags.finish() as u32));
    fs::create_dir_all(&folder).ok()?;
    // A folder that is there may still belong to somebody else.
    File::create(folder.join("lock")).ok()?;
    Some(folder)
}

/// How much time the compiler spends on RocksDB. All profiles of one kind share an archive.
#[derive(Clone, Copy, PartialEq)]
enum Optimization {
    None,
    /// Only the files on the paths of reads and writes are optimized well, and only marked functions are inlined.
    HotFiles,
    Full,
}

fn optimization() -> Optimization {
    match std::env::var("OPT_LEVEL").as_deref() {
        Ok("0") | Err(_) => Optimization::None,
        Ok("3") => Optimization::Full,
        Ok(_) => Optimization::HotFiles,
    }
}

fn config(source: &Path, out_dir: &Path, target: &str) -> cc::Build {
    let mut config = cc::Build::new();
    config
        .cpp(true)
        .std("c++20")
        .opt_level(if optimization() == Optimization::None { 0 } else { 2 })
        .debug(false)
        .warnings(false)
        .flag("-w");
    if optimization() != Optimization::Full {
        // GCC 10 began to inline functions at -O2 that nobody marked so, which costs a third of the time.
        config.flag_if_supported("-fno-inline-functions");
    }
    config
        .flag("-include")
        .flag("cstdint")
        .out_dir(out_dir)
        .include(source.join("rocksdb/include"))
        .include(source.join("rocksdb"))
        .include(source)
        .cpp_link_stdlib(None)
        .cargo_metadata(false);
    if optimization() == Optimization::None {
        // GCC then emits no function for each `std::move`, and collects its garbage less often. That saves a tenth.
        config.flag_if_supported("-ffold-simple-inlines");
        config.flag_if_supported("--param=ggc-min-heapsize=1500000");
    }
    if let Some(lz4) = std::env::var_os("DEP_LZ4_INCLUDE") {
        config.include(lz4);
    }
    for name in DEFINES {
        config.define(name, "1");
    }
    config.define("ROCKSDB_RANGESYNC_PRESENT", "1");
    // RocksDB asks the processor before it uses these. For x86-64, see `checksums`.
    if target.starts_with("aarch64") {
        config.flag("-march=armv8-a+crc+crypto");
    }
    config
}

/// The builds of CRC32C. On x86-64 nothing else may use instructions that the first such processors lack.
fn checksums(config: &cc::Build, source: &Path, out_dir: &Path, target: &str) -> Vec<cc::Build> {
    let file = source.join("rocksdb").join(pieces::CRC32C);
    if !target.starts_with("x86_64") {
        return vec![config.clone().file(file).clone()];
    }
    let copy = |namespace: &str| {
        let mut copy = config.clone();
        copy.define("ROCKSDB_NAMESPACE", namespace);
        copy.out_dir(out_dir.join(namespace)).file(&file).clone()
    };
    let mut fast = copy("rocksdb_sse42");
    // Without vectors, the standard library's inline functions stay portable. The linker may take them from here.
    fast.flag("-msse4.2").flag("-mpclmul").flag("-fno-tree-vectorize");
    vec![config.clone().file("build/crc32c.cc").clone(), copy("rocksdb_portable"), fast]
}

fn compile(config: cc::Build, source: &Path, out_dir: &Path, target: &str) -> Result<(), String> {
    // Checksums read every byte, and compile in seconds.
    let checksums = checksums(config.clone().opt_level(2), source, out_dir, target);
    let (mut hot, mut cold, mut archive) = (config.clone(), config.clone(), config);
    if optimization() == Optimization::HotFiles {
        cold.opt_level_str(COLD_FILES_LEVEL);
    }
    for piece in pieces::write(source, out_dir)? {
        if piece.hot { &mut hot } else { &mut cold }.file(piece.path);
    }
    cold.file(source.join("build_version.cc"));
    let compiled = |files: &cc::Build| {
        files
            .try_compile_intermediates()
            .map_err(|e| format!("{e}; g++ of Debian 12 or newer is needed"))
    };
    // The linker takes the first of equal inline functions: those that are optimized more.
    archive.objects(compiled(&hot)?).objects(compiled(&cold)?);
    for build in &checksums {
        archive.objects(compiled(build)?);
    }
    archive.try_compile("rocksdb_pieces").map_err(|e| e.to_string())
}
