//! Keeps the passwords of replication channels out of an unencrypted backup of an encrypted database.

use std::sync::LazyLock;

use serde_json::Value;
use tidewater_codec::{Key, meta_key};

/// The hash in which `replica` keeps its channels, each as a format byte followed by JSON.
pub const REPLICA_CHANNELS: &[u8] = b"ReplicaChannels";

/// Returns the value to back up instead of this one, if the key can hold a password.
pub fn without_credentials(key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    static PREFIX: LazyLock<Key> = LazyLock::new(|| meta_key::hash_prefix(REPLICA_CHANNELS));
    // A record that is not understood is emptied, because the password could be anywhere in it.
    key.starts_with(PREFIX.as_bytes()).then(|| without_password(value).unwrap_or_default())
}

fn without_password(value: &[u8]) -> Option<Vec<u8>> {
    let (format, json) = value.split_first()?;
    let mut channel: Value = serde_json::from_slice(json).ok()?;
    *channel.pointer_mut("/config/source/password")? = "".into();
    Some([&[*format], channel.to_string().as_bytes()].concat())
}
