//! Items that only other Tidewater crates use. They are not part of the stable API.

pub use crate::driver::schedulers::SchedulerControl;
pub use crate::replica::rebuild::{Rebuild, RebuildError, StoreSummary};
pub use crate::schedule::SchedulerId;
pub use crate::status::{
    ClusterStatus, Liveness, MemberStatus, RegionSet, RegionSummary, StopVerdict, StoreStatus,
};
pub use crate::storage::copy_log;
