//! Items for other Tidewater crates. They are not part of the stable API.

pub use crate::computed::{
    is_recollated_in_place, may_round_time, may_use_zone, with_inputs, zerofill_width,
};
pub use crate::relative::{relative_query, relative_table};
