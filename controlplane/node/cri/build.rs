//! Compiles `proto/api.proto` with protox, so that no `protoc` is needed.
//!
//! The messages, the stubs and the encoded descriptor set land in `OUT_DIR`; `src/lib.rs` includes them.

use std::{env, error::Error, fs, path::PathBuf};

use prost::Message;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=proto/api.proto");
    let descriptors = protox::compile(["api.proto"], ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    tonic_prost_build::configure()
        .btree_map(".")
        .skip_debug([".runtime.v1.AuthConfig", ".runtime.v1.KeyValue"])
        .build_transport(false)
        .generate_default_stubs(true)
        .compile_fds(descriptors)?;
    Ok(())
}
