//! What clients make of stores that come and go.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tidewater_proto::{StoreConnector, StoreRequest, StoreResponse, StoreService, TransportError, kvrpcpb};
use tidewater_rpc::{ChannelOptions, GrpcConnector, RpcServer, Security, store_routes};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::runtime::{Builder, Runtime};
use tokio_util::sync::CancellationToken;

use crate::cluster::reserved_address;
use crate::waiting::{TIMEOUT, attempts, crash, with_stopped_clock};

/// Answers a get with its key, after as many milliseconds as its version says.
struct Echo;

#[async_trait]
impl StoreService for Echo {
    async fn call(&self, request: StoreRequest) -> Result<StoreResponse, TransportError> {
        let StoreRequest::Get(get) = request else { return Err(TransportError::Closed) };
        if get.version > 0 {
            tokio::time::sleep(Duration::from_millis(get.version)).await;
        }
        Ok(StoreResponse::Get(kvrpcpb::GetResponse { value: get.key, ..Default::default() }))
    }
}

async fn serve(address: &str, stop: &CancellationToken) -> (String, tokio::task::JoinHandle<()>) {
    let server = RpcServer::bind(address, Security::default()).await.unwrap();
    let address = server.local_addr().unwrap().to_string();
    let stop = stop.clone();
    let running = tokio::spawn(async move { server.run(store_routes(Arc::new(Echo)), stop).await.unwrap() });
    (address, running)
}

