//! `keelson-fuzz TARGET [libFuzzer's flags] [CORPUS]`: runs one target under libFuzzer, which is linked into this program.
//!
//! # Invariants
//! - A panic ends the process at once, so the engine keeps the input.
//! - The seeds and the inputs that once failed are tried before anything else.
//!
//! Source: libFuzzer's `LLVMFuzzerRunDriver`.

use std::ffi::{CString, c_char, c_int};
use std::process::ExitCode;
use std::sync::OnceLock;

use keelson_fuzz::{TARGETS, Target, find};
// For the engine that is linked with it; its macros make one program per target, and here all share one.
use libfuzzer_sys as _;

type Callback = extern "C" fn(*const u8, usize) -> c_int;

unsafe extern "C" {
    fn LLVMFuzzerRunDriver(argc: *mut c_int, argv: *mut *mut *mut c_char, callback: Callback) -> c_int;
}

static CHOSEN: OnceLock<&'static Target> = OnceLock::new();

extern "C" fn one_input(bytes: *const u8, count: usize) -> c_int {
    let input = match count {
        0 => &[][..],
        // SAFETY: libFuzzer hands over `count` bytes at `bytes`, which live until this function returns.
        _ => unsafe { std::slice::from_raw_parts(bytes, count) },
    };
    CHOSEN.get().expect("chosen before the engine starts").check(input);
    0
}

/// The entry point of the macros of `libfuzzer_sys`, which the linker asks for; nothing calls it.
#[unsafe(no_mangle)]
fn rust_fuzzer_test_input(_: &[u8]) -> i32 {
    0
}

fn main() -> ExitCode {
    let mut arguments = std::env::args();
    let program = arguments.next().unwrap_or_default();
    let name = arguments.next().unwrap_or_default();
    if name == "--list" {
        TARGETS.iter().for_each(|target| println!("{}", target.name));
        return ExitCode::SUCCESS;
    }
    let Some(target) = find(&name) else {
        eprintln!("usage: {program} TARGET [libFuzzer's flags] [CORPUS]; {program} --list names the targets");
        return ExitCode::from(2);
    };
    CHOSEN.get_or_init(|| target);
    let seeds = match write_seeds(target) {
        Ok(seeds) => seeds,
        Err(error) => {
            eprintln!("the seeds of {name} cannot be written: {error}");
            return ExitCode::FAILURE;
        }
    };
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        eprintln!("{}", std::backtrace::Backtrace::force_capture());
        std::process::abort();
    }));
    let mut words = vec![program, format!("-max_len={}", target.input_bytes_max)];
    words.extend(arguments);
    // The engine writes to the first folder only; this one it reads.
    if words.iter().skip(1).all(|word| word.starts_with('-')) || is_a_folder(words.last()) {
        words.push(seeds.path().display().to_string());
    }
    // Replayed inputs are files; then seeds have no place among them.
    ExitCode::from(u8::try_from(run(&words)).unwrap_or(1))
}

fn is_a_folder(word: Option<&String>) -> bool {
    word.is_some_and(|word| std::path::Path::new(word).is_dir())
}

fn write_seeds(target: &Target) -> std::io::Result<tempfile::TempDir> {
    let folder = tempfile::tempdir()?;
    for (number, seed) in (target.seeds)().into_iter().enumerate() {
        std::fs::write(folder.path().join(format!("seed-{number}")), seed)?;
    }
    for (number, path) in target.regressions().into_iter().enumerate() {
        std::fs::copy(path, folder.path().join(format!("regression-{number}")))?;
    }
    Ok(folder)
}

fn run(words: &[String]) -> c_int {
    let words: Vec<CString> = words
        .iter()
        .map(|word| CString::new(word.as_str()).expect("an argument holds no zero byte"))
        .collect();
    let mut pointers: Vec<*mut c_char> = words.iter().map(|word| word.as_ptr().cast_mut()).collect();
    pointers.push(std::ptr::null_mut());
    let mut count = c_int::try_from(words.len()).expect("a few arguments");
    let mut arguments = pointers.as_mut_ptr();
    // SAFETY: `count` and `arguments` are a main function's: `count` pointers to texts that end with a zero byte, then a
    // null pointer; texts, pointers and both variables outlive the call. The callback keeps to libFuzzer's contract.
    unsafe { LLVMFuzzerRunDriver(&raw mut count, &raw mut arguments, one_input) }
}
