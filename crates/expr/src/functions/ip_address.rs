//! IP addresses as MySQL reads and writes them, which differs in details from the standard library.

use std::net::{Ipv4Addr, Ipv6Addr};

/// Reads four decimal numbers of up to three digits, which may have leading zeros.
pub(super) fn parse_v4(text: &str) -> Option<Ipv4Addr> {
    let (mut parts, mut octets) = (text.split('.'), [0; 4]);
    for octet in &mut octets {
        let is_number = |part: &&str| part.len() <= 3 && part.bytes().all(|byte| byte.is_ascii_digit());
        *octet = parts.next().filter(is_number)?.parse().ok()?;
    }
    parts.next().is_none().then(|| octets.into())
}

/// Reads an IPv6 address, whose last two groups may be written as an IPv4 address.
pub(super) fn parse_v6(text: &str) -> Option<Ipv6Addr> {
    match text.rsplit_once(':') {
        Some((groups, last)) if last.contains('.') => format!("{groups}:{}", parse_v4(last)?).parse().ok(),
        _ => text.parse().ok(),
    }
}

/// Writes an address of 4 or 16 bytes. The first longest run of zero groups becomes `::`, even a single group.
pub(super) fn to_text(bytes: &[u8]) -> Option<String> {
    if let Ok(octets) = <[u8; 4]>::try_from(bytes) {
        return Some(Ipv4Addr::from(octets).to_string());
    }
    let groups = Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).segments();
    let zeros_at = |start: usize| groups[start..].iter().take_while(|group| **group == 0).count();
    let start = (0..groups.len()).rev().max_by_key(|start| zeros_at(*start))?;
    let join = |groups: &[u16]| groups.iter().map(|group| format!("{group:x}")).collect::<Vec<_>>().join(":");
    Some(match (start, zeros_at(start)) {
        (_, 0) => join(&groups),
        (0, 6) => format!("::{}", to_text(&bytes[12..])?),
        (0, 5) if groups[5] == 0xffff => format!("::ffff:{}", to_text(&bytes[12..])?),
        (_, zeros) => format!("{}::{}", join(&groups[..start]), join(&groups[start + zeros..])),
    })
}
