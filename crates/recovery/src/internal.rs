//! Items that only the `tidewater` program uses. They are not part of the stable API.

pub use crate::convert::convert;
pub use crate::pd::{PdPlan, plan_pd, plan_pd_member};
