//! `SHOW REPLICA STATUS`, with the columns of MySQL 8.4. Those on the relay log and on unsupported options are empty.

use tidewater_binlog_client::{Position, TlsMode};
use tidewater_statement::{ResultTable, Services, text, text_type};
use tidewater_types::{Datum, FieldType, SqlError, TimeZone};

use super::Status;
use crate::config::Until;
use crate::store::{Channel, LastError, State};
use crate::supervisor::Supervisor;

/// The vocabulary of the column names.
#[derive(Clone, Copy)]
pub(crate) enum Spelling {
    Replica,
    Slave,
}

pub(crate) async fn show(
    supervisor: &Supervisor,
    services: &Services,
    channels: Vec<Channel>,
    spelling: Spelling,
) -> Result<ResultTable, SqlError> {
    let mut table = ResultTable::empty(&[]);
    for (name, sample) in cells(&Status::default()) {
        let name = match spelling {
            Spelling::Replica => name.to_owned(),
            Spelling::Slave => name
                .replace("Get_Source", "Get_master")
                .replace("Source", "Master")
                .replace("Replica_", "Slave_"),
        };
        table.columns.push((name, if sample.as_bytes().is_some() { text_type() } else { FieldType::uint() }));
    }
    for status in Status::load(supervisor, services, channels).await? {
        table.rows.push(cells(&status).into_iter().map(|(_, value)| value).collect());
    }
    Ok(table)
}

