//! Generates the service from its protocol.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = protox::compile(["proto/lease.proto"], ["proto"])?;
    tonic_prost_build::configure().compile_fds(files)?;
    Ok(())
}
