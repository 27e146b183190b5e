//! The sandbox image, generated here so that a pod needs no registry.
//!
//! Its one file is a static ELF program that ignores SIGCHLD, so that the kernel reaps the orphans of a pod with a shared process
//! namespace, and exits with 0 on SIGINT or SIGTERM.
//!
//! # Invariants
//! - The archive has the same bytes on every machine of an architecture. A change needs a new tag.
//!
//! Source: the behaviour of Kubernetes' `build/pause/linux/pause.c`; the System V ABI; OCI image-spec `image-layout.md`; ustar.

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// The image's name. Its registry is `localhost`, so it cannot come from elsewhere.
pub(crate) const NAME: &str = "localhost/keelson/pause:1";

const X86_64: &[&[u8]] = &[
    &[0x31, 0xc0, 0x50, 0x50, 0x50, 0x6a, 0x01], // xor eax, eax; push rax (3 times); push 1: a sigaction with SIG_IGN
    &[0x48, 0x89, 0xe6],                         // mov rsi, rsp
    &[0xbf, 17, 0, 0, 0],                        // mov edi, SIGCHLD
    &[0x31, 0xd2],                               // xor edx, edx
    &[0x41, 0xba, 8, 0, 0, 0],                   // mov r10d, 8: the size of a signal set
    &[0xb8, 13, 0, 0, 0, 0x0f, 0x05],            // rt_sigaction
    &[0x68, 0x02, 0x40, 0, 0],                   // push the set of SIGINT and SIGTERM
    &[0x48, 0x89, 0xe6],                         // mov rsi, rsp
    &[0x31, 0xff],                               // xor edi, edi: SIG_BLOCK
    &[0xb8, 14, 0, 0, 0, 0x0f, 0x05],            // rt_sigprocmask
    &[0x48, 0x89, 0xe7],                         // wait: mov rdi, rsp
    &[0x31, 0xf6],                               // xor esi, esi
    &[0xb8, 128, 0, 0, 0, 0x0f, 0x05],           // rt_sigtimedwait
    &[0x85, 0xc0, 0x78, 0xf0],                   // test eax, eax; js wait
    &[0x31, 0xff],                               // xor edi, edi
    &[0xb8, 231, 0, 0, 0, 0x0f, 0x05],           // exit_group
];

const AARCH64: &[u32] = &[
    0xd280_0029, // mov x9, #1
    0xa9bf_7fff, // stp xzr, xzr, [sp, #-16]!
    0xa9bf_7fe9, // stp x9, xzr, [sp, #-16]!: a sigaction with SIG_IGN
    0xd280_0220, // mov x0, SIGCHLD
    0x9100_03e1, // mov x1, sp
    0xd280_0002, // mov x2, #0
    0xd280_0103, // mov x3, #8: the size of a signal set
    0xd280_10c8, // mov x8, rt_sigaction
    0xd400_0001, // svc #0
    0xd288_0049, // mov x9, the set of SIGINT and SIGTERM
    0xf900_03e9, // str x9, [sp]
    0xd280_0000, // mov x0, SIG_BLOCK
    0xd280_10e8, // mov x8, rt_sigprocmask
    0xd400_0001, // svc #0
    0x9100_03e0, // wait: mov x0, sp
    0xd280_0001, // mov x1, #0
    0xd280_1128, // mov x8, rt_sigtimedwait
    0xd400_0001, // svc #0
    0xb7ff_ff80, // tbnz x0, #63, wait
    0xd280_0000, // mov x0, #0
    0xd280_0bc8, // mov x8, exit_group
    0xd400_0001, // svc #0
];

const BLOCK: usize = 512;

/// The program for an architecture, named as in Go; none for others than amd64 and arm64.
fn program(architecture: &str) -> Option<Vec<u8>> {
    const BASE: u64 = 0x40_0000;
    const HEADER: u64 = 64;
    const SEGMENT: u64 = 56;
    const ENTRY: u64 = HEADER + 2 * SEGMENT;
    let (machine, code) = match architecture {
        "amd64" => (62, X86_64.concat()),
        "arm64" => (183, AARCH64.iter().flat_map(|word| word.to_le_bytes()).collect()),
        _ => return None,
    };
    let size = ENTRY + code.len() as u64;
    // Each field as its value and its width in bytes.
    let fields: [&[(u64, usize)]; 4] = [
        // An executable, its entry, and the place of the segment table.
        &[(2, 2), (machine, 2), (1, 4), (BASE + ENTRY, 8), (HEADER, 8), (0, 8), (0, 4)],
        // Two segments and no sections.
        &[(HEADER, 2), (SEGMENT, 2), (2, 2), (0, 6)],
        // PT_LOAD: the whole file, readable and executable.
        &[(1, 4), (5, 4), (0, 8), (BASE, 8), (BASE, 8), (size, 8), (size, 8), (0x1_0000, 8)],
        // PT_GNU_STACK: not executable.
        &[(0x6474_e551, 4), (6, 4), (0, 8), (0, 8), (0, 8), (0, 8), (0, 8), (16, 8)],
    ];
    let mut file = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    for (value, width) in fields.concat() {
        file.extend_from_slice(&value.to_le_bytes()[..width]);
    }
    file.extend(code);
    Some(file)
}

