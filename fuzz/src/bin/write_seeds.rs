//! Writes the seeds of the enabled targets below the directory that is its argument. `fuzz/run` starts with them.

// The coverage flags of `fuzz/run` make every binary call into libFuzzer.
use libfuzzer_sys as _;

fn main() {
    let corpus = std::env::args_os().nth(1).expect("usage: write_seeds DIRECTORY");
    keelson_fuzz::seeds::write(corpus.as_ref());
}
