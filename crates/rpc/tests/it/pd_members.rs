//! Three members of a placement driver behind sockets: clients do not notice when the leader dies, but for the wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidewater_pd::{Member, MemberConfig, MemoryStorage};
use tidewater_proto::etcdserverpb::{self as etcd, kv_client::KvClient, lease_client::LeaseClient};
use tidewater_proto::internal::VersionRequest;
use tidewater_proto::pdpb::pd_client::PdClient;
use tidewater_proto::{PdService, metapb, pdpb};
use tidewater_raft::MemoryDevice;
use tidewater_rpc::internal::{recall_pd_endpoints, remember_pd_members};
use tidewater_rpc::{
    ChannelOptions, GrpcPd, GrpcPeerConnector, RpcServer, Security, pd_leader_pages, pd_member_routes,
};
use tidewater_types::clock::SystemClock;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request};

use crate::cluster::{channel, reserved_address, show_logs};
use crate::waiting::{attempts, crash};

/// A member on threads of its own, which end with all its tasks and connections when it is killed.
struct Host {
    address: String,
    config: MemberConfig,
    storage: Arc<MemoryStorage>,
    device: Arc<MemoryDevice>,
    running: Option<(Arc<Member>, Runtime)>,
}

impl Host {
    async fn boot(&mut self) {
        let (config, storage, device) = (self.config.clone(), self.storage.clone(), self.device.clone());
        let address = self.address.clone();
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let opened = runtime.spawn(async move {
            let server = RpcServer::bind(&address, Security::default()).await.unwrap();
            let connector = Arc::new(GrpcPeerConnector::new(ChannelOptions::default()));
            let member =
                Member::open(config, storage, device, connector, Arc::new(SystemClock)).await.unwrap();
            let mut routes = pd_member_routes(member.clone(), member.clone(), ChannelOptions::default());
            let leading = member.clone();
            let pages = tidewater_pd_http::pages(move || leading.driver());
            let router = routes.axum_router_mut();
            *router = std::mem::take(router).merge(pd_leader_pages(pages, member.clone()));
            tokio::spawn(server.run(routes, CancellationToken::new()));
            member
        });
        self.running = Some((opened.await.unwrap(), runtime));
    }

    fn kill(&mut self) {
        if let Some((_, runtime)) = self.running.take() {
            crash(runtime);
        }
    }

    fn is_leading(&self) -> bool {
        self.running.as_ref().is_some_and(|(member, _)| member.is_leading())
    }
}

struct Hosts(Vec<Host>);

impl Hosts {
    async fn start(count: usize) -> Self {
        show_logs();
        let addresses: Vec<_> = (0..count).map(|_| reserved_address()).collect();
        let initial: BTreeMap<_, _> = (0..)
            .zip(&addresses)
            .map(|(index, at)| (format!("pd-{index}"), format!("http://{at}")))
            .collect();
        let mut hosts = Self(Vec::new());
        for (index, address) in addresses.into_iter().enumerate() {
            let mut config = MemberConfig::alone(format!("pd-{index}"), format!("http://{address}"));
            config.initial_cluster = initial.clone();
            let mut host =
                Host { address, config, storage: Arc::default(), device: Arc::default(), running: None };
            host.boot().await;
            hosts.0.push(host);
        }
        hosts
    }

    fn urls(&self) -> Vec<String> {
        self.0.iter().map(|host| format!("http://{}", host.address)).collect()
    }

