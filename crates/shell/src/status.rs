//! Describes the connection, in the prompt and for `status`.

use mysql_async::prelude::Queryable;

use crate::ShellError;
use crate::client::Client;
use crate::output::printable;

/// The labels and expressions of `status`.
const FACTS: [(&str, &str); 8] = [
    ("Connection id", "CONNECTION_ID()"),
    ("Current database", "DATABASE()"),
    ("Current user", "CURRENT_USER()"),
    ("Server version", "CONCAT(@@version, ' ', @@version_comment)"),
    ("Character set", "@@character_set_client"),
    ("Time zone", "@@time_zone"),
    ("SQL mode", "@@sql_mode"),
    ("Autocommit", "IF(@@autocommit, 'on', 'off')"),
];

/// Expands the escapes of `mysql` that describe the connection. Others are left as they are.
pub(crate) fn prompt(client: &Client, template: Option<&str>) -> String {
    let options = client.connection.opts();
    let database =
        client.database.as_deref().unwrap_or(if template.is_some() { "(none)" } else { "tidewater" });
    let (mut characters, mut text) = (template.unwrap_or(r"\d\T> ").chars(), String::new());
    while let Some(character) = characters.next() {
        match if character == '\\' { characters.next() } else { None } {
            None => text.push(character),
            Some('d') => text += &database.replace(['\n', '\t'], " "),
            Some('u') => text += options.user().unwrap_or_default(),
            Some('h') => text += options.socket().map_or(options.ip_or_hostname(), |_| "localhost"),
            Some('p') => {
                text += &options.socket().map_or_else(|| options.tcp_port().to_string(), str::to_owned)
            }
            Some('C') => text += &client.id.to_string(),
            Some('T') => text.extend(client.is_in_transaction().then_some('*')),
            Some('_') => text.push(' '),
            Some('n') => text.push('\n'),
            Some('\\') => text.push('\\'),
            Some(other) => text.extend(['\\', other]),
        }
    }
    printable(text.as_bytes())
}

/// Returns labels and values.
pub(crate) async fn facts(client: &mut Client) -> Result<Vec<(&'static str, String)>, ShellError> {
    let sql = format!("SELECT {} LIMIT 1", FACTS.map(|(_, expression)| expression).join(", "));
    let row: Option<mysql_async::Row> = client.connection.query_first(sql).await?;
    let mut facts = vec![("Connection", client.login.address.clone())];
    for (index, (label, _)) in FACTS.into_iter().enumerate() {
        let value = row.as_ref().and_then(|row| row.get::<Option<Vec<u8>>, _>(index)).flatten();
        facts.push((label, value.map_or_else(|| "none".to_owned(), |value| printable(&value))));
    }
    facts.push(("Transaction", if client.is_in_transaction() { "open" } else { "none" }.to_owned()));
    for (label, name, unit) in [("TLS cipher", "Ssl_cipher", ""), ("Uptime", "Uptime", " seconds")] {
        let row: Option<(Vec<u8>, Vec<u8>)> =
            client.connection.query_first(format!("SHOW STATUS LIKE '{name}'")).await?;
        let value = row.map(|(_, value)| printable(&value)).filter(|value| !value.is_empty());
        facts.push((label, value.map_or_else(|| "none".to_owned(), |value| value + unit)));
    }
    Ok(facts)
}
