//! Kernel settings of the calling thread's network namespace, by their path below `/proc/sys/net`.

use std::fs;
use std::path::Path;

use crate::error::{Context, Error};

const ROOT: &str = "/proc/sys/net";

/// None if the kernel does not have it.
pub(crate) fn read(name: &str) -> Option<String> {
    fs::read_to_string(Path::new(ROOT).join(name)).ok().map(|value| value.trim().to_owned())
}

pub(crate) fn write(name: &str, value: &str) -> Result<(), Error> {
    fs::write(Path::new(ROOT).join(name), value).context(format!("set {ROOT}/{name} to {value}"))
}

/// The paths of a setting of each interface, `all` and `default` included, that has this value.
pub(crate) fn per_interface(family: &str, setting: &str, value: &str) -> Vec<String> {
    let interfaces = fs::read_dir(Path::new(ROOT).join(family).join("conf")).into_iter().flatten().flatten();
    let names =
        interfaces.map(|entry| format!("{family}/conf/{}/{setting}", entry.file_name().to_string_lossy()));
    names.filter(|name| read(name).as_deref() == Some(value)).collect()
}
