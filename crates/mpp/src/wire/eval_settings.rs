//! The session settings that expressions on a store depend on.

use prost::Message;
use tidewater_expr::EvalContext;
use tidewater_types::internal::{marks_passes, portable_name, without_pass_marks};
use tidewater_types::{SqlMode, TimeZone};

use crate::decode::collation;
use crate::error::MppError;

#[derive(Clone, Message)]
pub(crate) struct EvalSettings {
    #[prost(string, tag = "1")]
    pub time_zone: String,
    #[prost(uint64, tag = "2")]
    pub sql_mode: u64,
    #[prost(sint64, tag = "3")]
    pub now_micros: i64,
    #[prost(bool, tag = "4")]
    pub in_dml: bool,
    #[prost(bool, tag = "5")]
    pub ignore_errors: bool,
    #[prost(uint32, tag = "6")]
    pub div_precision_increment: u32,
    #[prost(uint64, tag = "7")]
    pub max_allowed_packet: u64,
    #[prost(uint64, tag = "8")]
    pub group_concat_max_len: u64,
    #[prost(uint32, tag = "9")]
    pub collation: u32,
    #[prost(uint32, tag = "10")]
    pub utf8mb4_collation: u32,
    #[prost(uint32, tag = "11")]
    pub default_week_format: u32,
    /// Whether the SQL node tells the two passes of a repeated local time apart.
    #[prost(bool, tag = "12")]
    pub marks_passes: bool,
}

impl EvalSettings {
    pub(crate) fn of(eval: &EvalContext) -> Self {
        Self {
            time_zone: portable_name(&eval.time_zone),
            marks_passes: marks_passes(&eval.time_zone),
            sql_mode: eval.sql_mode.bits(),
            now_micros: eval.now_micros,
            in_dml: eval.in_dml,
            ignore_errors: eval.ignore_errors,
            div_precision_increment: eval.div_precision_increment.into(),
            max_allowed_packet: eval.max_allowed_packet as u64,
            group_concat_max_len: eval.group_concat_max_len as u64,
            collation: eval.collation.id().into(),
            utf8mb4_collation: eval.utf8mb4_collation.id().into(),
            default_week_format: eval.default_week_format.into(),
        }
    }

    pub(crate) fn to_context(&self) -> Result<EvalContext, MppError> {
        let zone = TimeZone::parse(&self.time_zone).map_err(MppError::invalid)?;
        Ok(EvalContext {
            time_zone: if self.marks_passes { zone } else { without_pass_marks(zone) },
            sql_mode: SqlMode::from_bits_truncate(self.sql_mode),
            in_dml: self.in_dml,
            ignore_errors: self.ignore_errors,
            div_precision_increment: self.div_precision_increment.try_into().map_err(MppError::invalid)?,
            max_allowed_packet: self.max_allowed_packet as usize,
            group_concat_max_len: self.group_concat_max_len as usize,
            collation: collation(self.collation)?,
            utf8mb4_collation: collation(self.utf8mb4_collation)?,
            default_week_format: self.default_week_format.try_into().map_err(MppError::invalid)?,
            ..EvalContext::new(self.now_micros)
        })
    }
}
