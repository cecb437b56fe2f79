//! The settings of a store that `SET CONFIG` changes.

use std::sync::{Arc, Weak};

use tidewater_daemon::Size;
use tidewater_kv::SplitThreshold::{BytesMax, BytesSplit, KeysMax, KeysSplit, ReadBytes, Reads};
use tidewater_kv::{Node, SplitThreshold};
use tidewater_telemetry::{ConfigChange, ConfigError, ConfigItems, LiveConfig};

const BLOCK_CACHE: &str = "storage.block-cache";
/// TiKV's name.
const BLOCK_CACHE_ALIAS: &str = "storage.block-cache.capacity";

const THRESHOLDS: [(&str, SplitThreshold); 6] = [
    ("coprocessor.region-max-size", BytesMax),
    ("coprocessor.region-split-size", BytesSplit),
    ("coprocessor.region-max-keys", KeysMax),
    ("coprocessor.region-split-keys", KeysSplit),
    ("split.qps-threshold", Reads),
    ("split.byte-threshold", ReadBytes),
];

/// A size without its unit must not shatter the data into regions.
const BYTES_MIN: u64 = 1_000_000;
const KEYS_MIN: u64 = 1_000;

/// Returns the items of a store that can change while it runs.
pub fn live_config(node: &Arc<Node>) -> impl LiveConfig + use<> {
    Store(Arc::downgrade(node))
}

struct Store(Weak<Node>);

impl LiveConfig for Store {
    fn items(&self) -> ConfigItems {
        let Some(node) = self.0.upgrade() else { return ConfigItems::new() };
        let cache = node.engine().block_cache_bytes().map(|bytes| (BLOCK_CACHE, size_text(bytes as u64)));
        let limits =
            thresholds(&node).map(|(name, which)| (name, shown(which, node.split_thresholds().get(which))));
        limits.chain(cache).map(|(name, value)| (name.to_owned(), value)).collect()
    }

    fn set<'a>(&'a self, name: &'a str, value: &'a str) -> ConfigChange<'a> {
        Box::pin(async move {
            let node = self.0.upgrade().ok_or_else(|| ConfigError::refused("the store is stopping"))?;
            if matches!(name, BLOCK_CACHE | BLOCK_CACHE_ALIAS) && node.engine().block_cache_bytes().is_some()
            {
                let bytes = Some(parse_size(value)?).filter(|bytes| *bytes >= BYTES_MIN);
                let bytes = bytes.ok_or_else(|| ConfigError::refused("the minimum is 1MB"))?;
                node.engine().resize_block_cache(usize::try_from(bytes).map_err(ConfigError::refused)?);
                return Ok(());
            }
            let (_, which) =
                thresholds(&node).find(|(known, _)| *known == name).ok_or(ConfigError::Unknown)?;
            set_threshold(&node, which, value)
        })
    }
}

fn set_threshold(node: &Node, which: SplitThreshold, text: &str) -> Result<(), ConfigError> {
    let value =
        if is_size(which) { parse_size(text)? } else { text.parse().map_err(ConfigError::refused)? };
    let limits = node.split_thresholds();
    let (low, high) = match which {
        BytesMax => (limits.get(BytesSplit), u64::MAX),
        BytesSplit => (BYTES_MIN, limits.get(BytesMax)),
        KeysMax => (limits.get(KeysSplit), u64::MAX),
        KeysSplit => (KEYS_MIN, limits.get(KeysMax)),
        _ => (0, u64::MAX),
    };
    if !(low..=high).contains(&value) {
        let (side, bound) = if value < low { ("minimum", low) } else { ("maximum", high) };
        let bound = shown(which, bound);
        return Err(ConfigError::Refused(format!(
            "the {side} is {bound}; region-split-* cannot exceed region-max-*"
        )));
    }
    limits.set(which, value);
    Ok(())
}

/// A standalone server does not split by load, because no other store could take a part.
fn thresholds(node: &Node) -> impl Iterator<Item = (&'static str, SplitThreshold)> + use<> {
    let is_in_cluster = node.is_replicated();
    THRESHOLDS.into_iter().filter(move |(_, which)| is_in_cluster || !matches!(which, Reads | ReadBytes))
}

fn is_size(which: SplitThreshold) -> bool {
    matches!(which, BytesMax | BytesSplit | ReadBytes)
}

fn shown(which: SplitThreshold, value: u64) -> String {
    if is_size(which) { size_text(value) } else { value.to_string() }
}

/// Exact, so that a listed value can be set again.
fn size_text(bytes: u64) -> String {
    if bytes.is_multiple_of(1 << 20) { format!("{}MiB", bytes >> 20) } else { format!("{bytes}B") }
}

fn parse_size(text: &str) -> Result<u64, ConfigError> {
    text.parse()
        .map(|size: Size| size.as_u64())
        .map_err(|_| ConfigError::refused("expected a size such as '96MiB'"))
}
