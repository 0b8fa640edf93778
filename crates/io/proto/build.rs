//! Generates messages, clients and servers from `proto/quorate/v1` without `protoc`, and keeps the
//! descriptors for reflection.

use prost::Message;
use std::path::PathBuf;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // The link `proto` puts the files into the crate's package. A checkout without symbolic links has only the original.
    let manifest = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?);
    let mut proto = manifest.join("proto");
    if !proto.is_dir() {
        proto = manifest.join("../../../proto");
    }
    let sources = [
        "quorate.proto",
        "admin.proto",
        "backup.proto",
        "consistency.proto",
        "diagnostics.proto",
    ]
    .map(|name| proto.join("quorate/v1").join(name));
    println!(
        "cargo::rerun-if-changed={}",
        proto.join("quorate/v1").display()
    );
    let files = protox::compile(&sources, [&proto])?;
    let descriptors = PathBuf::from(std::env::var("OUT_DIR")?).join("descriptors.bin");
    std::fs::write(descriptors, files.encode_to_vec())?;
    tonic_prost_build::configure()
        .bytes(".")
        // These rare fields would otherwise enlarge every response.
        .boxed(".quorate.v1.Error.receipt")
        .boxed(".quorate.v1.Receipt.lagging_node")
        .boxed(".quorate.v1.Receipt.transaction")
        .codec_path("crate::codec::Counting")
        .compile_fds(files)?;
    Ok(())
}
