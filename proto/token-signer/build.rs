//! Compiles the protocol with protox, so that the building machine needs no `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=token_signer.proto");
    let descriptors = protox::compile(["token_signer.proto"], ["."])?;
    Ok(tonic_prost_build::configure().compile_fds(descriptors)?)
}
