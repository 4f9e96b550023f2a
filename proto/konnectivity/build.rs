//! Compiles the protocol with protox, so that the building machine needs no `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=konnectivity.proto");
    let descriptors = protox::compile(["konnectivity.proto"], ["."])?;
    Ok(tonic_prost_build::configure().compile_fds(descriptors)?)
}
