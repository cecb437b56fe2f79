//! `SHOW IMPORT JOBS` and `SHOW IMPORT JOB`, with TiDB's columns.

use std::sync::Arc;

use tidewater_accounts::Rights;
use tidewater_parser::ast::{Command, ShowImport};
use tidewater_session::Database;
use tidewater_session::extensions::{CommandHandler, Effect, async_trait};
use tidewater_statement::{ResultTable, Row, StatementContext, text, text_type};
use tidewater_types::{Datum, ErrorDefinition, FieldType, SqlError, size_text};

use crate::history::{Phase, Record, RunningJobs, Status};

const JOB_NOT_FOUND: ErrorDefinition = ErrorDefinition::new(8170, b"HY000", "Job ID %d doesn't exist");

#[async_trait]
impl CommandHandler for RunningJobs {
    fn effect(&self, command: &Command) -> Option<Effect> {
        matches!(command, Command::ShowImport(ShowImport::Jobs(_) | ShowImport::Job(_)))
            .then_some(Effect::Read)
    }

    async fn run(
        &self,
        _db: &Arc<Database>,
        cx: &StatementContext,
        command: &Command,
    ) -> Result<Option<ResultTable>, SqlError> {
        let id = if let Command::ShowImport(ShowImport::Job(id)) = command { Some(*id) } else { None };
        let mut records = self.read(&cx.services, id).await?;
        let is_own = |record: &Record| record.account == cx.eval.session.current_user;
        match (id, records.first()) {
            (Some(id), None) => return Err(JOB_NOT_FOUND.with(&[&id])),
            (Some(_), Some(record)) if !is_own(record) => {
                cx.privileges.check_global(Rights::SUPER, "SUPER")?
            }
            (None, _) if !cx.privileges.has_global(Rights::SUPER) => records.retain(is_own),
            _ => {}
        }
        let columns = [
            ("Job_ID", FieldType::uint()),
            ("Data_Source", text_type()),
            ("Target_Table", text_type()),
            ("Table_ID", FieldType::int()),
            ("Phase", text_type()),
            ("Status", text_type()),
            ("Source_File_Size", text_type()),
            ("Imported_Rows", FieldType::uint()),
            ("Result_Message", text_type()),
            ("Create_Time", FieldType::datetime(6)),
            ("Start_Time", FieldType::datetime(6)),
            ("End_Time", FieldType::datetime(6)),
            ("Created_By", text_type()),
        ];
        Ok(Some(ResultTable::new(&columns, records.into_iter().map(|record| row(cx, record)).collect())))
    }
}

fn row(cx: &StatementContext, record: Record) -> Row {
    let time = |micros: i64| Datum::Time(cx.eval.time_zone.local_time(micros));
    let phase = match record.phase {
        _ if record.status == Status::Finished => "",
        Phase::Preparing => "preparing",
        Phase::Reading => "reading",
        Phase::Writing => "writing",
        Phase::Publishing => "publishing",
    };
    let status = match record.status {
        Status::Running => "running",
        Status::Finished => "finished",
        Status::Failed => "failed",
        Status::Cancelled => "cancelled",
    };
    vec![
        Datum::UInt(record.id),
        text(record.source),
        text(record.table),
        record.table_id.map_or(Datum::Null, Datum::Int),
        text(phase),
        text(status),
        text(size_text(record.source_bytes)),
        Datum::UInt(record.rows),
        text(if record.status == Status::Running { String::new() } else { record.message }),
        time(record.start_micros),
        time(record.start_micros),
        record.end_micros.map_or(Datum::Null, time),
        text(record.account),
    ]
}
