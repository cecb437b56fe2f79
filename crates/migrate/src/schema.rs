//! Creates the source's definitions on the target, which is also the test of their compatibility.

use crate::accounts;
use crate::check::Report;
use crate::error::Result;
use crate::inventory::{Definition, is_system_database};
use crate::server::{SETTINGS, Server, identifier, rejection};

/// Deprecations, which the source reports as well, and a definer that is created later.
const HARMLESS_WARNINGS: [&str; 5] = ["1287", "1681", "3719", "3778", "1449"];

/// Creates the objects, and reports those that the target rejects.
pub(crate) async fn create(
    target: &mut Server,
    mut pending: Vec<&Definition>,

    report: &mut Report,
) -> Result<()> {
    // Views can depend on each other, so those that fail are tried again while others succeed.
    loop {
        let mut failed = Vec::new();
        for &definition in &pending {
            let result = rejection(create_one(target, definition, report).await)?;
            failed.extend(result.err().map(|rejected| (definition, rejected.message)));
            target.run(SETTINGS).await?;
        }
        if failed.len() == pending.len() {
            for (Definition { kind, name, .. }, message) in failed {
                report.error(format!("{} {name}: {message}", kind.to_lowercase()));
            }
            return Ok(());
        }
        pending = failed.into_iter().map(|(definition, _)| definition).collect();
    }
}

async fn create_one(target: &mut Server, definition: &Definition, report: &mut Report) -> Result<()> {
    let (Definition { kind, name, .. }, settings) = (definition, definition.settings());
    let mut sql = definition.sql.clone();
    // A definition omits the collation that is the default of its character set in MySQL.
    target.run("SET default_collation_for_utf8mb4 = utf8mb4_general_ci").await?;
    if kind != "DATABASE" {
        target.run(&format!("USE {}", identifier(&definition.database))).await?;
    }
    if !settings.is_empty() {
        target.run(&format!("SET {}", settings.join(", "))).await?;
    }
    if kind == "EVENT" {
        // The source runs it until the switch.
        sql = sql.replacen(" PRESERVE ENABLE ", " PRESERVE DISABLE ", 1);
    }
    if sql.contains(char::REPLACEMENT_CHARACTER) {
        report.warn(format!("the definition of {name} has bytes that are not UTF-8; check its constants"));
    }
    // A program keeps the collation that its database had when it was created.
    let [current] = target.row("SELECT @@collation_database").await?;
    let original = definition.context.get("Database Collation").filter(|original| **original != current);
    let alter = |name: &str| {
        format!("ALTER DATABASE {} COLLATE {}", identifier(&definition.database), identifier(name))
    };
    if let Some(original) = original {
        target.run(&alter(original)).await?;
    }
    let warnings = match target.run(&sql).await {
        Ok(()) => target.rows("SHOW WARNINGS").await,
        Err(error) => Err(error),
    };
    if original.is_some() {
        target.run(&alter(&current)).await?;
    }
    for [_, code, message] in warnings? {
        if !HARMLESS_WARNINGS.contains(&code.as_str()) {
            report.warn(format!("{} {name}: {message}", kind.to_lowercase()));
        }
    }
    Ok(())
}

/// Reports views and stored programs that cannot run on the target, because their definer does not exist.
pub(crate) async fn check_definers(target: &mut Server, report: &mut Report) -> Result<()> {
    let accounts = accounts::existing(target).await?;
    for (view, prefix) in
        [("views", "table"), ("routines", "routine"), ("triggers", "trigger"), ("events", "event")]
    {
        let sql = format!("SELECT {prefix}_schema, {prefix}_name, definer FROM information_schema.{view}");
        for [database, name, definer] in target.rows(&sql).await? {
            if !is_system_database(&database)
                && let Some((user, host)) = definer.rsplit_once('@')
                && ![host, "%"].iter().any(|host| accounts.contains(&accounts::quoted(user, host)))
            {
                report.warn(format!(
                    "{database}.{name} has the definer {definer}; create this account on the target"
                ));
            }
        }
    }
    Ok(())
}
