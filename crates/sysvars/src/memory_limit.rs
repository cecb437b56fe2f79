//! Sizes of memory as variables name them.

use std::fmt;

/// A server needs so much for itself: lower limits are raised to it, as in TiDB.
pub(crate) const SERVER_LIMIT_MIN_BYTES: u64 = 512 << 20;
/// The least `tidb_server_memory_limit_sess_min_size` but 0, as in TiDB.
pub(crate) const SESSION_MIN_SIZE_MIN_BYTES: u64 = 128;

/// A value of `tidb_server_memory_limit`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemoryLimit {
    /// Of what the machine, or the control group of the process, has.
    Percent(u64),
    /// A number with its unit; 0 is no limit.
    Size(u64, Unit),
}

/// The unit that a size was written with; it is shown as it was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unit {
    name: &'static str,
    shift: u32,
}

const UNITS: [Unit; 9] = [
    Unit { name: "", shift: 0 },
    Unit { name: "KB", shift: 10 },
    Unit { name: "KiB", shift: 10 },
    Unit { name: "MB", shift: 20 },
    Unit { name: "MiB", shift: 20 },
    Unit { name: "GB", shift: 30 },
    Unit { name: "GiB", shift: 30 },
    Unit { name: "TB", shift: 40 },
    Unit { name: "TiB", shift: 40 },
];

impl MemoryLimit {
    /// Reads `80%`, `1073741824`, `32GB`; `None` for anything else.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim();
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let (number, unit) = text.split_at(digits);
        let number: u64 = number.parse().ok()?;
        if unit == "%" {
            return (1..100).contains(&number).then_some(Self::Percent(number));
        }
        let unit = UNITS.into_iter().find(|known| known.name == unit)?;
        // A size that does not fit its number is none.
        number.checked_mul(1 << unit.shift)?;
        Some(Self::Size(number, unit))
    }

    /// In bytes, where `total` are there; `None` is no limit.
    pub fn bytes(self, total: Option<u64>) -> Option<u64> {
        match self {
            Self::Percent(percent) => total.map(|total| total / 100 * percent),
            Self::Size(0, _) => None,
            Self::Size(number, unit) => Some(number << unit.shift),
        }
    }
}

impl fmt::Display for MemoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Percent(percent) => write!(f, "{percent}%"),
            Self::Size(number, unit) => write!(f, "{number}{}", unit.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_percents_sizes_or_off() {
        let bytes = |text: &str| MemoryLimit::parse(text).map(|limit| limit.bytes(Some(1000 << 20)));
        assert_eq!(bytes("80%"), Some(Some(800 << 20)));
        assert_eq!(bytes("1073741824"), Some(Some(1 << 30)));
        assert_eq!(bytes("32GB"), Some(Some(32 << 30)));
        assert_eq!(bytes("0"), Some(None));
        for wrong in ["", "0%", "100%", "-1", "1.5GB", "12XB", "99999999TB", "80%%"] {
            assert_eq!(bytes(wrong), None, "{wrong}");
        }
        assert_eq!(MemoryLimit::parse("512MiB").map(|limit| limit.to_string()).as_deref(), Some("512MiB"));
    }
}
