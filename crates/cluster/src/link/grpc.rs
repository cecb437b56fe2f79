//! The connections of a running node or command.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use tidewater_proto::pdpeerpb::{self, change_request::Change, change_response::Outcome};
use tidewater_proto::{KeyValues, PdPeerConnector, PdService, etcdserverpb as etcd, metapb, pdpb};
use tidewater_rpc::internal::{DoorError, deny_nodes, knock};
use tidewater_rpc::{ChannelOptions, GrpcPd, GrpcPeerConnector};
use tidewater_trust::internal::{Fingerprint, NodeId};
use tokio::time::timeout;

use super::{Doors, Link, NODE_LABEL, Seat, Store, StoreState, Write};
use crate::directory::NodeDirectory;
use crate::error::{ClusterError, Result};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The leader that was found last must answer within this time, or all nodes are asked.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// A running node keeps a key with this prefix alive, with a lease. Unlike a write, that needs no replication.
const LIVE_PREFIX: &str = "/tidewater/nodes/live/";
const LIVE_PREFIX_END: &str = "/tidewater/nodes/live0";
const LIVE_SECONDS: i64 = 10;

pub(crate) struct GrpcLink {
    directory: Arc<NodeDirectory>,
    options: ChannelOptions,
    peers: GrpcPeerConnector,
    pd: Mutex<Option<Arc<GrpcPd>>>,
    leader_url: Mutex<Option<String>>,
    lease: Mutex<Option<i64>>,
}

impl GrpcLink {
    /// Connects on first use.
    pub(crate) fn new(directory: Arc<NodeDirectory>) -> Self {
        let options = ChannelOptions { security: directory.security(), ..ChannelOptions::default() };
        Self {
            directory,
            peers: GrpcPeerConnector::new(options.clone()),
            options,
            pd: Mutex::default(),
            leader_url: Mutex::default(),
            lease: Mutex::default(),
        }
    }

    pub(crate) async fn pd(&self) -> Result<Arc<GrpcPd>> {
        let connected = self.pd.lock().clone();
        if let Some(pd) = connected {
            return Ok(pd);
        }
        let endpoints = self.directory.pd_endpoints();
        let pd = self.call(GrpcPd::connect(&endpoints, self.options.clone())).await?;
        *self.pd.lock() = Some(pd.clone());
        Ok(pd)
    }

    /// Bounds a call. After a failure, the next call connects again, to the addresses that are known by then.
    pub(crate) async fn call<T, E: Into<ClusterError>>(
        &self,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T> {
        let result = match timeout(CALL_TIMEOUT, call).await {
            Ok(result) => result.map_err(Into::into),
            Err(_) => {
                Err(ClusterError::Unavailable(format!("no PD leader answered within {CALL_TIMEOUT:?}")))
            }
        };
        if matches!(result, Err(ClusterError::Unavailable(_))) {
            *self.pd.lock() = None;
        }
        result
    }

    /// The address of every store, including removed ones, with its node.
    pub(crate) async fn store_addresses(&self) -> Result<Vec<(String, Option<NodeId>)>> {
        let stores = self.all_stores().await?;
        Ok(stores.iter().map(|store| (store.address.clone(), describe_store(store).node)).collect())
    }

    async fn all_stores(&self) -> Result<Vec<metapb::Store>> {
        Ok(self.call(self.pd().await?.get_all_stores(pdpb::GetAllStoresRequest::default())).await?.stores)
    }

    /// A member names itself as the leader only while it holds the lease, so its roster is current.
    async fn ask_leader(&self, url: String) -> Option<(String, pdpeerpb::Description)> {
        let description = self.peers.connect(&url).ok()?.describe().await.ok()?;
        (description.leader_id == description.member_id).then_some((url, description))
    }

    async fn find_leader(&self) -> Result<(String, pdpeerpb::Description)> {
        let last = self.leader_url.lock().take();
        let mut found = match last {
            Some(url) => timeout(LEADER_TIMEOUT, self.ask_leader(url)).await.ok().flatten(),
            None => None,
        };
        if found.is_none() {
            let members = self.call(self.pd().await?.members()).await?;
            let mut asked = FuturesUnordered::new();
            for url in members.into_iter().flat_map(|member| member.peer_urls) {
                asked.push(timeout(CALL_TIMEOUT, self.ask_leader(url)));
            }
            while found.is_none()
                && let Some(answer) = asked.next().await
            {
                found = answer.ok().flatten();
            }
        }
        let found = found.ok_or_else(|| ClusterError::Unavailable("PD has no leader".to_owned()))?;
        *self.leader_url.lock() = Some(found.0.clone());
        Ok(found)
    }
}

#[async_trait]
impl Link for GrpcLink {
    async fn get(&self, key: &str) -> Result<Option<(i64, Vec<u8>)>> {
        let request = etcd::RangeRequest { key: key.to_owned().into(), ..Default::default() };
        let response = self.call(self.pd().await?.range(request)).await?;
        Ok(response.kvs.first().map(|found| (found.mod_revision, found.value.to_vec())))
    }

