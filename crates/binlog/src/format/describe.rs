//! Events as `SHOW BINLOG EVENTS` lists them.

use tidewater_catalog::quote_identifier;

use super::{
    DELETE_ROWS, FORMAT_DESCRIPTION, GTID, Header, PREVIOUS_GTIDS, QUERY, ROTATE, ROWS_END_STATEMENT,
    SUPPRESS_USE, TABLE_MAP, UPDATE_ROWS, WRITE_ROWS, XID, body_of, field, gtid_of, gtids_before,
};

/// Returns the type and a summary of an event that this crate wrote.
pub(crate) fn describe(header: Header, event: &[u8]) -> Option<(&'static str, String)> {
    let (body, text) = (body_of(event), String::from_utf8_lossy);
    let number = |at| field(body, at).map(u64::from_le_bytes);
    let table_id = number(0)? & 0xffff_ffff_ffff;
    let rows = || {
        format!(
            "table_id: {table_id}{}",
            if body[6] & ROWS_END_STATEMENT == 0 { "" } else { " flags: STMT_END_F" }
        )
    };
    Some(match header.kind {
        FORMAT_DESCRIPTION => (
            "Format_desc",
            format!("Server ver: {}, Binlog ver: 4", text(body.get(2..52)?).trim_end_matches('\0')),
        ),
        PREVIOUS_GTIDS => {
            ("Previous_gtids", gtids_before(field(body, 8).unwrap_or_default(), number(40).unwrap_or(0)))
        }
        GTID => (
            "Gtid",
            format!(
                "SET @@SESSION.GTID_NEXT= '{}:{}'",
                uuid::Uuid::from_bytes(field(body, 1)?),
                gtid_of(event)?
            ),
        ),
        QUERY => {
            let rest = text(body.get(13 + usize::from(u16::from_le_bytes(field(body, 11)?))..)?);
            let (database, sql) = rest.split_once('\0')?;
            match header.flags & SUPPRESS_USE {
                0 => ("Query", format!("use {}; {sql}", quote_identifier(database, '`'))),
                _ => ("Query", sql.to_owned()),
            }
        }
        TABLE_MAP => {
            let mut names = body[8..].split(|byte| *byte == 0).filter_map(|name| name.get(1..)).map(text);
            ("Table_map", format!("table_id: {table_id} ({}.{})", names.next()?, names.next()?))
        }
        WRITE_ROWS => ("Write_rows", rows()),
        UPDATE_ROWS => ("Update_rows", rows()),
        DELETE_ROWS => ("Delete_rows", rows()),
        XID => ("Xid", format!("COMMIT /* xid={} */", number(0)?)),
        ROTATE => ("Rotate", format!("{};pos={}", text(&body[8..]), number(0)?)),
        _ => return None,
    })
}
