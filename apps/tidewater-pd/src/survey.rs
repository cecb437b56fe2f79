//! Reading the state of a stopped placement driver, without listening.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use tidewater_pd::{FileStorage, Member, PdConfig, PlacementDriver, StoreState};
use tidewater_proto::PdService;
use tidewater_proto::internal::{ClusterVersion, VersionRequest};
use tidewater_raft::FileDevice;
use tidewater_rpc::{ChannelOptions, GrpcPeerConnector};
use tidewater_types::clock::SystemClock;
use tokio::time::{Instant, sleep, timeout};

use crate::Settings;

/// For the only member to elect itself, and for its tasks to release its files.
const TIMEOUT: Duration = Duration::from_secs(30);

/// What a placement driver without other members knows about its cluster.
#[derive(Debug)]
#[non_exhaustive]
pub struct Survey {
    /// The active cluster version.
    pub version: ClusterVersion,
    /// The number of stores that have not been removed.
    pub store_count: usize,
}

/// Opens the existing data of `settings` as an ordinary start would, and closes it again. A standalone server's data
/// stays standalone. Returns `None` if there are other members.
pub async fn survey(settings: &Settings) -> anyhow::Result<Option<Survey>> {
    let is_member = FileStorage::verify(&settings.data_dir)?.is_member();
    let storage = Arc::new(FileStorage::open(&settings.data_dir)?);
    let surveyed = match is_member {
        true => survey_member(settings, storage.clone()).await,
        false => {
            let driver = PlacementDriver::open(PdConfig::default(), storage.clone(), Arc::new(SystemClock))?;
            read(&driver).await.map(Some)
        }
    };
    released(storage).await?;
    surveyed
}

async fn survey_member(settings: &Settings, storage: Arc<FileStorage>) -> anyhow::Result<Option<Survey>> {
    let device = Arc::new(FileDevice::open(settings.data_dir.join("raft"))?);
    let connector = Arc::new(GrpcPeerConnector::new(ChannelOptions::default()));
    let config = settings.member(&settings.client_urls, &settings.client_urls)?;
    let member = Member::open(config, storage, device.clone(), connector, Arc::new(SystemClock)).await?;
    let surveyed = async {
        timeout(TIMEOUT, member.ready()).await.context("the placement driver did not start")??;
        match member.driver().filter(|_| member.description().members.len() == 1) {
            Some(driver) => read(&driver).await.map(Some),
            None => Ok(None),
        }
    }
    .await;
    member.stop().await;
    drop(member);
    released(device).await?;
    surveyed
}

async fn read(driver: &PlacementDriver) -> anyhow::Result<Survey> {
    let version = driver.cluster_version(VersionRequest::default()).await?.active_version();
    let store_count = driver.stores().iter().filter(|store| store.state != StoreState::Tombstone).count();
    Ok(Survey { version, store_count })
}

/// Background tasks can outlive their owner for a moment, and keep its directory locked.
async fn released<T>(files: Arc<T>) -> anyhow::Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while Arc::strong_count(&files) > 1 {
        ensure!(Instant::now() < deadline, "the placement driver did not close its files");
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}
