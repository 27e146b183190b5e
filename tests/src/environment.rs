//! The knobs of the suites, all environment variables.
//!
//! | variable | meaning |
//! |---|---|
//! | `KEELSON_TEST_SUBJECT` | the server under test: `keelson` (default) or `etcd` |
//! | `KEELSON_BIN` | the Keelson binary; default: `keelson` beside the test binary's profile folder |
//! | `KEELSON_TEST_ETCD` | another etcd in the place of the pinned one |
//! | `KEELSON_CACHE` | the cache folder with the built peers |
//! | `KEELSON_TEST_DIR` | where data directories go; must be a real file system for crash tests |
//! | `KEELSON_TEST_LONG` | `1`: the long forms of the stages `differential`, `crash` and `machines` |
//! | `KEELSON_TEST_LOGS` | `1`: print the servers' logs also when a test passes |
//! | `KEELSON_TEST_SEED` | the seed of lines that `ctl` makes up, and of the replayed workload; default 7 |
//! | `KEELSON_TEST_RECORD` | `1`: tests with a recorded table print or write what the servers answer instead of comparing |
//! | `KEELSON_TEST_LIST` | `1`: the suite `kubectl` makes its list of known differences true |
//! | `KEELSON_TEST_KILLS` | how often the suite `informers` kills the server; default 20, with kube-rs 100 |
//! | `KEELSON_TEST_ROUNDS` | how often each kubectl of the suite `kubectl` applies a CRD and waits for it; default 3 |
//! | `KEELSON_TEST_REPLAY_ROUNDS` | rounds of the workload whose scheduling the suite `workloads` replays; default 5 |
//! | `KEELSON_TEST_NODE_TOOLS` | a folder with `bin/` and `cni/` in the place of the unpacked containerd, for the suite `node` |
//! | `KEELSON_TEST_KUBELET`, `KEELSON_TEST_KUBE_PROXY` | other programs in the place of the pinned ones |
//! | `KEELSON_TEST_STORIES` | the stories that the suite `node` compares or records, with commas; default all |
//! | `KEELSON_TEST_RECORDINGS` | how often the kubelet runs each story for its recording; default 6 |
//! | `KEELSON_TEST_NODE_KILLS` | how often the suite `node` kills agent, containerd or API server; default 15 |
//! | `KEELSON_TEST_FAULT_SECONDS` | how long the stage `machines` inflicts faults; default until each kind has come once, long 120 |
//! | `KEELSON_TEST_UPDATES` | its rolling updates; default 6, long 20 |
//! | `KEELSON_TEST_WORLD_SECONDS` | the time limit of a world in the suite `node`; default 900 |
//! | `KEELSON_UPGRADE_KILLS` | kills after each of the nine steps of the mixed quorum in the suite `upgrade`; default 2 |

use std::path::PathBuf;
use std::str::FromStr;

pub use keelson_testkit::peers::cache_folder;

/// A numeric knob.
///
/// # Panics
/// If the variable is set to something that does not parse: a typing error must not run the default.
pub fn number<T: FromStr>(name: &str, default: T) -> T {
    match std::env::var(name) {
        Ok(text) => match text.parse() {
            Ok(number) => number,
            Err(_) => panic!("{name}={text} is not a number"),
        },
        Err(_) => default,
    }
}

/// A knob with one default for the first ring and one for the long forms.
pub fn sized<T: FromStr>(name: &str, short: T, long: T) -> T {
    number(name, if switch("KEELSON_TEST_LONG") { long } else { short })
}

/// Whether a switch is `1`.
pub fn switch(name: &str) -> bool {
    std::env::var(name).is_ok_and(|text| text == "1")
}

/// The folder of this crate in the clone.
pub fn tests_folder() -> PathBuf {
    // Not fixed when compiling: clones share their build folder. Cargo runs a test in its package's folder.
    let here = || std::env::current_dir().expect("a working directory");
    std::env::var_os("CARGO_MANIFEST_DIR").map_or_else(here, PathBuf::from)
}
