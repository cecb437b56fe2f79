//! Where the members of PD are: kept current while a client runs, and remembered in a file for its next start.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tidewater_proto::pdpb;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tonic::Request;

use super::{ChannelOptions, GrpcPd, members_by};

const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// How long a remembered address is given to reveal that it now belongs to another cluster.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// The file is text: a line with the format and the cluster ID, then one address per line.
const FILE_NAME: &str = "pd-members";
const FIRST_LINE_PREFIX: &str = "format 1 cluster ";
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The addresses at which a client looks for PD.
pub(super) struct Endpoints {
    /// From the caller. These are never dropped.
    given: parking_lot::Mutex<Vec<String>>,
    /// The members that PD listed last.
    listed: watch::Sender<Vec<String>>,
}

impl Endpoints {
    pub(super) fn new(given: &[String]) -> Self {
        Self { given: parking_lot::Mutex::new(given.to_vec()), listed: watch::Sender::default() }
    }

    pub(super) fn all(&self) -> Vec<String> {
        let mut all = self.listed.borrow().clone();
        extend_distinct(&mut all, &self.given.lock());
        all
    }

    /// Whether [`Self::all`] has more than one address. Called for every request, so it does not allocate.
    pub(super) fn has_choice(&self) -> bool {
        let (listed, given) = (self.listed.borrow(), self.given.lock());
        let mut all = listed.iter().chain(given.iter());
        all.next().is_some_and(|first| all.any(|other| other != first))
    }

    pub(super) fn add(&self, endpoints: &[String]) {
        extend_distinct(&mut self.given.lock(), endpoints);
    }

    pub(super) fn note_listed(&self, members: Vec<pdpb::Member>) {
        let urls: Vec<String> = members.into_iter().flat_map(|member| member.client_urls).collect();
        if !urls.is_empty() && *self.listed.borrow() != urls {
            self.listed.send_replace(urls);
        }
    }
}

fn extend_distinct(list: &mut Vec<String>, more: &[String]) {
    for address in more {
        if !list.contains(address) {
            list.push(address.clone());
        }
    }
}

/// Learns of new and moved members until the client is dropped. It must know them before its leader fails.
pub(super) async fn refresh(pd: Weak<GrpcPd>) {
    loop {
        sleep(REFRESH_INTERVAL).await;
        let Some(pd) = pd.upgrade() else { return };
        let Ok(connection) = pd.connection().await else { continue };
        let mut client = connection.pd.clone();
        let ask = client.get_members(Request::new(pdpb::GetMembersRequest::default()));
        let response = match timeout(REFRESH_INTERVAL, ask).await {
            Ok(Ok(response)) => response.into_inner(),
            Ok(Err(_)) | Err(_) => {
                pd.forget(&connection);
                continue;
            }
        };
        if response.header.is_some_and(|header| header.cluster_id == connection.cluster_id) {
            pd.endpoints.note_listed(response.members);
        }
    }
}

/// Returns `configured`. If none of them responds, adds the PD members that [`remember_pd_members`] has recorded in the
/// directory of a store.
pub async fn recall_pd_endpoints(
    directory: &Path,
    configured: &[String],
    options: &ChannelOptions,
) -> Vec<String> {
    let mut endpoints = configured.to_vec();
    // A store whose data was deleted belongs to no cluster.
    if !directory.join("kv").is_dir() {
        return endpoints;
    }
    let path = directory.join(FILE_NAME);
    let (cluster_id, remembered) = match read(&path) {
        Ok(content) => content,
        Err(error) => {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, file = %path.display(), "ignoring the remembered PD members");
            }
            return endpoints;
        }
    };
    let mut attempts: FuturesUnordered<_> =
        configured.iter().map(|address| members_by(options, address)).collect();
    while let Some(response) = attempts.next().await {
        if response.is_ok() {
            return endpoints;
        }
    }
    let probes = remembered.into_iter().map(|address| async move {
        let response = timeout(PROBE_TIMEOUT, members_by(options, &address)).await;
        let header = response.ok().and_then(Result::ok).and_then(|response| response.header);
        header.is_none_or(|header| header.cluster_id == cluster_id).then_some(address)
    });
    let usable: Vec<String> = join_all(probes).await.into_iter().flatten().collect();
    extend_distinct(&mut endpoints, &usable);
    endpoints
}

/// Writes a list of PD's members to `directory`, and then keeps it current for as long as `pd` exists.
pub async fn remember_pd_members(pd: &Arc<GrpcPd>, directory: &Path) {
    let cluster_id = *pd.cluster_id.get().expect("a client has connected before it is returned");
    let mut listed = pd.endpoints.listed.subscribe();
    let path = directory.join(FILE_NAME);
    // The file also shows that the directory has held a store, so it must exist before the store serves.
    record(&path, cluster_id, &mut listed).await;
    pd.network.spawn(async move {
        while listed.changed().await.is_ok() {
            record(&path, cluster_id, &mut listed).await;
        }
    });
}

async fn record(path: &Path, cluster_id: u64, listed: &mut watch::Receiver<Vec<String>>) {
    let (urls, target) = (listed.borrow_and_update().clone(), path.to_owned());
    if let Ok(Err(error)) = tokio::task::spawn_blocking(move || write(&target, cluster_id, &urls)).await {
        tracing::warn!(%error, file = %path.display(), "failed to record the PD members");
    }
}

fn read(path: &Path) -> io::Result<(u64, Vec<String>)> {
    let mut text = String::new();
    File::open(path)?.take(FILE_BYTES_MAX).read_to_string(&mut text)?;
    let mut lines = text.lines();
    let cluster_id = lines.next().and_then(|line| line.strip_prefix(FIRST_LINE_PREFIX)?.parse().ok());
    let cluster_id =
        cluster_id.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "unknown format"))?;
    Ok((cluster_id, lines.map(str::to_owned).collect()))
}

fn write(path: &Path, cluster_id: u64, urls: &[String]) -> io::Result<()> {
    if read(path).is_ok_and(|(stored_id, stored)| stored_id == cluster_id && stored == urls) {
        return Ok(());
    }
    let temporary = path.with_extension("tmp");
    let mut file = File::create(&temporary)?;
    file.write_all(format!("{FIRST_LINE_PREFIX}{cluster_id}\n{}\n", urls.join("\n")).as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, path)
}
