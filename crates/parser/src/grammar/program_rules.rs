//! MySQL's restrictions on the names, clauses and statements of a new stored program.

use std::fmt::Display;

use tidewater_types::{ErrorCode, ErrorDefinition};

use crate::ast::{
    Ident, MaintainVerb, ObjectName, ProgramDefinition, ProgramKind, ProgramOption, ProgramVariable,
    Statement, TypeName, UserName,
};
use crate::cursor::{Cursor, Result};
use crate::error::ParseError;
use crate::lexer::Kind;
use crate::program_scope::refuse;

const NAME_CHARS_MAX: usize = 64;
const ROUTINE_COMMENT_CHARS_MAX: usize = 65_535;

const NO_DROP: ErrorDefinition =
    ErrorDefinition::new(1357, b"HY000", "Can't drop or alter a %s from within another stored routine");
const WRONG_NAME: ErrorDefinition = ErrorDefinition::new(1458, b"42000", "Incorrect routine name '%-.192s'");
const STRING_TOO_LONG: ErrorDefinition =
    ErrorDefinition::new(1470, b"HY000", "String '%-.70s' is too long for %s (should be no longer than %d)");
const EVENT_RECURSION: ErrorDefinition = ErrorDefinition::new(
    1576,
    b"HY000",
    "Recursion of EVENT DDL statements is forbidden when body is present",
);
const COMMENT_TOO_LONG: ErrorDefinition =
    ErrorDefinition::new(3511, b"HY000", "Comment for routine '%-.64s' is too long (max = %d)");

impl Cursor<'_> {
    pub(super) fn program_name(&mut self) -> Result<ObjectName> {
        let name = self.object_name()?;
        if let Some(schema) = &name.schema {
            if schema.ends_with(' ') && !self.is_lenient {
                return refuse(ErrorCode::WrongDbName, &[&schema.0]);
            }
            self.check_name_length(schema)?;
        }
        self.check_name_length(&name.name)?;
        Ok(name)
    }

    /// Checks a name that is being given. An existing program with such a name can still be called and dropped.
    pub(super) fn check_new_name(&self, name: &Ident) -> Result<()> {
        if self.is_lenient {
            return Ok(());
        }
        if name.is_empty() || name.ends_with(' ') {
            return reject(WRONG_NAME, &[&name.0]);
        }
        self.check_name_length(name)
    }

    fn check_name_length(&self, name: &Ident) -> Result<()> {
        if name.chars().count() > NAME_CHARS_MAX && !self.is_lenient {
            return refuse(ErrorCode::TooLongIdent, &[&name.0]);
        }
        Ok(())
    }

    /// Checks the clauses of CREATE that precede the body.
    pub(super) fn check_create_clauses(&self, program: &ProgramDefinition) -> Result<()> {
        self.check_new_name(&program.name.name)?;
        self.require(!program.options.iter().any(|option| matches!(option, ProgramOption::RenameTo(_))))?;
        self.check_clause_lengths(program)
    }

    /// Checks the clauses of ALTER that precede the body, if there is one.
    pub(super) fn check_alter_clauses(&self, program: &ProgramDefinition) -> Result<()> {
        if program.kind == ProgramKind::Event {
            self.require(!program.options.is_empty() || !self.at_end())?;
        } else {
            let is_fixed = |option: &ProgramOption| matches!(option, ProgramOption::Deterministic(_));
            self.require(program.definer.is_none() && !program.options.iter().any(is_fixed))?;
        }
        self.check_clause_lengths(program)
    }

    pub(super) fn check_definer(&self, definer: Option<&UserName>) -> Result<()> {
        let parts = definer
            .filter(|_| !self.is_lenient)
            .into_iter()
            .flat_map(|name| [(&name.user, "user name", 32), (&name.host, "host name", 255)]);
        for (text, what, max) in parts {
            if text.chars().count() > max {
                return reject(STRING_TOO_LONG, &[text, &what, &max]);
            }
        }
        Ok(())
    }

    fn check_clause_lengths(&self, program: &ProgramDefinition) -> Result<()> {
        if self.is_lenient {
            return Ok(());
        }
        self.check_definer(program.definer.as_ref())?;
        program.options.iter().try_for_each(|option| match option {
            ProgramOption::RenameTo(to) => self.check_new_name(&to.name),
            ProgramOption::Comment(text) if text.chars().count() > ROUTINE_COMMENT_CHARS_MAX => {
                reject(COMMENT_TOO_LONG, &[text, &ROUTINE_COMMENT_CHARS_MAX])
            }
            _ => Ok(()),
        })
    }

    /// Checks that the names in the LIMIT clauses of the statement at the cursor are integer variables.
    pub(super) fn check_limit_variables(&self) -> Result<()> {
        let Some(scope) = self.scope.filter(|_| !self.is_lenient) else { return Ok(()) };
        let mut ahead = self.at(self.position);
        while !ahead.at_end() {
            let is_limit = ahead.is_word("LIMIT") && ahead.lexeme(ahead.position - 1).kind != Kind::Period;
            ahead.advance();
            let mut has_operand = is_limit;
            while has_operand {
                if ahead.is_ident() {
                    use TypeName::{BigInt, Bit, Bool, Int, MediumInt, SmallInt, TinyInt, Year};
                    let variable = ahead.at(ahead.position).declared_variable()?;
                    ahead.require(matches!(
                        &scope.borrow().variables[variable],
                        ProgramVariable::Declared(_, of)
                            if matches!(of.name, Bit | Bool | TinyInt | SmallInt | MediumInt | Int | BigInt | Year)
                    ))?;
                }
                ahead.advance();
                has_operand = ahead.eat(Kind::Comma) || ahead.eat_word("OFFSET");
            }
        }
        Ok(())
    }

    /// Rejects the statements that no kind of stored program may contain.
    pub(super) fn check_body_statement(&self, statement: &Statement) -> Result<()> {
        let not_allowed = |what: &str| refuse(ErrorCode::SpBadstatement, &[&what]);
        let changes = |kind: ProgramKind| match kind {
            ProgramKind::Procedure | ProgramKind::Function => reject(NO_DROP, &[&kind.word()]),
            ProgramKind::Trigger | ProgramKind::Event => Ok(()),
        };
        match statement {
            Statement::Use(_) => not_allowed("USE"),
            Statement::LoadData(_) => not_allowed("LOAD DATA"),
            Statement::LockTables(_) => not_allowed("LOCK"),
            Statement::UnlockTables => not_allowed("UNLOCK"),
            _ if self.is_lenient => Ok(()),
            Statement::Handler(_) => not_allowed("HANDLER"),
            Statement::Help(_) => not_allowed("HELP"),
            Statement::CreateView(view) if view.alter => not_allowed("ALTER VIEW"),
            Statement::MaintainTable(maintain) if maintain.verb == MaintainVerb::Check => {
                not_allowed("CHECK")
            }
            Statement::AlterProgram(alter) => changes(alter.kind),
            Statement::DropProgram(drop) => changes(drop.kind),
            _ => Ok(()),
        }
    }
}

