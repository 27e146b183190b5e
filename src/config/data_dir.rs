//! Looks at a data folder before anything opens it: never touch the files of another program.

use std::path::Path;

use super::error::ConfigError;

/// Refuses a folder that belongs to a real etcd: we read its snapshots, not its live files.
///
/// # Errors
/// `ForeignData` with what to do.
pub fn check_not_etcd(data_dir: &Path) -> Result<(), ConfigError> {
    let member = data_dir.join("member");
    if member.join("snap").join("db").exists() {
        return Err(ConfigError::ForeignData {
            path: data_dir.to_owned(),
            holds: "the data of an etcd server",
            remedy: "choose another --data-dir; to take the data over, see keelson snapshot import --help",
        });
    }
    Ok(())
}

/// The mark of a folder on which `--force-new-cluster` has had its effect.
pub(crate) const FORCED: &str = "forced-new-cluster";

/// What a start that failed can leave, and what every file system has: nobody's data.
const HARMLESS: &[&str] = &[
    "certificates",
    "fixtures",
    "store.sock",
    "peers.sock",
    "identity.json.tmp",
    "cluster.json",
    "cluster.json.new",
    FORCED,
    "forced-new-cluster.new",
    "lost+found",
];

/// Whether there are no data in a folder, or no folder.
pub fn is_empty(data_dir: &Path) -> bool {
    let Ok(entries) = std::fs::read_dir(data_dir) else { return true };
    entries.flatten().all(|entry| HARMLESS.iter().any(|harmless| entry.file_name() == *harmless))
}

/// Refuses a folder that is somebody's and holds no data of ours: who starts a first cluster may have named it by mistake.
///
/// # Errors
/// `ForeignData` with what to do.
pub fn check_ours(data_dir: &Path) -> Result<(), ConfigError> {
    check_not_etcd(data_dir)?;
    if is_empty(data_dir) || data_dir.join("identity.json").exists() {
        return Ok(());
    }
    Err(ConfigError::ForeignData {
        path: data_dir.to_owned(),
        holds: "files of others and no data of Keelson",
        remedy: "choose an empty folder, or one that does not exist yet, as --data-dir",
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_etcd_folder_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        assert!(check_not_etcd(folder.path()).is_ok());
        assert!(check_not_etcd(&folder.path().join("missing")).is_ok());
        std::fs::create_dir_all(folder.path().join("member/snap")).unwrap();
        std::fs::write(folder.path().join("member/snap/db"), b"x").unwrap();
        assert_eq!(check_not_etcd(folder.path()).unwrap_err().exit_code(), 1);
        assert!(check_ours(folder.path()).unwrap_err().to_string().contains("etcd"));
    }

    #[test]
    fn a_folder_of_others_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("certificates")).unwrap();
        std::fs::write(folder.path().join(FORCED).with_added_extension("new"), b"").unwrap();
        assert!(check_ours(folder.path()).is_ok());
        std::fs::write(folder.path().join("thesis.tex"), b"x").unwrap();
        assert!(check_ours(folder.path()).is_err());
        std::fs::write(folder.path().join("identity.json"), b"{}").unwrap();
        assert!(check_ours(folder.path()).is_ok());
    }
}
