//! The methods of the larger services, by their names in the protocol.

use std::sync::Arc;

use tidewater_proto::etcdserverpb::{kv_server::Kv, lease_server::Lease};
use tidewater_proto::keyspacepb::keyspace_server::Keyspace;
use tidewater_proto::pdpb::pd_server::Pd;
use tidewater_proto::tikvpb::tikv_server::Tikv;
use tonic::service::Routes;

use super::methods::{Methods, route_methods};
use super::pd::PdEndpoint;
use super::store::StoreServer;
use crate::MESSAGE_BYTES_MAX;

/// gRPC's default limit, for services whose requests are small.
const SMALL_REQUEST_BYTES_MAX: usize = 4 << 20;

pub(super) fn add_store(routes: &mut Routes, service: &Arc<StoreServer>) {
    let methods = Methods {
        routes,
        name: "tikvpb.Tikv",
        service: service.clone(),
        request_bytes_max: MESSAGE_BYTES_MAX,
    };
    route_methods!(methods, Tikv {
        unary KvGet kv_get;
        unary KvScan kv_scan;
        unary KvPrewrite kv_prewrite;
        unary KvPessimisticLock kv_pessimistic_lock;
        unary KVPessimisticRollback kv_pessimistic_rollback;
        unary KvTxnHeartBeat kv_txn_heart_beat;
        unary KvCheckTxnStatus kv_check_txn_status;
        unary KvCheckSecondaryLocks kv_check_secondary_locks;
        unary KvCommit kv_commit;
        unary KvCleanup kv_cleanup;
        unary KvBatchGet kv_batch_get;
        unary KvBatchRollback kv_batch_rollback;
        unary KvScanLock kv_scan_lock;
        unary KvResolveLock kv_resolve_lock;
        unary KvGC kv_gc;
        unary KvDeleteRange kv_delete_range;
        unary RawGet raw_get;
        unary RawBatchGet raw_batch_get;
        unary RawPut raw_put;
        unary RawBatchPut raw_batch_put;
        unary RawDelete raw_delete;
        unary RawBatchDelete raw_batch_delete;
        unary RawScan raw_scan;
        unary RawDeleteRange raw_delete_range;
        unary RawBatchScan raw_batch_scan;
        unary RawGetKeyTTL raw_get_key_ttl;
        unary RawCompareAndSwap raw_compare_and_swap;
        unary RawChecksum raw_checksum;
        unary UnsafeDestroyRange unsafe_destroy_range;
        unary Coprocessor coprocessor;
        unary SplitRegion split_region;
        unary MvccGetByKey mvcc_get_by_key;
        unary GetStoreSafeTS get_store_safe_ts;
        unary GetLockWaitInfo get_lock_wait_info;
        streaming BatchCommands batch_commands;
    });
}

pub(super) fn add_pd(routes: &mut Routes, service: &Arc<PdEndpoint>) {
    let methods =
        Methods { routes, name: "pdpb.PD", service: service.clone(), request_bytes_max: MESSAGE_BYTES_MAX };
    route_methods!(methods, Pd {
        unary GetClusterInfo get_cluster_info;
        unary GetMembers get_members;
        streaming Tso tso;
        unary Bootstrap bootstrap;
        unary IsBootstrapped is_bootstrapped;
        unary AllocID alloc_id;
        unary GetStore get_store;
        unary PutStore put_store;
        unary GetAllStores get_all_stores;
        unary StoreHeartbeat store_heartbeat;
        streaming RegionHeartbeat region_heartbeat;
        unary GetRegion get_region;
        unary GetPrevRegion get_prev_region;
        unary GetRegionByID get_region_by_id;
        unary ScanRegions scan_regions;
        unary BatchScanRegions batch_scan_regions;
        unary AskBatchSplit ask_batch_split;
        unary ReportBatchSplit report_batch_split;
        unary ScatterRegion scatter_region;
        unary GetOperator get_operator;
        unary SetRuleGroup set_rule_group;
        unary SplitRegions split_regions;
        unary SplitAndScatterRegions split_and_scatter_regions;
        unary GetGCSafePoint get_gc_safe_point;
        unary UpdateGCSafePoint update_gc_safe_point;
        unary UpdateServiceGCSafePoint update_service_gc_safe_point;
        unary GetClusterConfig get_cluster_config;
        unary GetGCState get_gc_state;
        unary GetAllKeyspacesGCStates get_all_keyspaces_gc_states;
        unary AdvanceTxnSafePoint advance_txn_safe_point;
        unary AdvanceGCSafePoint advance_gc_safe_point;
        unary SetGCBarrier set_gc_barrier;
        unary DeleteGCBarrier delete_gc_barrier;
        unary SetGlobalGCBarrier set_global_gc_barrier;
        unary DeleteGlobalGCBarrier delete_global_gc_barrier;
        unary GetMinTS get_min_ts;
    });
}

pub(super) fn add_keys(routes: &mut Routes, service: &Arc<PdEndpoint>) {
    let methods = Methods {
        routes,
        name: "keyspacepb.Keyspace",
        service: service.clone(),
        request_bytes_max: SMALL_REQUEST_BYTES_MAX,
    };
    route_methods!(methods, Keyspace {
        unary LoadKeyspace load_keyspace;
        unary GetAllKeyspaces get_all_keyspaces;
        unary CreateKeyspace create_keyspace;
    });
    let methods = Methods {
        routes,
        name: "etcdserverpb.KV",
        service: service.clone(),
        request_bytes_max: SMALL_REQUEST_BYTES_MAX,
    };
    route_methods!(methods, Kv {
        unary Range range;
        unary Put put;
        unary DeleteRange delete_range;
        unary Txn txn;
        unary Compact compact;
    });
    let methods = Methods {
        routes,
        name: "etcdserverpb.Lease",
        service: service.clone(),
        request_bytes_max: SMALL_REQUEST_BYTES_MAX,
    };
    route_methods!(methods, Lease {
        unary LeaseGrant lease_grant;
        unary LeaseRevoke lease_revoke;
        streaming LeaseKeepAlive lease_keep_alive;
        unary LeaseTimeToLive lease_time_to_live;
        unary LeaseLeases lease_leases;
    });
}
