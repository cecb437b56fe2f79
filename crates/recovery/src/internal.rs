//! Items that only the `tidewater` program uses. They are not part of the stable API.

pub use crate::convert::convert;
pub use crate::pd::{PdPlan, plan_pd, plan_pd_member};
pub use crate::repair::Mode;
pub use crate::salvage::check_target;
pub use crate::stores::{StoresPlan, SurvivorReport};
pub use crate::tables::repair_tables;
