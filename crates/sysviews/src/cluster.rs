//! What the placement driver and the other SQL nodes tell of the cluster.

use std::ops::Range;

use tidewater_codec::Key;
use tidewater_ddl::NodeInfo;
use tidewater_proto::pdpb;
use tidewater_statement::Services;
use tidewater_statement::error::{from_ddl, from_txn};
use tidewater_txn::internal::{Feature, localize_region, region_bounds};
use tidewater_txn::{StoreReport, TxnError};
use tidewater_types::SqlError;

use crate::Source;

/// Regions that are asked for in one message.
const REGIONS_PER_CALL: i32 = 1024;

/// The regions that intersect a range of keys, in key order, with their statistics; an empty end is unbounded.
pub(crate) async fn regions(services: &Services, range: &Range<Key>) -> Result<Vec<pdpb::Region>, SqlError> {
    let Range { start: mut start_key, end: end_key } = region_bounds(&services.client, range);
    let mut regions = Vec::new();
    loop {
        let request = pdpb::ScanRegionsRequest {
            start_key,
            end_key: end_key.clone(),
            limit: REGIONS_PER_CALL,
            with_statistics: true,
            ..Default::default()
        };
        let found = services.client.pd().scan_regions(request).await.map_err(TxnError::Pd);
        let mut found = found.map_err(|error| from_txn(&error))?.regions;
        let next = found.last().and_then(|last| last.region.as_ref()).map(|last| last.end_key.clone());
        for region in found.iter_mut().filter_map(|found| found.region.as_mut()) {
            localize_region(&services.client, region).map_err(|error| from_txn(&error))?;
        }
        regions.extend(found);
        match next {
            Some(next) if !next.is_empty() && (end_key.is_empty() || next < end_key) => start_key = next,
            _ => return Ok(regions),
        }
    }
}

/// The stores that were not removed, by id.
pub(crate) async fn stores(services: &Services) -> Result<Vec<pdpb::GetStoreResponse>, SqlError> {
    let pd = services.client.pd();
    let ask = async {
        let request = pdpb::GetAllStoresRequest { exclude_tombstone_stores: true, ..Default::default() };
        let mut stores = Vec::new();
        for store in pd.get_all_stores(request).await?.stores {
            let request = pdpb::GetStoreRequest { store_id: store.id, ..Default::default() };
            stores.push(pd.get_store(request).await?);
        }
        Ok(stores)
    };
    ask.await.map_err(TxnError::Pd).map_err(|error| from_txn(&error))
}

/// The members of the placement driver.
pub(crate) async fn members(services: &Services) -> Result<Vec<pdpb::Member>, SqlError> {
    let members = services.client.pd().members().await.map_err(TxnError::Pd);
    members.map_err(|error| from_txn(&error))
}

/// The SQL nodes, with their ids.
pub(crate) async fn nodes(services: &Services) -> Result<Vec<(i64, NodeInfo)>, SqlError> {
    services.ddl.nodes().await.map_err(from_ddl)
}

/// Returns what the stores have reported, with their ids, and warns of those that have not.
pub(crate) fn reported<T>(
    source: &Source,
    report: Result<StoreReport<T>, TxnError>,
) -> Result<Vec<(u64, T)>, SqlError> {
    let report = report.map_err(|error| from_txn(&error))?;
    report.warnings.into_iter().for_each(|warning| source.warn(warning));
    Ok(report.items)
}

/// Warns if the stores lack a feature, for a result that is useful without it.
pub(crate) fn is_supported(source: &Source, feature: Feature) -> bool {
    let supported = feature.require(&source.node.services.client);
    supported.map_err(|error| source.warnings.push(SqlError::from(error).into())).is_ok()
}

/// Returns the host and port at which clients reach a member.
pub(crate) fn address_of(member: &pdpb::Member) -> String {
    let url = member.client_urls.first().map_or("", String::as_str);
    url.trim_start_matches("http://").trim_start_matches("https://").to_owned()
}

/// Returns the type and address of each store and PD member that has a listener.
pub(crate) async fn components(source: &Source) -> Result<Vec<(&'static str, String)>, SqlError> {
    let (node, mut components) = (&*source.node, Vec::new());
    // Without a connector, the store and PD run in this process.
    if node.connector.get().is_some() && is_supported(source, Feature::ComponentAccess) {
        for store in stores(&node.services).await? {
            components.extend(store.store.map(|store| ("tikv", store.address)));
        }
        for member in members(&node.services).await? {
            components.push(("pd", address_of(&member)));
        }
    }
    Ok(components)
}
