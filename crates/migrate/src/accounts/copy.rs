//! Creates the selected accounts on the target.

use super::{Account, Name, Selection, check, rights, row_of};
use crate::check::Report;
use crate::error::Result;
use crate::server::{Server, literal, rejection};

/// Returns the accounts that are left out. They are warnings, because the data does not depend on them.
pub(crate) async fn create(
    target: &mut Server,
    mut selection: Selection<'_>,
    report: &mut Report,
) -> Result<Vec<Name>> {
    let (mut created, mut omitted) = (Vec::new(), Vec::new());
    for &account in &selection.accounts {
        let Account { key, name, restrictions, .. } = account;
        let obstacle = match restrictions.first() {
            Some(line) if report.accepts(&account.subject()) => {
                format!("the target has no equivalent of {line}")
            }
            Some(line) => {
                report.error(format!(
                    "account {name} would gain rights, because the target has no equivalent of {line}; grant its \
                     privileges by database instead, or leave it out with --accept '{}'",
                    account.subject()
                ));
                continue;
            }
            None => match rejection(target.run(&account.create).await)? {
                Ok(()) => {
                    check(account, report);
                    created.push(account);
                    continue;
                }
                // The message may quote the hash.
                Err(rejected) => {
                    format!(
                        "its authentication method or an option is not supported (error {})",
                        rejected.code
                    )
                }
            },
        };
        report.warn(format!("account {name} is not copied: {obstacle}"));
        omitted.push(key.clone());
    }
    selection.accounts = created;
    for account in &selection.accounts {
        let wanted = selection.rights_of(account, report);
        for (statement, given) in rights::statements(&account.name, &wanted) {
            if let Err(rejected) = rejection(target.run(&statement).await)? {
                let (object, name) = (&given[0].object, &account.name);
                report.warn(format!("the grant on {object} to {name} is not copied: {}", rejected.message));
            }
        }
        // No statement sets these from hashes. The age of a password decides when it expires.
        let mut changes = Vec::new();
        if !account.second_password.is_empty() {
            let hash = literal(&account.second_password);
            changes.push(format!(
                "user_attributes = JSON_SET(COALESCE(user_attributes, '{{}}'), '$.additional_password', {hash})"
            ));
        }
        if !account.password_changed.is_empty() {
            changes.push(format!("password_last_changed = {}", literal(&account.password_changed)));
        }
        if !changes.is_empty() {
            target
                .run(&format!("UPDATE mysql.user SET {} WHERE {}", changes.join(", "), row_of(&account.key)))
                .await?;
        }
    }
    target.run("FLUSH PRIVILEGES").await?;
    Ok(omitted)
}
