//! Items that only other Tidewater crates use. They are not part of the stable API.

use tidewater_proto::PdError;
use tidewater_proto::internal::{LoadReport, LoadResponse};

use crate::PlacementDriver;
pub use crate::driver::schedulers::SchedulerControl;
pub use crate::replica::rebuild::{Rebuild, RebuildError, StoreSummary};
pub use crate::schedule::SchedulerId;
pub use crate::status::{
    ClusterStatus, Liveness, MemberStatus, RegionSet, RegionSummary, StopVerdict, StoreStatus,
};
pub use crate::storage::copy_log;

/// Reports load to a driver as if a member were running it, for models of a cluster. Also returns the member that
/// should lead instead, if any.
pub fn report_load_to_member(
    driver: &PlacementDriver,
    report: &LoadReport,
    member_id: u64,
) -> Result<(LoadResponse, Option<u64>), PdError> {
    driver.answer_load(report, Some(member_id))
}
