//! OCI images made from Debian's static busybox and the scripts in `tests/node/bin`.
//!
//! # Invariants
//! - Equal contents give equal digests: layers are uncompressed and carry no times.

use std::process::Command;
use std::sync::{Arc, LazyLock};

use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{output, tools};

pub(super) const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";

static BASE: LazyLock<Blob> = LazyLock::new(|| {
    let busybox = tools().join("bin/busybox");
    let mut tar = Tar::default();
    for (folder, mode) in [("bin/", 0o755), ("etc/", 0o755), ("tmp/", 0o1777)] {
        tar.entry(folder, b'5', mode, "", &[]);
    }
    tar.file("bin/busybox", 0o755, &std::fs::read(&busybox).expect("busybox"));
    let applets = output(Command::new(&busybox).arg("--list")).expect("its applets");
    for applet in applets.lines().filter(|applet| *applet != "busybox") {
        tar.entry(&format!("bin/{applet}"), b'2', 0o777, "busybox", &[]);
    }
    tar.file("bin/idle", 0o755, include_bytes!("../../../node/bin/idle"));
    tar.file("bin/obey", 0o755, include_bytes!("../../../node/bin/obey"));
    tar.file("etc/passwd", 0o644, b"root:x:0:0::/:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n");
    tar.file("etc/group", 0o644, b"root:x:0:\nnogroup:x:65534:\n");
    Blob::new(tar.finish())
});

#[derive(Clone)]
pub(crate) struct Image {
    layers: Vec<Blob>,
    config: Value,
}

#[derive(Clone)]
pub(super) struct Blob {
    pub(super) digest: String,
    pub(super) bytes: Arc<[u8]>,
}

impl Image {
    /// All applets in `/bin`; the command is `sh`.
    pub(crate) fn busybox() -> Image {
        Image { layers: vec![BASE.clone()], config: json!({"Env": ["PATH=/bin"], "Cmd": ["sh"]}) }
    }

    /// Sets a field of the image's configuration, such as `Cmd` or `StopSignal`.
    pub(crate) fn config(mut self, field: &str, value: Value) -> Image {
        self.config[field] = value;
        self
    }

    pub(crate) fn user(self, user: &str) -> Image {
        self.config("User", user.into())
    }

    /// Adds a layer with one file.
    pub(crate) fn file(mut self, path: &str, mode: u32, bytes: impl AsRef<[u8]>) -> Image {
        let mut tar = Tar::default();
        tar.file(path.trim_start_matches('/'), mode, bytes.as_ref());
        self.layers.push(Blob::new(tar.finish()));
        self
    }

    /// The manifest, and the blobs that it names. The name is a label, so that a runtime takes no two names for one image.
    pub(super) fn blobs(&self, name: &str) -> (Blob, Vec<Blob>) {
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        let mut config = self.config.clone();
        config["Labels"]["name"] = name.into();
        let digests: Vec<&str> = self.layers.iter().map(|layer| layer.digest.as_str()).collect();
        let rootfs = json!({"type": "layers", "diff_ids": digests});
        let config = Blob::json(
            &json!({"architecture": architecture, "os": "linux", "config": config, "rootfs": rootfs}),
        );
        let layers =
            self.layers.iter().map(|layer| layer.descriptor("application/vnd.oci.image.layer.v1.tar"));
        let manifest = Blob::json(&json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST_TYPE,
            "config": config.descriptor("application/vnd.oci.image.config.v1+json"),
            "layers": layers.collect::<Vec<_>>(),
        }));
        (manifest, [config].into_iter().chain(self.layers.iter().cloned()).collect())
    }

    /// The image as a tar file of an OCI layout.
    pub(crate) fn archive(&self, name: &str) -> Vec<u8> {
        let (manifest, blobs) = self.blobs(name);
        let mut descriptor = manifest.descriptor(MANIFEST_TYPE);
        descriptor["annotations"] = json!({"io.containerd.image.name": name});
        let mut tar = Tar::default();
        tar.file("oci-layout", 0o644, br#"{"imageLayoutVersion":"1.0.0"}"#);
        tar.file(
            "index.json",
            0o644,
            json!({"schemaVersion": 2, "manifests": [descriptor]}).to_string().as_bytes(),
        );
        for blob in blobs.iter().chain([&manifest]) {
            tar.file(&format!("blobs/{}", blob.digest.replace(':', "/")), 0o644, &blob.bytes);
        }
        tar.finish()
    }
}

impl Blob {
    fn new(bytes: Vec<u8>) -> Blob {
        let hex: Vec<String> = Sha256::digest(&bytes).iter().map(|byte| format!("{byte:02x}")).collect();
        Blob { digest: format!("sha256:{}", hex.concat()), bytes: bytes.into() }
    }

    fn json(value: &Value) -> Blob {
        Blob::new(value.to_string().into_bytes())
    }

    fn descriptor(&self, media_type: &str) -> Value {
        json!({"mediaType": media_type, "digest": self.digest, "size": self.bytes.len()})
    }
}

/// A ustar archive whose entries belong to root.
#[derive(Default)]
struct Tar(Vec<u8>);

impl Tar {
    const BLOCK: usize = 512;

    fn file(&mut self, path: &str, mode: u32, bytes: &[u8]) {
        self.entry(path, b'0', mode, "", bytes);
    }

    fn entry(&mut self, path: &str, kind: u8, mode: u32, link: &str, bytes: &[u8]) {
        assert!(path.len() <= 100, "too long for a tar header: {path}");
        let mut header = [0; Self::BLOCK];
        let mut put = |at: usize, text: &str| header[at..at + text.len()].copy_from_slice(text.as_bytes());
        put(0, path);
        // Mode, owner, group, size, time, and blanks in the place of the checksum.
        put(100, &format!("{mode:07o}\0{0:07o}\0{0:07o}\0{1:011o}\0{0:011o}\0        ", 0, bytes.len()));
        put(157, link);
        put(257, "ustar");
        put(263, "00");
        header[156] = kind;
        let checksum: u32 = header.iter().copied().map(u32::from).sum();
        header[148..155].copy_from_slice(format!("{checksum:06o}\0").as_bytes());
        self.0.extend_from_slice(&header);
        self.0.extend_from_slice(bytes);
        self.0.resize(self.0.len().next_multiple_of(Self::BLOCK), 0);
    }

    fn finish(mut self) -> Vec<u8> {
        self.0.resize(self.0.len() + 2 * Self::BLOCK, 0);
        self.0
    }
}
