//! `performance_schema.keyring_component_status`: the master key of this node. Without one, the table is empty.

use tidewater_disk::internal::encryption::{self, MasterKey};
use tidewater_statement::text;

use crate::table::columns;
use crate::{Columns, PERFORMANCE_SCHEMA, Privilege, Row, Rows, Source, VirtualTable};

const COLUMNS: Columns = columns! { STATUS_KEY: Text(256), STATUS_VALUE: Text(1024) };

pub(crate) fn tables() -> Vec<VirtualTable> {
    let table =
        VirtualTable::new(PERFORMANCE_SCHEMA, "keyring_component_status", COLUMNS, Rows::computed(rows));
    vec![table.requiring(Privilege::Select)]
}

fn rows(source: &Source) -> Vec<Row> {
    let Some(key) = encryption::key_source() else { return Vec::new() };
    let status =
        encryption::process_keyring().and_then(|keyring| encryption::status(keyring.directory()).ok()?);
    let is_everywhere = source.node.services.variables.is_encrypted();
    let rows = [
        ("Component_name", "tidewater_keyring".to_owned()),
        ("Implementation_name", "tidewater_keyring".to_owned()),
        ("Version", "1.0".to_owned()),
        ("Component_status", "Active".to_owned()),
        (
            "Data_file",
            if let MasterKey::File(path) = key { path.display().to_string() } else { String::new() },
        ),
        // The server never writes to the source of its master key.
        ("Read_only", "Yes".to_owned()),
        ("Master_key_id", status.map(|status| status.master_key.to_string()).unwrap_or_default()),
        ("All_stores_encrypted", if is_everywhere { "Yes" } else { "No" }.to_owned()),
    ];
    rows.into_iter().map(|(key, value)| vec![text(key), text(value)]).collect()
}