    async fn swap(&self, key: &str, revision: i64, writes: Vec<Write>) -> Result<bool> {
        use etcd::request_op::Request;
        let operation = |(key, value): Write| {
            let key = key.into();
            let request = match value {
                Some(value) => {
                    Request::RequestPut(etcd::PutRequest { key, value: value.into(), ..Default::default() })
                }
                None => Request::RequestDeleteRange(etcd::DeleteRangeRequest { key, ..Default::default() }),
            };
            etcd::RequestOp { request: Some(request) }
        };
        let unchanged = etcd::Compare {
            result: etcd::compare::CompareResult::Equal.into(),
            target: etcd::compare::CompareTarget::Mod.into(),
            key: key.to_owned().into(),
            target_union: Some(etcd::compare::TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        let success = writes.into_iter().map(operation).collect();
        let request = etcd::TxnRequest { compare: vec![unchanged], success, failure: Vec::new() };
        Ok(self.call(self.pd().await?.txn(request)).await?.succeeded)
    }

    async fn announce(&self) -> Result<()> {
        let pd = self.pd().await?;
        let lease = *self.lease.lock();
        if let Some(id) = lease
            && self.call(pd.lease_keep_alive(etcd::LeaseKeepAliveRequest { id })).await?.ttl > 0
        {
            return Ok(());
        }
        let lease = self.call(pd.lease_grant(etcd::LeaseGrantRequest { ttl: LIVE_SECONDS, id: 0 })).await?.id;
        let key = format!("{LIVE_PREFIX}{}", self.directory.id()).into();
        self.call(pd.put(etcd::PutRequest { key, lease, ..Default::default() })).await?;
        *self.lease.lock() = Some(lease);
        Ok(())
    }

    async fn live_nodes(&self) -> Result<BTreeSet<NodeId>> {
        let (key, range_end) = (LIVE_PREFIX.into(), LIVE_PREFIX_END.into());
        let request = etcd::RangeRequest { key, range_end, ..Default::default() };
        let response = self.call(self.pd().await?.range(request)).await?;
        let node = |found: &etcd::KeyValue| -> Option<NodeId> {
            std::str::from_utf8(&found.key).ok()?.strip_prefix(LIVE_PREFIX)?.parse().ok()
        };
        Ok(response.kvs.iter().filter_map(node).collect())
    }

    async fn roster(&self) -> Result<Vec<Seat>> {
        let (_, description) = self.find_leader().await?;
        let seat = |member: &pdpeerpb::Member| Seat {
            name: member.name.clone(),
            has_run: member.instance != 0,
            is_silent: description.silent_ids.contains(&member.id),
            is_leader: member.id == description.leader_id,
        };
        Ok(description.members.iter().map(seat).collect())
    }

    async fn remove_member(&self, name: &str) -> Result<()> {
        let (url, description) = self.find_leader().await?;
        let request = pdpeerpb::ChangeRequest {
            group_id: description.group_id,
            change: Some(Change::Remove(pdpeerpb::Remove { name: name.to_owned(), id: 0 })),
            ..Default::default()
        };
        let leader = self.peers.connect(&url)?;
        let response = self.call(leader.change(request)).await?;
        match response.outcome() {
            Outcome::Done => Ok(()),
            Outcome::Refused => Err(ClusterError::Rejected(response.reason)),
            Outcome::NotLeader => Err(ClusterError::Unavailable(response.reason)),
        }
    }

    async fn stores(&self) -> Result<Vec<Store>> {
        Ok(self.all_stores().await?.iter().map(describe_store).collect())
    }

    fn deny(&self, nodes: &[NodeId]) -> Result<()> {
        Ok(deny_nodes(&self.options.security, nodes)?)
    }
}

fn describe_store(store: &metapb::Store) -> Store {
    let label = |key: &str| store.labels.iter().find(|label| label.key == key).map(|label| &*label.value);
    let state = match store.state() {
        metapb::StoreState::Tombstone => StoreState::Tombstone,
        _ if store.physically_destroyed => StoreState::Destroyed,
        metapb::StoreState::Offline => StoreState::Offline,
        metapb::StoreState::Up => StoreState::Up,
    };
    let node = label(NODE_LABEL).and_then(|id| id.parse().ok());
    Store { id: store.id, node, state, is_columnar: matches!(label("engine"), Some("tiflash" | "columnar")) }
}

pub(crate) struct TlsDoors;

#[async_trait]
impl Doors for TlsDoors {
    async fn knock(
        &self,
        address: &str,
        authorities: &[Fingerprint],
        request: &[u8],
        patience: Duration,
    ) -> Result<Vec<u8>> {
        match timeout(patience, knock(address, authorities, request)).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(DoorError::OtherCluster { .. })) => Err(ClusterError::ForeignToken(address.to_owned())),
            Ok(Err(error)) => Err(ClusterError::Unavailable(error.to_string())),
            Err(_) => Err(ClusterError::Unavailable(format!("{address} did not answer within {patience:?}"))),
        }
    }
}
