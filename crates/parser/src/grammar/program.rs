//! CREATE, ALTER and DROP of stored programs, up to their bodies.

use std::cell::RefCell;

use tidewater_types::ErrorCode;

use super::{compound, program_rules, time_unit};
use crate::ast::{
    DropProgram, Firing, ParameterMode, ProgramDefinition, ProgramKind, ProgramOption, ProgramVariable,
    Statement, UserName, UserRef,
};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;
use crate::program_scope::{Meaning, ProgramScope};

const DATA_ACCESS: [&[&str]; 4] =
    [&["CONTAINS", "SQL"], &["NO", "SQL"], &["READS", "SQL", "DATA"], &["MODIFIES", "SQL", "DATA"]];

impl Cursor<'_> {
    pub fn is_program_definition(&self) -> bool {
        let mut ahead = self.at(self.position);
        if ahead.eat_one_of(&["CREATE", "ALTER"]).is_none() {
            return false;
        }
        ahead.eat_words(&["OR", "REPLACE"]);
        ahead.definer().is_ok() && ahead.program_kind().is_some()
    }

    pub(super) fn program_kind(&mut self) -> Option<ProgramKind> {
        let kinds = [ProgramKind::Procedure, ProgramKind::Function, ProgramKind::Trigger, ProgramKind::Event];
        kinds.into_iter().find(|kind| self.eat_word(kind.word()))
    }

    /// `DEFINER = account`, if it stands here and is not the current user.
    pub(super) fn definer(&mut self) -> Result<Option<UserName>> {
        if !self.eat_word("DEFINER") {
            return Ok(None);
        }
        self.expect(Kind::Eq)?;
        Ok(match self.user_ref()? {
            UserRef::Named(name) => Some(name),
            UserRef::Current => None,
        })
    }

    pub(super) fn drop_program(&mut self, kind: ProgramKind) -> Result<Statement> {
        let if_exists = self.eat_words(&["IF", "EXISTS"]);
        Ok(Statement::DropProgram(DropProgram { kind, if_exists, name: self.program_name()? }))
    }

    pub(super) fn program_definition(&mut self) -> Result<Statement> {
        let creates = self.eat_one_of(&["CREATE", "ALTER"]) == Some("CREATE");
        let start = self.position;
        let or_replace = creates && self.eat_words(&["OR", "REPLACE"]);
        let definer = self.definer()?;
        let Some(kind) = self.program_kind().filter(|kind| creates || *kind != ProgramKind::Trigger) else {
            return self.fail();
        };
        let if_not_exists = creates && self.eat_words(&["IF", "NOT", "EXISTS"]);
        let mut program = ProgramDefinition {
            kind,
            name: self.program_name()?,
            or_replace,
            if_not_exists,
            definer,
            parameters: Vec::new(),
            parameter_text: String::new(),
            returns: None,
            firing: None,
            options: Vec::new(),
            body: None,
            text: String::new(),
        };
        let mut scope = ProgramScope { blocks: vec![Vec::new()], ..ProgramScope::default() };
        let mut has_body = creates;
        match kind {
            ProgramKind::Procedure | ProgramKind::Function => {
                if creates {
                    self.signature(&mut program, &mut scope)?;
                }
                program.options = self.routine_options()?;
            }
            ProgramKind::Trigger => self.trigger_clauses(&mut program)?,
            ProgramKind::Event if creates && !self.is_words(&["ON", "SCHEDULE"]) => return self.fail(),
            ProgramKind::Event => {
                program.options = self.event_options()?;
                has_body |= self.is_word("DO");
                if has_body {
                    self.expect_word("DO")?;
                }
            }
        }
        if creates {
            self.check_create_clauses(&program)?;
        } else {
            self.check_alter_clauses(&program)?;
        }
        if has_body {
            if self.scope.is_some() {
                return program_rules::nested_body(kind);
            }
            let scope = RefCell::new(ProgramScope { firing: program.firing.clone(), ..scope });
            program.body = Some(compound::compile(self, &scope, &program)?);
        }
        program.text = self.text_between(start, self.position - 1);
        Ok(if creates {
            Statement::CreateProgram(Box::new(program))
        } else {
            Statement::AlterProgram(Box::new(program))
        })
    }

    fn signature(&mut self, program: &mut ProgramDefinition, scope: &mut ProgramScope) -> Result<()> {
        let open = self.position;
        let modes: &[&str] =
            if program.kind == ProgramKind::Procedure { &["IN", "OUT", "INOUT"] } else { &[] };
        program.parameters = self.parenthesised0(|cursor| {
            let mode = match cursor.eat_one_of(modes) {
                Some("OUT") => ParameterMode::Out,
                Some("INOUT") => ParameterMode::InOut,
                _ => ParameterMode::In,
            };
            let name = cursor.ident()?;
            cursor.check_new_name(&name)?;
            let variable =
                scope.add_variable(ProgramVariable::Declared(name.clone(), cursor.data_type()?))?;
            scope.declare(&name, Meaning::Variable(variable), ErrorCode::SpDupParam).map(|()| mode)
        })?;
        program.parameter_text = self.text_between(open, self.position - 1);
        if program.kind == ProgramKind::Function {
            self.expect_word("RETURNS")?;
            program.returns = Some(self.data_type()?);
        }
        Ok(())
    }

    fn routine_options(&mut self) -> Result<Vec<ProgramOption>> {
        let mut options = Vec::new();
        loop {
            self.eat_words(&["LANGUAGE", "SQL"]);
            options.push(if self.eat_word("COMMENT") {
                ProgramOption::Comment(self.string()?)
            } else if self.eat_word("DETERMINISTIC") {
                ProgramOption::Deterministic(true)
            } else if self.eat_words(&["NOT", "DETERMINISTIC"]) {
                ProgramOption::Deterministic(false)
            } else if self.eat_words(&["SQL", "SECURITY"]) {
                ProgramOption::Invoker(self.expect_one_of(&["DEFINER", "INVOKER"])? == "INVOKER")
            } else if let Some(words) = DATA_ACCESS.into_iter().find(|words| self.eat_words(words)) {
                ProgramOption::DataAccess(words.join(" "))
            } else {
                return Ok(options);
            });
        }
    }

    fn trigger_clauses(&mut self, program: &mut ProgramDefinition) -> Result<()> {
        let is_before = self.expect_one_of(&["BEFORE", "AFTER"])? == "BEFORE";
        let event = self.expect_one_of(&["INSERT", "UPDATE", "DELETE"])?;
        self.expect_word("ON")?;
        program.firing = Some(Firing { is_before, event, table: self.object_name()? });
        self.expect_words(&["FOR", "EACH", "ROW"])?;
        if let Some(side) = self.eat_one_of(&["FOLLOWS", "PRECEDES"]) {
            let other = self.ident_or_text()?.as_str().into();
            program.options.push(if side == "FOLLOWS" {
                ProgramOption::Follows(other)
            } else {
                ProgramOption::Precedes(other)
            });
        }
        Ok(())
    }

    fn event_options(&mut self) -> Result<Vec<ProgramOption>> {
        let mut options = Vec::new();
        if self.eat_words(&["ON", "SCHEDULE", "AT"]) {
            options.push(ProgramOption::At(self.expr_before(&["DO"])?));
        } else if self.eat_words(&["ON", "SCHEDULE", "EVERY"]) {
            let value = self.expr_before(&["DO"])?;
            options.push(ProgramOption::Every(value, time_unit(self.word()).ok_or_else(|| self.error())?));
            self.advance();
            if self.eat_word("STARTS") {
                options.push(ProgramOption::Starts(self.expr_before(&["DO"])?));
            }
            if self.eat_word("ENDS") {
                options.push(ProgramOption::Ends(self.expr_before(&["DO"])?));
            }
        }
        if self.eat_words(&["ON", "COMPLETION"]) {
            options.push(ProgramOption::Preserve(!self.eat_word("NOT")));
            self.expect_word("PRESERVE")?;
        }
        if self.eat_words(&["RENAME", "TO"]) {
            options.push(ProgramOption::RenameTo(self.program_name()?));
        }
        if let Some(word) = self.eat_one_of(&["ENABLE", "DISABLE"]) {
            options.push(ProgramOption::Enabled(word == "ENABLE"));
            if self.eat_word("ON") {
                self.require(word == "DISABLE")?;
                self.expect_one_of(&["SLAVE", "REPLICA"])?;
            }
        }
        if self.eat_word("COMMENT") {
            options.push(ProgramOption::Comment(self.string()?));
        }
        Ok(options)
    }
}