/// The error for a program body inside another.
pub(super) fn nested_body<T>(kind: ProgramKind) -> Result<T> {
    match kind {
        ProgramKind::Event => reject(EVENT_RECURSION, &[]),
        _ => refuse(ErrorCode::SpNoRecursiveCreate, &[&kind.word()]),
    }
}

fn reject<T>(error: ErrorDefinition, arguments: &[&dyn Display]) -> Result<T> {
    Err(ParseError::Program { code: error.number(), message: error.with(arguments).message })
}

impl ParseError {
    /// The error as it is sent to a client.
    pub fn to_sql_error(&self) -> tidewater_types::SqlError {
        let (code, message) = (self.mysql_code(), self.to_string());
        let defined = [
            NO_DROP,
            WRONG_NAME,
            STRING_TOO_LONG,
            EVENT_RECURSION,
            COMMENT_TOO_LONG,
            super::alter::UNSUPPORTED_CHANGE,
        ];
        match defined.into_iter().chain(crate::tokens::INTO_ERRORS).find(|error| error.number() == code) {
            Some(error) => tidewater_types::SqlError { message, ..error.with(&[]) },
            None => tidewater_types::SqlError::new(
                ErrorCode::from_number(code).unwrap_or(ErrorCode::ParseError),
                message,
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{ParserOptions, parse_one, parse_stored_program};

    #[test]
    fn existing_programs_are_exempt_from_the_rules_for_new_ones() {
        for (body, code) in [
            ("IF 1 THEN END IF", 1064),
            ("SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = CONCAT('a', 'b')", 1064),
            ("DECLARE c CONDITION FOR NOT FOUND", 1064),
            ("DECLARE n DOUBLE; SELECT 1 LIMIT 1, n", 1064),
            ("DECLARE EXIT HANDLER FOR 1062, 1062 DO 1", 1413),
            ("DROP FUNCTION f", 1357),
            ("HANDLER t OPEN", 1314),
            ("DECLARE n DOUBLE(10)", 1064),
            ("DECLARE s LONGTEXT(10)", 1064),
            ("CREATE TABLE t (a TEXT, FULLTEXT (a) USING BTREE) PACK_KEYS = 2", 1064),
            ("DROP TABLE IF EXISTS `t `", 1103),
            ("SELECT 1 INTO @a UNION SELECT 1", 3954),
        ] {
            let (sql, options) =
                (format!("CREATE PROCEDURE p() BEGIN {body}; END"), ParserOptions::default());
            assert_eq!(parse_one(&sql, &options).unwrap_err().to_sql_error().code, code, "{body}");
            assert!(parse_stored_program(&sql, &options).is_ok(), "{body}");
        }
    }
}
