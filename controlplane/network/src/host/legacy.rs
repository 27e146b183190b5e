//! The policies of legacy iptables, which nftables does not show.
//!
//! Source: Linux `include/uapi/linux/netfilter_ipv4/ip_tables.h`, `netfilter_ipv6/ip6_tables.h`.

use std::fs;
use std::os::fd::AsRawFd;

use socket2::{Domain, Socket, Type};

use crate::ip::Family;
use crate::nftables::Point;

const GET_INFO: libc::c_int = 64;
const GET_ENTRIES: libc::c_int = 65;
const NAME_BYTES: usize = 32;
/// In `struct ipt_getinfo`: for each hook, the offset of the entry that is its policy.
const UNDERFLOWS_AT: usize = NAME_BYTES + 4 + 5 * 4;
/// In `struct ipt_getinfo`, as its last field: the size of all entries.
const SIZE_AT: usize = UNDERFLOWS_AT + 5 * 4 + 4;
/// In `struct ipt_get_entries`.
const ENTRIES_AT: usize = (NAME_BYTES + 4).next_multiple_of(align_of::<u64>());
/// In `struct xt_standard_target`.
const VERDICT_AT: usize = 32;
/// `-NF_DROP - 1`
const DROP: i32 = -1;

/// Asking the kernel for a table that is not listed would create it.
pub(super) fn has_table(family: Family, name: &str) -> bool {
    let path = format!("/proc/thread-self/net/{}_tables_names", family.choose("ip", "ip6"));
    fs::read_to_string(path).is_ok_and(|names| names.lines().any(|line| line == name))
}

/// Whether a built-in chain of the table `filter` has the policy drop.
pub(super) fn drops(family: Family, point: Point) -> bool {
    has_table(family, "filter") && policy(family, point) == Some(DROP)
}

fn policy(family: Family, point: Point) -> Option<i32> {
    let socket = Socket::new(family.choose(Domain::IPV4, Domain::IPV6), Type::DGRAM, None).ok()?;
    let get = |option, length: usize, size: u32| {
        let mut buffer = vec![0_u8; length];
        buffer[..6].copy_from_slice(b"filter");
        buffer[NAME_BYTES..][..4].copy_from_slice(&size.to_ne_bytes());
        let (level, mut length) = (family.choose(libc::SOL_IP, libc::SOL_IPV6), length.try_into().ok()?);
        // SAFETY: the socket is open, and the kernel uses at most `length` bytes of the buffer, which has that many.
        let code = unsafe {
            libc::getsockopt(socket.as_raw_fd(), level, option, buffer.as_mut_ptr().cast(), &mut length)
        };
        (code == 0).then_some(buffer)
    };
    let word = |bytes: &[u8], at: usize| Some(u32::from_ne_bytes(*bytes.get(at..)?.first_chunk()?));
    let info = get(GET_INFO, SIZE_AT + 4, 0)?;
    let size = word(&info, SIZE_AT)?;
    let entries = get(GET_ENTRIES, ENTRIES_AT + size as usize, size)?;
    let entry = entries.get(ENTRIES_AT + word(&info, UNDERFLOWS_AT + 4 * point as usize)? as usize..)?;
    // `target_offset` follows the matched addresses and interfaces, and `nfcache`.
    let target = u16::from_ne_bytes(*entry.get(family.choose(88, 140)..)?.first_chunk()?);
    word(entry, usize::from(target) + VERDICT_AT).map(u32::cast_signed)
}
