//! Translates keys for callers that inspect the whole cluster, so that they see only their own keyspace.

use std::ops::Range;

use bytes::Bytes;
use tidewater_codec::Key;
use tidewater_proto::metapb;

use crate::{TxnClient, TxnError};

/// Returns a range of the client's keys as PD knows it. An empty bound is unbounded.
pub fn region_bounds(client: &TxnClient, range: &Range<Key>) -> Range<Bytes> {
    let (form, start, end) = (&client.cluster.key_form, range.start.as_bytes(), range.end.as_bytes());
    match form.prefix() {
        None => encoded(start)..encoded(end),
        Some(_) if end.is_empty() => form.boundary(start)..form.last_boundary(),
        Some(_) => form.boundary(start)..form.boundary(end),
    }
}

/// Removes the client's keyspace from the bounds of a region, which stay encoded.
pub fn localize_region(client: &TxnClient, region: &mut metapb::Region) -> Result<(), TxnError> {
    let form = &client.cluster.key_form;
    if form.prefix().is_some()
        && let Some((start, end)) = form.range_of(region)?
    {
        (region.start_key, region.end_key) = (encoded(&start), encoded(&end));
    }
    Ok(())
}

/// Removes the client's keyspace from a key that a store has reported. Returns false for a key of another keyspace.
pub fn localize_key(client: &TxnClient, key: &mut Bytes) -> bool {
    let Some(prefix) = client.cluster.key_form.prefix() else {
        return !(client.cluster.is_tikv() && key.starts_with(b"x"));
    };
    let len = key.len();
    prefix.strip_from(key);
    key.len() < len
}

fn encoded(key: &[u8]) -> Bytes {
    if key.is_empty() { Bytes::new() } else { Key::new(key).encode().into_bytes().into() }
}
