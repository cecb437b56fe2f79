//! The placement driver as the processes of the cluster reach it: members lead and follow, and answers get lost.
//!
//! A call goes on like `rpc`'s client: where there are several members it is made again until one of them answers, or
//! patience is over; but for the founding of the cluster, which is made again only if it certainly was not carried out.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use tidewater_proto::internal::{
    GenerationRequest, GenerationResponse, LoadReport, LoadResponse, VersionRequest, VersionResponse,
};
use tidewater_proto::{PdError, PdService, TransportError, pdpb};
use tokio::time::{Instant, sleep, timeout};

use super::Pds;
use super::watch;
use crate::life::Life;
use crate::network::{Place, TIMEOUT};
use crate::nodes::NodeBug;
use crate::sabotage::Sabotage;

/// How long one member is asked where there are others.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long several members are asked for a leader's answer.
const LEADER_PATIENCE: Duration = Duration::from_secs(12);
const RETRY_PAUSE: Duration = Duration::from_millis(30);

/// The way of one process to the driver. What a process asks for after its death is never answered.
pub(crate) struct PdLink {
    pds: Arc<Pds>,
    place: Place,
    life: Option<Life>,
    /// The member that led when it was last asked.
    leader: AtomicUsize,
    own: Option<OwnMember>,
}

/// The member in the caller's process.
struct OwnMember {
    index: usize,
    /// The last timestamp that it issued to this caller. Only a planted bug uses it.
    last: Mutex<Option<pdpb::Timestamp>>,
}

/// When a call is made again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Repeat {
    Always,
    /// Only if it was not carried out before.
    IfUndone,
}

impl PdLink {
    pub(crate) fn new(pds: Arc<Pds>, place: Place, life: Option<Life>) -> Arc<Self> {
        Arc::new(Self { pds, place, life, leader: AtomicUsize::new(0), own: None })
    }

    /// Calls only the member in the caller's process, without a network and without retries.
    pub(crate) fn direct(pds: Arc<Pds>, place: Place, life: Life, index: usize) -> Arc<Self> {
        let own = Some(OwnMember { index, last: Mutex::default() });
        Arc::new(Self { pds, place, life: Some(life), leader: AtomicUsize::new(index), own })
    }

    fn try_own_member(&self, own: &OwnMember) -> Option<pdpb::Timestamp> {
        let network = &self.pds.network;
        if self.life.as_ref().is_some_and(Life::is_over) || network.is_paused(self.place) {
            return None;
        }
        let member = self.pds.member(own.index)?;
        if !network.nodes.has(NodeBug::TimestampWithoutLease) {
            return member.try_timestamp();
        }
        // A former leader continues to issue timestamps.
        let mut last = own.last.lock();
        *last = Some(match member.is_leading() {
            true => member.try_timestamp()?,
            false => watch::timestamp(watch::bits(last.as_ref()?) + 1),
        });
        *last
    }

    async fn travel(&self, from: Place, to: Place) -> Result<(), PdError> {
        if self.own.is_some() {
            self.pds.network.until_resumed(self.place).await;
            return Ok(());
        }
        let (pause, arrives) = self.pds.draw_travel();
        sleep(pause).await;
        if !arrives {
            sleep(TIMEOUT).await;
            return Err(PdError::Transport(TransportError::Timeout));
        }
        Ok(self.pds.network.pass(from, to).await?)
    }

    /// Asks one member, and nobody else. The error tells whether the member has carried it out, as far as that is
    /// known.
    async fn ask_one<T, F>(
        &self,
        index: usize,
        (what, content): (&str, &str),
        ask: impl Fn(Arc<dyn PdService>) -> F,
    ) -> Result<T, (PdError, bool)>
    where
        F: Future<Output = Result<T, PdError>>,
    {
        let there = Place::Pd(index);
        self.travel(self.place, there).await.map_err(|error| (error, true))?;
        self.must_live().await;
        let Some((process, life)) = self.pds.hosts[index].running() else {
            return Err((TransportError::Closed.into(), true));
        };
        self.pds.network.journal.message((self.place, there), what, content.as_bytes(), String::new);
        let answer = tokio::select! {
            biased;
            () = life.ended() => Err(TransportError::Closed.into()),
            answer = ask(process.service()) => answer,
        };
        let back = self.travel(there, self.place).await;
        self.must_live().await;
        let is_undone = answer.as_ref().is_err_and(|error| *error == PdError::NotLeader);
        back.and(answer).map_err(|error| (error, is_undone))
    }

    async fn must_live(&self) {
        if let Some(life) = &self.life {
            life.must_live().await;
        }
    }

