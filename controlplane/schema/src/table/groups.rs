//! The discovery priorities of groups and versions, from `data/groups.txt`.
//!
//! # Invariants
//! - A group or version without a line comes after all that have one.
//!
//! Source: the APIService objects of a recorded kube-apiserver.

const TEXT: &str = include_str!("../../data/groups.txt");

/// The priorities of a group and of one of its versions, higher first; the group of core is empty.
pub fn priority(group: &str, version: &str) -> Option<(u32, u32)> {
    let group = if group.is_empty() { "core" } else { group };
    let line = TEXT.lines().find_map(|line| {
        line.strip_prefix(group)?.strip_prefix('/')?.strip_prefix(version)?.strip_prefix(' ')
    })?;
    let mut numbers = line.split(' ').map(|word| word.split_once('=')?.1.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}

#[cfg(test)]
mod tests {
    use super::priority;

    #[test]
    fn every_line_is_read() {
        for line in super::TEXT.lines() {
            let (name, _) = line.split_once(' ').expect("a name and its priorities");
            let (group, version) = name.split_once('/').expect("a group and a version");
            assert!(priority(group, version).is_some(), "{line}");
        }
        assert_eq!(priority("", "v1"), Some((18000, 1)));
        assert_eq!(priority("apps", "v9"), None);
    }
}