/// The image as an OCI archive; none for an architecture without a program.
pub(super) fn archive(architecture: &str) -> Option<Vec<u8>> {
    let layer = tar(&[("pause".to_owned(), program(architecture)?)]);
    let config = json!({
        "architecture": architecture,
        "os": "linux",
        "config": { "User": "65535:65535", "Entrypoint": ["/pause"] },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{}", sha256(&layer))] },
    });
    let mut files = vec![("oci-layout".to_owned(), br#"{"imageLayoutVersion":"1.0.0"}"#.to_vec())];
    let mut blob = |kind: &str, content: Vec<u8>| -> Value {
        let (hash, size) = (sha256(&content), content.len());
        files.push((format!("blobs/sha256/{hash}"), content));
        let kind = format!("application/vnd.oci.image.{kind}");
        json!({ "mediaType": kind, "digest": format!("sha256:{hash}"), "size": size })
    };
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": blob("config.v1+json", config.to_string().into()),
        "layers": [blob("layer.v1.tar", layer)],
    });
    let mut manifest = blob("manifest.v1+json", manifest.to_string().into());
    manifest["annotations"] = json!({ "io.containerd.image.name": NAME });
    let index = json!({ "schemaVersion": 2, "manifests": [manifest] });
    files.push(("index.json".to_owned(), index.to_string().into()));
    Some(tar(&files))
}

/// A SHA-256 hash in hexadecimal.
pub(crate) fn sha256(content: &[u8]) -> String {
    Sha256::digest(content).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// An archive of executable files of root, with names of less than 100 bytes.
fn tar(files: &[(String, Vec<u8>)]) -> Vec<u8> {
    let mut archive = Vec::new();
    for (name, content) in files {
        let mut header = [0_u8; BLOCK];
        // Mode, owner, group, size, time, blanks in place of the checksum, type.
        let numbers =
            format!("{:07o}\0{:07}\0{:07}\0{:011o}\0{:011}\0        0", 0o755, 0, 0, content.len(), 0);
        for (at, text) in [(0, name.as_str()), (100, numbers.as_str()), (257, "ustar\x0000")] {
            header[at..at + text.len()].copy_from_slice(text.as_bytes());
        }
        let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
        header[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
        archive.extend(header);
        archive.extend(content);
        archive.resize(archive.len().next_multiple_of(BLOCK), 0);
    }
    archive.extend([0; 2 * BLOCK]);
    archive
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::process::{Command, Stdio};

    use rustix::process::{Pid, Signal, kill_process};

    use super::*;

    /// The system's tar unpacks it; so this process never has the program open for writing while another test forks.
    #[test]
    fn the_program_ignores_children_and_ends_well_on_a_signal() {
        let folder = tempfile::tempdir().unwrap();
        let layer = tar(&[("pause".to_owned(), program(crate::machine::architecture()).unwrap())]);
        let mut unpack =
            Command::new("tar").arg("-xC").arg(folder.path()).stdin(Stdio::piped()).spawn().unwrap();
        unpack.stdin.take().unwrap().write_all(&layer).unwrap();
        assert!(unpack.wait().unwrap().success());
        for signal in [Signal::TERM, Signal::INT] {
            let mut child = Command::new(folder.path().join("pause")).spawn().unwrap();
            let status = loop {
                let status = std::fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap();
                assert!(!status.contains("State:\tZ"), "it ended by itself");
                if status.contains("State:\tS") {
                    break status;
                }
                std::thread::yield_now();
            };
            let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:\t")).unwrap();
            assert_ne!(u64::from_str_radix(ignored, 16).unwrap() & (1 << (17 - 1)), 0, "SIGCHLD");
            kill_process(Pid::from_child(&child), signal).unwrap();
            assert_eq!(child.wait().unwrap().code(), Some(0));
        }
    }
}