    async fn leader(&self) -> usize {
        for _ in attempts() {
            if let Some(leader) = self.0.iter().position(Host::is_leading) {
                return leader;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("nobody leads");
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        self.0.iter_mut().for_each(Host::kill);
    }
}

fn region_report(version: u64) -> pdpb::RegionHeartbeatRequest {
    let peer = metapb::Peer { id: 3, store_id: 1, ..Default::default() };
    let region = metapb::Region {
        id: 2,
        region_epoch: Some(metapb::RegionEpoch { conf_ver: 1, version }),
        peers: vec![peer],
        ..Default::default()
    };
    pdpb::RegionHeartbeatRequest { region: Some(region), leader: Some(peer), ..Default::default() }
}

fn put_store(id: u64) -> pdpb::PutStoreRequest {
    let store = metapb::Store { id, address: format!("store-{id}"), ..Default::default() };
    pdpb::PutStoreRequest { store: Some(store), ..Default::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_do_not_notice_that_the_leader_dies() {
    const ROUNDS: u64 = 4;
    let mut hosts = Hosts::start(3).await;
    let pd = GrpcPd::connect(&hosts.urls(), ChannelOptions::default()).await.unwrap();
    let founding = pdpb::BootstrapRequest {
        store: put_store(1).store,
        region: region_report(0).region,
        ..Default::default()
    };
    pd.bootstrap(founding).await.unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let (mut clients, mut progress) = (Vec::new(), Vec::new());
    for number in 0..3u64 {
        let (completed, receiver) = tokio::sync::watch::channel(0);
        progress.push(receiver);
        let (pd, stop) = (pd.clone(), stop.clone());
        clients.push(tokio::spawn(async move {
            let (mut last, mut last_id, mut calls) = ((0, 0), 0, 0u64);
            while !stop.load(Ordering::Relaxed) {
                let taken = pd.timestamps(2).await.expect("a timestamp");
                assert!((taken.physical, taken.logical - 1) > last);
                last = (taken.physical, taken.logical);
                let id = pd.alloc_id(1).await.expect("an id");
                assert!(id > last_id);
                last_id = id;
                calls += 1;
                let store = 10 + number * 1_000_000 + calls;
                pd.put_store(put_store(store)).await.expect("a write");
                let found =
                    pd.get_store(pdpb::GetStoreRequest { store_id: store, ..Default::default() }).await;
                found.expect("what was written is there");
                if number == 0 {
                    pd.region_heartbeat(region_report(calls)).await.expect("a heart beat");
                }
                completed.send_replace(calls);
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            calls
        }));
    }
    for _ in 0..ROUNDS {
        for client in &mut progress {
            let before = *client.borrow();
            client.wait_for(|calls| *calls > before + 2).await.expect("the client is running");
        }
        let leader = hosts.leader().await;
        hosts.0[leader].kill();
        let successor = hosts.leader().await;
        assert_ne!(successor, leader);
        pd.alloc_id(1).await.expect("an id");
        hosts.0[leader].boot().await;
    }
    stop.store(true, Ordering::Relaxed);
    for client in clients {
        assert!(client.await.unwrap() > ROUNDS);
    }
}

async fn http(address: &str, method: &str, path: &str) -> String {
    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let request = format!("{method} {path} HTTP/1.1\r\nHost: pd\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_name_the_leader_and_refuse_what_only_it_knows() {
    let hosts = Hosts::start(3).await;
    let leader = hosts.leader().await;
    let pd = GrpcPd::connect(&hosts.urls(), ChannelOptions::default()).await.unwrap();
    let cluster_id = pd.cluster_id().await.unwrap();
    let header = Some(pdpb::RequestHeader { cluster_id, ..Default::default() });
    let follower = (leader + 1) % 3;
    let address = hosts.0[follower].address.clone();
    let mut client = PdClient::new(channel(&address).await);
    let mut members = pdpb::GetMembersResponse::default();
    for _ in attempts() {
        // Each tells the others where clients find it, soon after it has started.
        members = client.get_members(Request::new(Default::default())).await.unwrap().into_inner();
        if members.members.iter().all(|member| !member.client_urls.is_empty()) && members.leader.is_some() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(members.header.unwrap().cluster_id, cluster_id);
    assert_eq!(members.members.len(), 3);
    assert_eq!(members.leader.unwrap().client_urls, [format!("http://{}", hosts.0[leader].address)]);
    // Public clients look for these words, and for the leader after them.
    let refused =
        client.alloc_id(Request::new(pdpb::AllocIdRequest { header: header.clone(), count: 1 })).await;
    let status = refused.unwrap_err();
    assert!(status.code() == Code::Unavailable && status.message().starts_with("not leader"), "{status}");
    let ask = pdpb::TsoRequest { header, count: 1, ..Default::default() };
    let stream = client.tso(Request::new(futures::stream::iter([ask]))).await;
    let status = match stream {
        Ok(stream) => stream.into_inner().message().await.unwrap_err(),
        Err(status) => status,
    };
    assert!(status.code() == Code::Unavailable && status.message().starts_with("not leader"), "{status}");
    // Over HTTP: browsers are sent on, and members are listed by any.
    let sent_on = http(&address, "GET", "/pd/api/v1/stores?x=1").await;
    let there = format!("location: http://{}/pd/api/v1/stores?x=1", hosts.0[leader].address);
    assert!(sent_on.starts_with("HTTP/1.1 307") && sent_on.contains(&there), "{sent_on}");
    let listed = http(&address, "GET", "/pd/api/v1/members").await;
    assert!((0..3).all(|index| listed.contains(&format!("\"name\":\"pd-{index}\""))), "{listed}");
    let refused = http(&address, "DELETE", "/pd/api/v1/members/name/pd-9").await;
    assert!(refused.starts_with("HTTP/1.1 400") && refused.contains("no such member"), "{refused}");
    let third = (leader + 2) % 3;
    let removed = http(&address, "DELETE", &format!("/pd/api/v1/members/name/pd-{third}")).await;
    assert!(removed.starts_with("HTTP/1.1 200"), "{removed}");
    let (member, _) = hosts.0[third].running.as_ref().unwrap();
    let failure = tokio::time::timeout(Duration::from_secs(30), member.failed()).await.unwrap();
    assert!(failure.to_string().contains("was removed"), "{failure}");
    pd.put_store(put_store(5)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_etcd_may_ask_any_member() {
    let hosts = Hosts::start(3).await;
    let leader = hosts.leader().await;
    let mut followers = Vec::new();
    for index in (0..3).filter(|index| *index != leader) {
        let address = &hosts.0[index].address;
        // Until it has heard who leads, and where that one is, it sends clients on.
        while !http(address, "GET", "/pd/api/v1/leader").await.contains("\"client_urls\":[\"http://") {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        followers.push(channel(address).await);
    }
    let put = etcd::PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
    KvClient::new(followers[0].clone()).put(put).await.unwrap();
    let get = etcd::RangeRequest { key: "k".into(), ..Default::default() };
    let found = KvClient::new(followers[1].clone()).range(get).await.unwrap().into_inner();
    assert_eq!(found.kvs[0].value, "v");
    let grant = etcd::LeaseGrantRequest { ttl: 60, ..Default::default() };
    let lease = LeaseClient::new(followers[0].clone()).lease_grant(grant).await.unwrap().into_inner();
    assert_eq!(lease.ttl, 60);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_member_is_not_shown_as_well() {
    let mut hosts = Hosts::start(3).await;
    let leader = hosts.leader().await;
    let (asked, victim) = (hosts.0[leader].address.clone(), (leader + 1) % 3);
    let wait_for_dead = async |expected: &[String]| {
        for _ in attempts() {
            let answer = http(&asked, "GET", "/pd/api/v1/health").await;
            let (_, body) = answer.split_once("\r\n\r\n").unwrap();
            let members: Vec<serde_json::Value> = serde_json::from_str(body).unwrap();
            let dead = members.iter().filter(|member| member["health"] == false);
            if dead.map(|member| member["name"].as_str().unwrap()).eq(expected) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("the dead members are never {expected:?}");
    };
    wait_for_dead(&[]).await;
    hosts.0[victim].kill();
    wait_for_dead(&[format!("pd-{victim}")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_version_rises_only_while_every_member_responds() {
    let mut hosts = Hosts::start(3).await;
    let pd = GrpcPd::connect(&hosts.urls(), ChannelOptions::default()).await.unwrap();
    let follower = (hosts.leader().await + 1) % 3;
    hosts.0[follower].kill();
    let raise = VersionRequest { raise_to: "0.2".to_owned(), ..Default::default() };
    let refusal = pd.cluster_version(raise.clone()).await.unwrap_err().to_string();
    assert!(refusal.contains(&format!("PD member pd-{follower} is down")), "{refusal}");
    hosts.0[follower].boot().await;
    for _ in attempts() {
        if pd.cluster_version(raise.clone()).await.is_ok() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let refusal = pd.put_store(put_store(1)).await.unwrap_err().to_string();
    assert!(refusal.contains("but not 0.2"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_follows_a_member_that_moves_and_remembers_it() {
    let mut hosts = Hosts::start(3).await;
    let (directory, options) = (tempfile::tempdir().unwrap(), ChannelOptions::default());
    hosts.leader().await;
    let pd =
        GrpcPd::wait_for(&hosts.urls(), options.clone(), &CancellationToken::new()).await.unwrap().unwrap();
    std::fs::create_dir(directory.path().join("kv")).unwrap();
    remember_pd_members(&pd, directory.path()).await;
    assert!(directory.path().join("pd-members").exists());
    let old_url = hosts.urls()[..1].to_vec();
    let host = &mut hosts.0[0];
    host.kill();
    host.address = reserved_address();
    host.config.peer_urls = vec![format!("http://{}", host.address)];
    host.config.client_urls.clone_from(&host.config.peer_urls);
    host.boot().await;
    let mut recalled = Vec::new();
    for _ in attempts() {
        recalled = recall_pd_endpoints(directory.path(), &old_url, &options).await;
        if recalled[1..] == hosts.urls() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(recalled, [old_url.clone(), hosts.urls()].concat());
    GrpcPd::connect(&recalled, options.clone()).await.unwrap().alloc_id(1).await.unwrap();

    // The memory counts only for a store with data whose configured members do not respond.
    let live_url = hosts.urls()[1..2].to_vec();
    assert_eq!(recall_pd_endpoints(directory.path(), &live_url, &options).await, live_url);
    std::fs::remove_dir(directory.path().join("kv")).unwrap();
    assert_eq!(recall_pd_endpoints(directory.path(), &old_url, &options).await, old_url);

    // Addresses that now belong to another cluster are left out, and a damaged file is ignored.
    let other = tempfile::tempdir().unwrap();
    std::fs::create_dir(other.path().join("kv")).unwrap();
    for content in [format!("format 1 cluster 1\n{}\n", hosts.urls()[1]), "\0".repeat(100)] {
        std::fs::write(other.path().join("pd-members"), content).unwrap();
        for _ in attempts() {
            recalled = recall_pd_endpoints(other.path(), &old_url, &options).await;
            if recalled == old_url {
                break;
            }
        }
        assert_eq!(recalled, old_url);
    }
}
