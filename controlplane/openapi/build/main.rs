//! Build script: extracts the descriptions of Kubernetes' types and fields from two crates' sources into a small file.
//!
//! k8s-openapi comes first: it has the newest minors word for word, but no lists and no request options. k8s-pb has those,
//! of an older minor.
//!
//! # Invariants
//! - No network.
//! - The crates are read as text, never compiled.

mod folders;
#[path = "../src/texts/key.rs"]
mod key;
mod pack;
mod read;

use std::collections::BTreeMap;
use std::path::PathBuf;

/// Texts by type and field, both as `key` writes them; the text of a type itself has no field.
type Texts = BTreeMap<(String, String), String>;

fn main() {
    println!("cargo::rerun-if-changed={}", folders::MANIFEST);
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets it"));
    let [openapi, protobuf] = folders::of(["k8s-openapi", "k8s-pb"], &out);

    let mut texts = Texts::new();
    // The newest minor first, since the first description wins.
    let mut minors = read::folders(&openapi.join("src"));
    minors.sort_by_key(|folder| std::cmp::Reverse(folder.clone()));
    for minor in minors {
        read::models(&minor, &mut texts);
    }
    read::messages(&protobuf.join("src"), &mut texts);
    assert!(
        texts.len() > 5000,
        "only {} texts were found: are the sources written in another way?",
        texts.len()
    );
    pack::write(&texts, &out);
}
