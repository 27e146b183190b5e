//! Starts the program. Everything is in the library beside it, so that tests can reach it.

use std::process::ExitCode;

/// Values are copied out of request buffers into blocks of their own size; mimalloc keeps those dense and fast.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // containerd runs this program as a CNI plug-in for every pod.
    if std::env::args_os().next().is_some_and(|program| keelson_agent::cni::is_plugin(&program)) {
        return keelson_agent::cni::main();
    }
    keelson::version::record_commit(option_env!("KEELSON_GIT_SHA"));
    keelson::cli::run(std::env::args_os().collect())
}