    async fn insist<T, F>(
        &self,
        repeat: Repeat,
        message: (&str, &str),
        ask: impl Fn(Arc<dyn PdService>) -> F,
    ) -> Result<T, PdError>
    where
        F: Future<Output = Result<T, PdError>>,
    {
        if let Some(own) = &self.own {
            return self.ask_one(own.index, message, &ask).await.map_err(|(error, _)| match error {
                // The member has crashed, in a run that spares the caller.
                PdError::Transport(_) => PdError::LeadershipLost,
                other => other,
            });
        }
        let asked = Instant::now();
        let count = self.pds.count();
        loop {
            let index = self.leader.load(Ordering::Relaxed) % count;
            let answer = timeout(ATTEMPT_TIMEOUT, self.ask_one(index, message, &ask)).await;
            let (error, is_undone) = match answer.unwrap_or(Err((TransportError::Timeout.into(), false))) {
                Ok(answer) => return Ok(answer),
                Err(failure) => failure,
            };
            if !matches!(error, PdError::NotLeader | PdError::LeadershipLost | PdError::Transport(_)) {
                return Err(error);
            }
            self.leader.store((index + 1) % count, Ordering::Relaxed);
            let may_repeat = repeat == Repeat::Always || is_undone;
            if count == 1 || !may_repeat || asked.elapsed() > LEADER_PATIENCE {
                return Err(match error {
                    PdError::Transport(_) => error,
                    _ => TransportError::Timeout.into(),
                });
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// A range of timestamps on its way out, as the watch sees it, or as a fault of ours makes it.
    fn give_out(&self, known: u64, last: pdpb::Timestamp, count: u32) -> pdpb::Timestamp {
        let pds = &self.pds;
        if pds.sabotage == Some(Sabotage::RepeatTimestamps) && known > 0 && pds.chance(0.05) {
            return watch::timestamp(known);
        }
        pds.watch.note(known, &last, count);
        last
    }
}

macro_rules! forward {
    ($($name:ident($($argument:ident: $type:ty)?) -> $answer:ty, $repeat:expr;)*) => {
        #[async_trait]
        impl PdService for PdLink {
            async fn timestamps(&self, count: u32) -> Result<pdpb::Timestamp, PdError> {
                let known = self.pds.watch.highest();
                let content = count.to_string();
                let message = ("timestamps", &*content);
                self.insist(Repeat::Always, message, async |driver: Arc<dyn PdService>| {
                    Ok(self.give_out(known, driver.timestamps(count).await?, count))
                }).await
            }

            fn try_timestamp(&self) -> Option<pdpb::Timestamp> {
                let known = self.pds.watch.highest();
                Some(self.give_out(known, self.try_own_member(self.own.as_ref()?)?, 1))
            }

            async fn note_generation(&self, request: GenerationRequest) -> Result<GenerationResponse, PdError> {
                if self.pds.ignores_generations.load(Ordering::Relaxed) {
                    return Ok(GenerationResponse::default());
                }
                let content = format!("{request:?}");
                self.insist(Repeat::Always, ("note_generation", &content), async |driver: Arc<dyn PdService>| {
                    driver.note_generation(request.clone()).await
                }).await
            }

            $(async fn $name(&self $(, $argument: $type)?) -> Result<$answer, PdError> {
                let content = format!("{:?}", ($(&$argument,)?));
                self.insist($repeat, (stringify!($name), &content), async |driver: Arc<dyn PdService>| {
                    driver.$name($($argument.clone())?).await
                }).await
            })*
        }
    };
}

/// Passes the methods that every simulated link forwards unchanged to a macro.
macro_rules! with_pd_methods {
    ($then:ident) => {
        $then! {
            get_region(request: pdpb::GetRegionRequest) -> pdpb::GetRegionResponse, Repeat::Always;
            get_prev_region(request: pdpb::GetRegionRequest) -> pdpb::GetRegionResponse, Repeat::Always;
            get_region_by_id(request: pdpb::GetRegionByIdRequest) -> pdpb::GetRegionResponse, Repeat::Always;
            scan_regions(request: pdpb::ScanRegionsRequest) -> pdpb::ScanRegionsResponse, Repeat::Always;
            get_store(request: pdpb::GetStoreRequest) -> pdpb::GetStoreResponse, Repeat::Always;
            get_all_stores(request: pdpb::GetAllStoresRequest) -> pdpb::GetAllStoresResponse, Repeat::Always;
            put_store(request: pdpb::PutStoreRequest) -> pdpb::PutStoreResponse, Repeat::Always;
            store_heartbeat(request: pdpb::StoreHeartbeatRequest) -> pdpb::StoreHeartbeatResponse, Repeat::Always;
            cluster_version(request: VersionRequest) -> VersionResponse, Repeat::Always;
            report_load(request: LoadReport) -> LoadResponse, Repeat::Always;
            is_bootstrapped() -> bool, Repeat::Always;
            bootstrap(request: pdpb::BootstrapRequest) -> pdpb::BootstrapResponse, Repeat::IfUndone;
            alloc_id(count: u32) -> u64, Repeat::Always;
            region_heartbeat(request: pdpb::RegionHeartbeatRequest) -> pdpb::RegionHeartbeatResponse, Repeat::Always;
            ask_batch_split(request: pdpb::AskBatchSplitRequest) -> pdpb::AskBatchSplitResponse, Repeat::Always;
            report_batch_split(request: pdpb::ReportBatchSplitRequest)
                -> pdpb::ReportBatchSplitResponse, Repeat::Always;
            set_rule_group(request: pdpb::SetRuleGroupRequest) -> pdpb::SetRuleGroupResponse, Repeat::Always;
            scatter_region(request: pdpb::ScatterRegionRequest) -> pdpb::ScatterRegionResponse, Repeat::Always;
            get_operator(request: pdpb::GetOperatorRequest) -> pdpb::GetOperatorResponse, Repeat::Always;
            get_gc_safe_point(request: pdpb::GetGcSafePointRequest) -> pdpb::GetGcSafePointResponse, Repeat::Always;
            update_gc_safe_point(request: pdpb::UpdateGcSafePointRequest)
                -> pdpb::UpdateGcSafePointResponse, Repeat::Always;
            update_service_gc_safe_point(request: pdpb::UpdateServiceGcSafePointRequest)
                -> pdpb::UpdateServiceGcSafePointResponse, Repeat::Always;
        }
    };
}

pub(crate) use with_pd_methods;

with_pd_methods!(forward);
