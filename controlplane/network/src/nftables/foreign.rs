//! The meaning of other programs' rules, as far as they accept all traffic of a source.
//!
//! Source: Linux `include/uapi/linux/netfilter/nf_tables.h`.

use ipnet::IpNet;

use crate::ip::{Family, octets};
use crate::netlink::Attributes;

/// The value in a rule's register.
enum Loaded<'a> {
    /// The source address, with the mask that was applied to it.
    Source(Option<&'a [u8]>),
    LinkName,
    Family,
}

/// Whether the expressions of a rule accept every packet that comes from `sources` on links with a prefix. A rule with any other
/// condition does not.
pub(super) fn accepts_all(expressions: Attributes<'_>, sources: IpNet, link_prefix: &str) -> Option<bool> {
    let family = Family::of(sources.addr());
    let (mut loaded, mut names_source) = (None, false);
    for (_, expression) in expressions.iter() {
        let (name, data) = (Attributes(expression).text(1)?, Attributes(expression).nested(2)?);
        match (name, &loaded) {
            ("counter", _) => {}
            ("match", _) if data.text(1) == Some("comment") => {}
            ("payload", _) if (data.big(2)?, data.big(3)?) == (1, family.choose(12, 8)) => {
                loaded = Some(Loaded::Source(None))
            }
            ("bitwise", Some(Loaded::Source(None))) => loaded = Some(Loaded::Source(data.nested(4)?.get(1))),
            ("meta", _) if data.big(2)? == 6 => loaded = Some(Loaded::LinkName),
            ("meta", _) if data.big(2)? == 15 => loaded = Some(Loaded::Family),
            ("cmp", Some(register)) if data.big(2)? == 0 => {
                let value = data.nested(3)?.get(1)?;
                let holds = match register {
                    Loaded::Source(mask) => {
                        [sources.network(), sources.broadcast()].into_iter().all(|address| {
                            let masked = octets(address)
                                .into_iter()
                                .zip(mask.unwrap_or(&[0xff; 16]))
                                .map(|(byte, mask)| byte & mask);
                            masked.take(value.len()).eq(value.iter().copied())
                        })
                    }
                    Loaded::LinkName => link_prefix.as_bytes().starts_with(value),
                    Loaded::Family => value == [family.number()],
                };
                holds.then_some(())?;
                names_source |= !matches!(register, Loaded::Family);
            }
            ("immediate", _) => {
                let verdict = data.nested(2)?.nested(2)?;
                // firewalld has a chain for each zone.
                let is_trusted = verdict.text(2).is_some_and(|chain| chain.ends_with("_trusted"));
                return Some(
                    names_source && (verdict.big(1)?.cast_signed() == libc::NF_ACCEPT || is_trusted),
                );
            }
            _ => return None,
        }
    }
    None
}

/// The chain that a rule jumps or goes to.
pub(super) fn target(expressions: Attributes<'_>) -> Option<&str> {
    let last = Attributes(expressions.iter().last()?.1);
    last.nested(2).filter(|_| last.text(1) == Some("immediate"))?.nested(2)?.nested(2)?.text(2)
}
