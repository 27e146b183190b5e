//! Takes the documentation of Kubernetes' types and fields from the sources of two packages into a small file.
//!
//! Owns the order in which sources count.
//!
//! # Invariants
//! - No network.
//! - The packages are read as text, never compiled. k8s-openapi has the texts of the newest minors word for word, but no lists
//!   and no options of requests.
//! - K8s-pb has those, of an older minor.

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
    // The newest minor first: a text that is known stays.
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
