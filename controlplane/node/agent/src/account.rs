//! A user's account, for giving up root in that user's favour.
//!
//! # Invariants
//! - Groups go first, then the group, then the user: each step needs the right that the next one gives up.

use std::ffi::{CStr, OsStr};
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

/// Room for the texts of one entry of the user database.
const ENTRY_BYTES: usize = 16 << 10;
/// The kernel's `NGROUPS_MAX`.
const GROUPS_MAX: usize = 65_536;

/// A user's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// The user's ID.
    pub uid: u32,
    /// The primary group.
    pub gid: u32,
    /// The supplementary groups.
    pub groups: Vec<u32>,
    /// The home directory; none if the user database lacks the user.
    pub home: Option<PathBuf>,
}

impl Account {
    /// A user's entry in the system's user database, directory services included.
    pub fn find(uid: u32) -> Option<Account> {
        let mut texts = vec![0; ENTRY_BYTES];
        let mut entry = MaybeUninit::<libc::passwd>::uninit();
        let mut found = std::ptr::null_mut();
        // SAFETY: each pointer is valid for writes, the buffer's for the given length.
        unsafe { libc::getpwuid_r(uid, entry.as_mut_ptr(), texts.as_mut_ptr(), texts.len(), &raw mut found) };
        // SAFETY: `found` is null, or points to `entry`, which the call has filled.
        let entry = unsafe { found.as_ref() }?;
        // SAFETY: the entry's texts end with a zero and lie in `texts`, which lives to the end of this function.
        let home = unsafe { CStr::from_ptr(entry.pw_dir) };
        let mut groups = vec![0; GROUPS_MAX];
        let mut count = GROUPS_MAX as libc::c_int;
        // SAFETY: the name is such a text too, and `groups` has room for `count` IDs.
        unsafe { libc::getgrouplist(entry.pw_name, entry.pw_gid, groups.as_mut_ptr(), &raw mut count) };
        let groups = groups.into_iter().take(usize::try_from(count).unwrap_or(0)).collect();
        Some(Account {
            uid,
            gid: entry.pw_gid,
            groups,
            home: Some(OsStr::from_bytes(home.to_bytes()).into()),
        })
    }

    /// Makes this process the user's for good. It neither allocates nor locks, so it may run between fork and exec.
    ///
    /// # Errors
    /// The process is not root's.
    pub fn assume(&self) -> io::Result<()> {
        // SAFETY: `groups` is valid for its length; the other two calls take plain numbers.
        let is_done = unsafe {
            libc::setgroups(self.groups.len(), self.groups.as_ptr()) == 0
                && libc::setgid(self.gid) == 0
                && libc::setuid(self.uid) == 0
        };
        if is_done { Ok(()) } else { Err(io::Error::last_os_error()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_is_known_and_a_free_number_is_not() {
        let root = Account::find(0).unwrap();
        assert!(root.gid == 0 && root.groups.contains(&0) && root.home.is_some(), "{root:?}");
        assert_eq!(Account::find(3_999_999_999), None);
    }
}
