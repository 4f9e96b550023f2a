//! Compiles every file in `protos/` with protox, so that the building machine needs no `protoc`.

const PROTO_ROOT: &str = "protos";

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed={PROTO_ROOT}");
    for entry in std::fs::read_dir(PROTO_ROOT)? {
        let file = entry?.path();
        if file.extension().is_some_and(|e| e == "proto") {
            let descriptors = protox::compile([file], [PROTO_ROOT])?;
            tonic_prost_build::configure().btree_map(".").compile_fds(descriptors)?;
        }
    }
    Ok(())
}