async fn get(store: &dyn StoreService, key: &str, delay_ms: u64) -> Result<Bytes, TransportError> {
    let get = kvrpcpb::GetRequest { key: key.to_owned().into(), version: delay_ms, ..Default::default() };
    match store.call(StoreRequest::Get(get)).await? {
        StoreResponse::Get(answer) => Ok(answer.value),
        other => panic!("another answer: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_find_their_askers_in_any_order() {
    let stop = CancellationToken::new();
    let (address, _) = serve("127.0.0.1:0", &stop).await;
    let store = GrpcConnector::new(ChannelOptions::default()).connect(&address).await.unwrap();
    let asked = (0..500u64).map(|index| {
        let store = store.clone();
        tokio::spawn(async move {
            let key = format!("key {index}");
            assert_eq!(get(&*store, &key, (index * 7) % 40).await.unwrap(), key);
        })
    });
    for each in asked.collect::<Vec<_>>() {
        each.await.unwrap();
    }
    stop.cancel();
}

#[tokio::test]
async fn a_server_that_stops_answers_what_was_asked_and_waits_for_nobody() {
    let stop = CancellationToken::new();
    let (address, running) = serve("127.0.0.1:0", &stop).await;
    let store = GrpcConnector::new(ChannelOptions::default()).connect(&address).await.unwrap();
    assert_eq!(get(&*store, "before", 0).await.unwrap(), "before");
    let asked = {
        let store = store.clone();
        tokio::spawn(async move { get(&*store, "under way", 200).await })
    };
    with_stopped_clock(async {
        // This round trip lets the spawned request reach the server.
        assert_eq!(get(&*store, "beside it", 0).await.unwrap(), "beside it");
        stop.cancel();
        // Where its regions are now, for example.
        assert_eq!(get(&*store, "a moment later", 0).await.unwrap(), "a moment later");
    })
    .await;
    assert_eq!(asked.await.unwrap().unwrap(), "under way");
    // Once the server takes no more commands, it ends although the client keeps its stream open.
    tokio::time::sleep(Duration::from_millis(500)).await;
    with_stopped_clock(running).await.unwrap();
}

/// A server on a runtime of its own, which ends at once and with everything, as a process does.
fn serve_apart(address: &str) -> (String, Runtime) {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (address, _) = runtime.block_on(serve(address, &CancellationToken::new()));
    (address, runtime)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_waits_for_a_store_that_goes_is_told_and_finds_it_when_it_is_back() {
    let (address, process) = tokio::task::spawn_blocking(|| serve_apart(&reserved_address())).await.unwrap();
    let connector = GrpcConnector::new(ChannelOptions::default());
    let store = connector.connect(&address).await.unwrap();
    assert_eq!(get(&*store, "one", 0).await.unwrap(), "one");
    let waiting = {
        let store = store.clone();
        tokio::spawn(async move { get(&*store, "never", 600_000).await })
    };
    tokio::time::sleep(Duration::from_millis(50)).await;
    crash(process);
    let lost =
        tokio::time::timeout(Duration::from_secs(50), waiting).await.expect("the request fails").unwrap();
    assert!(lost.is_err());
    assert!(get(&*store, "gone", 0).await.is_err());
    let (_, process) = tokio::task::spawn_blocking(move || serve_apart(&address)).await.unwrap();
    let mut back = Err(TransportError::Closed);
    for _ in attempts() {
        back = get(&*store, "back", 0).await;
        if back.is_ok() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(back.unwrap(), "back");
    crash(process);
}

#[tokio::test]
async fn an_answer_that_takes_too_long_is_given_up() {
    let stop = CancellationToken::new();
    let (address, _) = serve("127.0.0.1:0", &stop).await;
    let options = ChannelOptions { request_timeout: Duration::from_millis(50), ..ChannelOptions::default() };
    let store = GrpcConnector::new(options).connect(&address).await.unwrap();
    assert_eq!(get(&*store, "slow", 600_000).await, Err(TransportError::Timeout));
    assert_eq!(with_stopped_clock(get(&*store, "quick", 0)).await.unwrap(), "quick");
    stop.cancel();
}

/// Takes connections and says nothing, as a process that was stopped does.
async fn stay_silent(address: &str) -> (String, tokio::task::JoinHandle<()>) {
    let listener = tokio::net::TcpListener::bind(address).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let silent = tokio::spawn(async move {
        let mut held = Vec::new();
        while let Ok((stream, _)) = listener.accept().await {
            held.push(stream);
        }
    });
    (address, silent)
}

#[tokio::test]
async fn a_store_that_says_nothing_is_given_up_soon_and_found_when_it_is_back() {
    let (address, silent) = stay_silent(&reserved_address()).await;
    let store = GrpcConnector::new(ChannelOptions::default()).connect(&address).await.unwrap();
    let asked = tokio::time::Instant::now();
    let both = async {
        tokio::join!(get(&*store, "a command", 0), store.call(StoreRequest::Coprocessor(Default::default())))
    };
    // The probe takes under two seconds; HTTP/2 keep-alive would take thirteen.
    let (command, fragment) = tokio::time::timeout(Duration::from_secs(12), both).await.unwrap();
    assert!(matches!(command, Err(TransportError::Unreachable { .. })), "{command:?}");
    assert!(matches!(fragment, Err(TransportError::Unreachable { .. })), "{fragment:?}");
    // From now on nobody waits.
    assert!(with_stopped_clock(get(&*store, "another", 0)).await.is_err());
    silent.abort();
    let _ = silent.await;
    let stop = CancellationToken::new();
    serve(&address, &stop).await;
    let mut back = Err(TransportError::Closed);
    while back.is_err() && asked.elapsed() < TIMEOUT {
        tokio::time::sleep(Duration::from_millis(20)).await;
        back = get(&*store, "back", 0).await;
    }
    assert_eq!(back.unwrap(), "back");
    stop.cancel();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_that_lives_may_take_its_time() {
    let stop = CancellationToken::new();
    let (address, _) = serve("127.0.0.1:0", &stop).await;
    let store = GrpcConnector::new(ChannelOptions::default()).connect(&address).await.unwrap();
    assert_eq!(get(&*store, "slow", 2_500).await.unwrap(), "slow");
    stop.cancel();
}

/// A frame of HTTP/2.
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let len = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&len[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

#[tokio::test]
async fn calls_that_are_given_up_at_once_do_not_end_the_connection() {
    let (headers, reset, settings, ping, go_away) = (1, 3, 4, 6, 7);
    let stop = CancellationToken::new();
    let (address, _) = serve("127.0.0.1:0", &stop).await;
    let mut sent = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    sent.extend(frame(settings, 0, 0, &[]));
    for index in 0..200 {
        let stream = 2 * index + 1;
        // `POST http /`, complete; then: cancelled.
        sent.extend(frame(headers, 0b101, stream, &[0x83, 0x86, 0x84]));
        sent.extend(frame(reset, 0, stream, &8u32.to_be_bytes()));
    }
    sent.extend(frame(ping, 0, 0, &[7; 8]));
    let mut connection = tokio::net::TcpStream::connect(&address).await.unwrap();
    connection.write_all(&sent).await.unwrap();
    loop {
        let mut head = [0; 9];
        connection.read_exact(&mut head).await.expect("the server hangs up");
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        connection.read_exact(&mut payload).await.unwrap();
        assert_ne!(head[3], go_away, "{}", String::from_utf8_lossy(&payload));
        if head[3] == ping {
            break;
        }
    }
    stop.cancel();
}
