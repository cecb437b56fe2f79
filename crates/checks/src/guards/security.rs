//! Security checks that need only the text of a statement.

use tidewater_accounts::{Privileges, Rights};
use tidewater_parser::ast::{
    AlterAction, DatabaseOption, ObjectName, PartitionDef, Statement, TableConstraint, TableOption, UserRef,
};
use tidewater_types::{ErrorCode, ErrorDefinition, SqlError};

use crate::SessionView;

const NO_ENCRYPTION: ErrorDefinition = ErrorDefinition::new(
    3185,
    b"HY000",
    "Can't find master key from keyring; start every node with --encryption-key-file or --encryption-key-command",
);

/// Whether a session whose password has expired can run the statement.
pub fn is_allowed_when_expired(privileges: &Privileges, statement: &Statement) -> bool {
    let is_own = |user: &UserRef| privileges.account == Some(privileges.name_of(user));
    match statement {
        Statement::AlterUser(alter) => {
            alter.users.iter().any(|spec| is_own(&spec.user) && spec.auth.is_some())
        }
        Statement::SetPassword(set) => set.user.as_ref().is_none_or(is_own),
        other => matches!(other, Statement::Set(_)),
    }
}

/// Refuses encryption that is not in force, and foreign keys without the REFERENCES privilege on the parent.
pub(super) fn check_definition(session: &dyn SessionView, statement: &Statement) -> Result<(), SqlError> {
    match statement {
        Statement::CreateDatabase(create) => check_database_options(session, &create.options),
        Statement::AlterDatabase(alter) => check_database_options(session, &alter.options),
        Statement::CreateTable(create) => {
            check_table_options(session, &create.options)?;
            create.partition.iter().try_for_each(|by| check_partitions(session, &by.partitions))?;
            check_references(session, &create.name, &create.constraints)
        }
        Statement::AlterTable(alter) => {
            let renamed = alter.actions.iter().filter_map(|action| match action {
                AlterAction::RenameTable(name) => Some(name),
                _ => None,
            });
            let references = |constraints| {
                renamed
                    .clone()
                    .chain([&alter.table])
                    .try_for_each(|child| check_references(session, child, constraints))
            };
            alter.actions.iter().try_for_each(|action| match action {
                AlterAction::AddConstraint(constraint) => references(std::slice::from_ref(constraint)),
                AlterAction::AddColumns { constraints, .. } => references(constraints),
                AlterAction::Options(options) => check_table_options(session, options),
                AlterAction::PartitionBy(by) => check_partitions(session, &by.partitions),
                AlterAction::AddPartitions(new) | AlterAction::ReorganizePartitions { into: new, .. } => {
                    check_partitions(session, new)
                }
                _ => Ok(()),
            })
        }
        _ => Ok(()),
    }
}

fn check_references(
    session: &dyn SessionView,
    child: &ObjectName,
    constraints: &[TableConstraint],
) -> Result<(), SqlError> {
    for constraint in constraints {
        let TableConstraint::ForeignKey(key) = constraint else { continue };
        let parent = &key.references.table;
        // An unqualified parent is in the child's database, not in the default one.
        let database = session.names().database_name(parent.schema.as_deref().or(child.schema.as_deref()))?;
        session.privileges().check_table(&database, &parent.name, Rights::REFERENCES, "REFERENCES")?;
    }
    Ok(())
}

fn check_database_options(session: &dyn SessionView, options: &[DatabaseOption]) -> Result<(), SqlError> {
    options.iter().try_for_each(|option| match option {
        DatabaseOption::Encryption(value) if value.eq_ignore_ascii_case("y") => require_encryption(session),
        DatabaseOption::Encryption(value) if !value.eq_ignore_ascii_case("n") => {
            Err(SqlError::with(ErrorCode::WrongPartitionValue, &[&"argument (should be Y or N)", value]))
        }
        _ => Ok(()),
    })
}

fn check_partitions(session: &dyn SessionView, partitions: &[PartitionDef]) -> Result<(), SqlError> {
    partitions.iter().try_for_each(|partition| {
        check_table_options(session, &partition.options)?;
        partition.subpartitions.iter().try_for_each(|(_, options)| check_table_options(session, options))
    })
}

fn check_table_options(session: &dyn SessionView, options: &[TableOption]) -> Result<(), SqlError> {
    options.iter().try_for_each(|option| {
        let TableOption::Other { name, value } = option else { return Ok(()) };
        // ENCRYPTED is MariaDB's option.
        match (name.as_str(), value.to_lowercase().as_str()) {
            ("encryption", "n" | "") | ("encrypted", "no" | "default") => Ok(()),
            ("encryption", "y") | ("encrypted", _) => require_encryption(session),
            ("encryption", _) => Err(SqlError::with(ErrorCode::InvalidEncryptionOption, &[])),
            _ => Ok(()),
        }
    })
}

fn require_encryption(session: &dyn SessionView) -> Result<(), SqlError> {
    if session.globals().is_encrypted() { Ok(()) } else { Err(NO_ENCRYPTION.with(&[])) }
}
