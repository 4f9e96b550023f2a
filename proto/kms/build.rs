//! Compiles the protocol with protox, so that the building machine needs no `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=kms.proto");
    let descriptors = protox::compile(["kms.proto"], ["."])?;
    Ok(tonic_prost_build::configure().btree_map(".").compile_fds(descriptors)?)
}