fn cells(status: &Status) -> Vec<(&'static str, Datum)> {
    let Status { channel, progress, activity, lag_secs } = status;
    let (config, source, filter) = (&channel.config, &channel.config.source, &channel.config.filter);
    let (io_running, io_state) = match channel.state {
        State::Stopped => ("No", ""),
        _ if activity.is_connected => ("Yes", "Waiting for source to send event"),
        _ => ("Connecting", "Connecting to source"),
    };
    let (until, until_position) = match &config.until {
        None => ("None", Position::default()),
        Some(Until::Position(position)) => ("Source", position.clone()),
        Some(Until::BeforeGtids(_)) => ("SQL_BEFORE_GTIDS", Position::default()),
        Some(Until::AfterGtids(_)) => ("SQL_AFTER_GTIDS", Position::default()),
    };
    let [io_code, io_message, io_time] = error_cells(channel.source_error.as_ref());
    let [sql_code, sql_message, sql_time] = error_cells(channel.apply_error.as_ref());
    let ignored_ids: Vec<String> = config.ignored_server_ids.iter().map(u32::to_string).collect();
    let rewrites: Vec<String> = filter.rewrites.iter().map(|(from, to)| format!("({from},{to})")).collect();
    let seconds = |value: Option<i64>| value.map_or(Datum::Null, |value| Datum::UInt(value as u64));
    let yes_no = |value: bool| text(if value { "Yes" } else { "No" });
    vec![
        ("Replica_IO_State", text(io_state)),
        ("Source_Host", text(&source.host)),
        ("Source_User", text(&source.user)),
        ("Source_Port", number(source.port)),
        ("Connect_Retry", number(config.connect_retry_secs)),
        ("Source_Log_File", text(&*activity.received.file)),
        ("Read_Source_Log_Pos", number(activity.received.offset)),
        ("Relay_Log_File", text("")),
        ("Relay_Log_Pos", Datum::UInt(0)),
        ("Relay_Source_Log_File", text(&*progress.position.file)),
        ("Replica_IO_Running", text(io_running)),
        ("Replica_SQL_Running", yes_no(channel.state != State::Stopped)),
        ("Replicate_Do_DB", text(filter.do_databases.join(","))),
        ("Replicate_Ignore_DB", text(filter.ignore_databases.join(","))),
        ("Replicate_Do_Table", text(filter.do_tables.join(","))),
        ("Replicate_Ignore_Table", text(filter.ignore_tables.join(","))),
        ("Replicate_Wild_Do_Table", text(filter.do_patterns.join(","))),
        ("Replicate_Wild_Ignore_Table", text(filter.ignore_patterns.join(","))),
        ("Last_Errno", sql_code.clone()),
        ("Last_Error", sql_message.clone()),
        ("Skip_Counter", number(progress.skip_counter)),
        ("Exec_Source_Log_Pos", number(progress.position.offset)),
        ("Relay_Log_Space", Datum::UInt(0)),
        ("Until_Condition", text(until)),
        ("Until_Log_File", text(&*until_position.file)),
        ("Until_Log_Pos", number(until_position.offset)),
        ("Source_SSL_Allowed", yes_no(source.tls.mode != TlsMode::Disabled)),
        ("Source_SSL_CA_File", text(&source.tls.ca)),
        ("Source_SSL_CA_Path", text("")),
        ("Source_SSL_Cert", text(&source.tls.certificate)),
        ("Source_SSL_Cipher", text("")),
        ("Source_SSL_Key", text(&source.tls.key)),
        ("Seconds_Behind_Source", seconds(*lag_secs)),
        ("Source_SSL_Verify_Server_Cert", yes_no(source.tls.verifies_host)),
        ("Last_IO_Errno", io_code),
        ("Last_IO_Error", io_message),
        ("Last_SQL_Errno", sql_code),
        ("Last_SQL_Error", sql_message),
        ("Replicate_Ignore_Server_Ids", text(ignored_ids.join(", "))),
        ("Source_Server_Id", number(activity.source_id)),
        ("Source_UUID", text(&activity.source_uuid)),
        ("Source_Info_File", text("")),
        ("SQL_Delay", number(config.delay_secs)),
        ("SQL_Remaining_Delay", seconds(remaining_delay(status))),
        ("Replica_SQL_Running_State", text(applier_state(status))),
        ("Source_Retry_Count", number(config.retry_count)),
        ("Source_Bind", text("")),
        ("Last_IO_Error_Timestamp", io_time),
        ("Last_SQL_Error_Timestamp", sql_time),
        ("Source_SSL_Crl", text("")),
        ("Source_SSL_Crlpath", text("")),
        ("Retrieved_Gtid_Set", text(activity.received_gtids.to_string())),
        ("Executed_Gtid_Set", text(progress.gtids.to_string())),
        ("Auto_Position", number(config.uses_gtids)),
        ("Replicate_Rewrite_DB", text(rewrites.join(","))),
        ("Channel_Name", text(&channel.name)),
        ("Source_TLS_Version", text("")),
        ("Source_public_key_path", text("")),
        ("Get_Source_public_key", number(source.requests_public_key)),
        ("Network_Namespace", text("")),
    ]
}

fn remaining_delay(status: &Status) -> Option<i64> {
    let lag = status.activity.oldest_unapplied().and(status.lag_secs)?;
    Some(i64::from(status.channel.config.delay_secs) - lag).filter(|remaining| *remaining > 0)
}

/// Scripts wait for MySQL's wording of the idle state.
fn applier_state(status: &Status) -> &'static str {
    match status.activity.oldest_unapplied() {
        _ if status.lag_secs.is_none() => "",
        None => "Replica has read all relay log; waiting for more updates",
        Some(_) if remaining_delay(status).is_some() => {
            "Waiting until SOURCE_DELAY seconds after source executed event"
        }
        Some(_) if status.progress.intent.is_some() => "Executing a statement",
        Some(_) => "Applying batch of row changes",
    }
}

fn error_cells(error: Option<&LastError>) -> [Datum; 3] {
    let Some(error) = error else { return [Datum::UInt(0), text(""), text("")] };
    let time = TimeZone::system().local_time(error.at_micros).format(0).replace('-', "");
    [number(error.code), text(&error.message), text(&time[2..])]
}

fn number(value: impl Into<u64>) -> Datum {
    Datum::UInt(value.into())
}
