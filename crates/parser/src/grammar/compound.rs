//! Compound statements, compiled to instructions in one pass. Forward jumps get their targets when these are reached.

use std::cell::RefCell;

use tidewater_types::{ErrorCode, deeper};

use crate::ast::{
    BinaryOp, Case, Expr, Handler, Ident, Instruction, Literal, ProgramBody, ProgramDefinition, ProgramKind,
    ProgramVariable, Statement,
};
use crate::cursor::{Cursor, Result};
use crate::error::ParseError;
use crate::internal::select_into;
use crate::lexer::Kind;
use crate::program_scope::{Meaning, ProgramScope, refuse};

/// How deep blocks, branches and loops may stand in each other.
const NESTING_MAX: usize = 1_000;

/// Keywords that are not reserved but cannot be labels, because they begin a statement or a routine characteristic.
const NOT_LABELS: &[&str] = &[
    "BEGIN",
    "CHECKSUM",
    "COMMENT",
    "COMMIT",
    "CONTAINS",
    "DEALLOCATE",
    "DO",
    "EXECUTE",
    "FLUSH",
    "HANDLER",
    "HELP",
    "LANGUAGE",
    "NO",
    "PREPARE",
    "REPAIR",
    "RESET",
    "ROLLBACK",
    "SAVEPOINT",
    "START",
    "STOP",
    "TRUNCATE",
];

struct Compiler<'a> {
    cursor: Cursor<'a>,
    scope: &'a RefCell<ProgramScope>,
    kind: ProgramKind,
    body: ProgramBody,
    labels: Vec<Label>,
    depth: usize,
}

struct Label {
    name: Ident,
    /// Where ITERATE goes; a block has no such place.
    start: Option<usize>,
    /// The jumps of LEAVE.
    exits: Vec<usize>,
}

/// Reads the body that stands at the cursor.
pub(super) fn compile(
    cursor: &mut Cursor<'_>,
    scope: &RefCell<ProgramScope>,
    program: &ProgramDefinition,
) -> Result<ProgramBody> {
    let start = cursor.position;
    let inner = Cursor { scope: Some(scope), ..*cursor };
    let mut compiler = Compiler {
        cursor: inner,
        scope,
        kind: program.kind,
        body: ProgramBody::default(),
        labels: Vec::new(),
        depth: 0,
    };
    compiler.statement()?;
    cursor.position = compiler.cursor.position;
    if let Some(marker) = (start..cursor.position).find(|at| cursor.lexeme(*at).kind == Kind::Parameter) {
        return Err(cursor.error_at(marker));
    }
    if program.kind == ProgramKind::Function
        && !compiler.body.code.iter().any(|step| matches!(step, Instruction::Return(_)))
    {
        return refuse(ErrorCode::SpNoreturn, &[&program.name.name.0]);
    }
    Ok(ProgramBody {
        variables: scope.take().variables,
        text: cursor.text_between(start, cursor.position - 1),
        ..compiler.body
    })
}

impl Compiler<'_> {
    fn statement(&mut self) -> Result<()> {
        if self.depth == NESTING_MAX {
            return Err(ParseError::TooDeep);
        }
        self.depth += 1;
        deeper(|| if self.cursor.kind_at(1) == Kind::Colon { self.labeled() } else { self.unlabeled() })?;
        self.depth -= 1;
        Ok(())
    }

    /// One or more statements, up to the word that ends their list.
    fn statements(&mut self) -> Result<()> {
        let start = self.cursor.position;
        self.optional_statements()?;
        self.cursor.require(self.cursor.position > start)
    }

    fn optional_statements(&mut self) -> Result<()> {
        while !self.cursor.is_one_of(&["END", "ELSE", "ELSEIF", "WHEN", "UNTIL"]) {
            self.statement()?;
            self.cursor.expect(Kind::Semicolon)?;
        }
        Ok(())
    }

    fn labeled(&mut self) -> Result<()> {
        self.cursor.require(!self.cursor.is_one_of(NOT_LABELS))?;
        let name = self.cursor.ident()?;
        self.cursor.advance();
        if self.labels.iter().any(|label| label.name.eq_ignore_case(&name)) {
            return refuse(ErrorCode::SpLabelRedefine, &[&name.0]);
        }
        if !self.cursor.is_one_of(&["BEGIN", "LOOP", "WHILE", "REPEAT"]) {
            return self.cursor.fail();
        }
        let start = (!self.cursor.is_word("BEGIN")).then(|| self.here());
        self.labels.push(Label { name: name.clone(), start, exits: Vec::new() });
        self.unlabeled()?;
        for exit in self.labels.pop().into_iter().flat_map(|label| label.exits) {
            self.land(exit);
        }
        if self.cursor.is_ident() {
            let closing = self.cursor.ident()?;
            if !closing.eq_ignore_case(&name) {
                return refuse(ErrorCode::SpLabelMismatch, &[&closing.0]);
            }
        }
        Ok(())
    }

    fn unlabeled(&mut self) -> Result<()> {
        const VERBS: &[&str] = &[
            "BEGIN", "IF", "CASE", "LOOP", "WHILE", "REPEAT", "LEAVE", "ITERATE", "RETURN", "OPEN", "CLOSE",
            "FETCH",
        ];
        let instruction = match self.cursor.eat_one_of(VERBS) {
            Some("BEGIN") => return self.block(),
            Some(verb @ ("IF" | "CASE")) => return self.branches(verb),
            Some(verb @ ("LOOP" | "WHILE" | "REPEAT")) => return self.repetition(verb),
            Some(verb @ ("LEAVE" | "ITERATE")) => self.jump_to_label(verb)?,
            Some("RETURN") if self.kind != ProgramKind::Function => {
                return refuse(ErrorCode::SpBadreturn, &[]);
            }
            Some("RETURN") => Instruction::Return(select_into(self.cursor.expr()?)),
            Some("OPEN") => Instruction::Open(self.declared_cursor()?),
            Some("CLOSE") => Instruction::Close(self.declared_cursor()?),
            Some(_) => {
                if !self.cursor.eat_words(&["NEXT", "FROM"]) {
                    self.cursor.eat_word("FROM");
                }
                let cursor = self.declared_cursor()?;
                self.cursor.expect_word("INTO")?;
                Instruction::Fetch(cursor, self.cursor.comma_separated(Cursor::declared_variable)?)
            }
            None if self.is_assignment()? => return self.assignments(),
            None => {
                let start = self.cursor.position;
                self.cursor.check_limit_variables()?;
                let statement = self.cursor.statement()?;
                self.check(&statement)?;
                Instruction::Run(statement, self.cursor.text_between(start, self.cursor.position - 1))
            }
        };
        self.emit(instruction);
        Ok(())
    }

    fn check(&self, statement: &Statement) -> Result<()> {
        self.cursor.check_body_statement(statement)?;
        match self.kind {
            ProgramKind::Procedure | ProgramKind::Event => Ok(()),
            ProgramKind::Function | ProgramKind::Trigger => statement.check_within_statement(self.kind),
        }
    }

    fn block(&mut self) -> Result<()> {
        self.scope.borrow_mut().blocks.push(Vec::new());
        let (cursors_before, mut handlers) = (self.body.cursors.len(), Vec::new());
        while self.cursor.eat_word("DECLARE") {
            if self.cursor.is_word_at(1, "HANDLER") {
                handlers.push(self.handler(&handlers)?);
            } else if self.cursor.is_word_at(1, "CURSOR") {
                if !handlers.is_empty() {
                    return refuse(ErrorCode::SpCursorAfterHandler, &[]);
                }
                self.cursor_declaration()?;
            } else if !handlers.is_empty() || self.body.cursors.len() > cursors_before {
                return refuse(ErrorCode::SpVarcondAfterCurshndlr, &[]);
            } else if self.cursor.is_word_at(1, "CONDITION") {
                let name = self.cursor.ident()?;
                self.cursor.expect_words(&["CONDITION", "FOR"])?;
                self.cursor.require(self.cursor.is(Kind::Integer) || self.cursor.is_word("SQLSTATE"))?;
                let meaning = Meaning::Condition(self.cursor.condition()?);
                self.scope.borrow_mut().declare(&name, meaning, ErrorCode::SpDupCond)?;
            } else {
                self.variables()?;
            }
            self.cursor.expect(Kind::Semicolon)?;
        }
        let start = self.here();
        self.optional_statements()?;
        let end = self.here();
        self.body
            .handlers
            .extend(handlers.into_iter().map(|handler| Handler { covers: start..end, ..handler }));
        self.scope.borrow_mut().blocks.pop();
        self.cursor.expect_word("END")
    }

    fn variables(&mut self) -> Result<()> {
        let (names, data_type) = (self.cursor.idents()?, self.cursor.data_type()?);
        let value =
            if self.cursor.eat_word("DEFAULT") { self.cursor.expr()? } else { Expr::Literal(Literal::Null) };
        let mut variables = Vec::new();
        for name in names {
            let mut scope = self.scope.borrow_mut();
            let variable = scope.add_variable(ProgramVariable::Declared(name.clone(), data_type.clone()))?;
            scope.declare(&name, Meaning::Variable(variable), ErrorCode::SpDupVar)?;
            variables.push(variable);
        }
        // Each variable gets a value of its own, as from `UUID()`.
        let together = if matches!(value, Expr::Literal(_)) { variables.len() } else { 1 };
        for variables in variables.chunks(together) {
            self.emit(Instruction::Assign(variables.to_vec(), select_into(value.clone())));
        }
        Ok(())
    }

    fn cursor_declaration(&mut self) -> Result<()> {
        let (name, number) = (self.cursor.ident()?, self.body.cursors.len());
        self.cursor.expect_words(&["CURSOR", "FOR"])?;
        self.cursor.require(
            self.cursor.is(Kind::LeftParen) || self.cursor.is_one_of(&["SELECT", "WITH", "TABLE", "VALUES"]),
        )?;
        self.cursor.check_limit_variables()?;
        let query = self.cursor.query()?;
        if query.into.is_some() {
            return refuse(ErrorCode::SpBadCursorSelect, &[]);
        }
        self.body.cursors.push(Statement::Query(Box::new(query)));
        self.emit(Instruction::DeclareCursor(number));
        self.scope.borrow_mut().declare(&name, Meaning::Cursor(number), ErrorCode::SpDupCurs)
    }

    fn declared_cursor(&mut self) -> Result<usize> {
        let name = self.cursor.ident()?;
        let found = self.cursor.meaning(&name, |meaning| {
            if let Meaning::Cursor(number) = meaning { Some(number) } else { None }
        });
        found.map_or_else(|| refuse(ErrorCode::SpCursorMismatch, &[&name.0]), Ok)
    }

    fn handler(&mut self, siblings: &[Handler]) -> Result<Handler> {
        let exits = self.cursor.expect_one_of(&["CONTINUE", "EXIT"])? == "EXIT";
        self.cursor.expect_words(&["HANDLER", "FOR"])?;
        let conditions = self.cursor.comma_separated(Cursor::condition)?;
        let has_repeats =
            conditions.iter().collect::<std::collections::BTreeSet<_>>().len() < conditions.len();
        if (has_repeats && !self.cursor.is_lenient)
            || siblings.iter().flat_map(|other| &other.conditions).any(|known| conditions.contains(known))
        {
            return refuse(ErrorCode::SpDupHandler, &[]);
        }
        let around = self.emit(Instruction::Jump(0));
        // A handler cannot jump out of itself.
        let labels = std::mem::take(&mut self.labels);
        self.statement()?;
        self.labels = labels;
        self.emit(Instruction::EndHandler);
        self.land(around);
        Ok(Handler { conditions, covers: 0..0, entry: around + 1, exits })
    }

    fn branches(&mut self, verb: &str) -> Result<()> {
        let (is_case, mut operand) = (verb == "CASE", None);
        if is_case && !self.cursor.eat_word("WHEN") {
            let value = Statement::select(self.cursor.expr_before(&["WHEN"])?);
            let variable = *operand.insert(self.scope.borrow_mut().add_variable(ProgramVariable::Operand)?);
            self.emit(Instruction::Assign(vec![variable], value));
            self.cursor.expect_word("WHEN")?;
        }
        let mut branches = Vec::new();
        while branches.is_empty() || self.cursor.eat_word(if is_case { "WHEN" } else { "ELSEIF" }) {
            let mut condition = self.cursor.expr_before(&["THEN"])?;
            if let Some(operand) = operand {
                condition = Expr::Binary {
                    left: Box::new(Expr::Parameter(operand)),
                    op: BinaryOp::Eq,
                    right: Box::new(condition),
                };
            }
            self.cursor.expect_word("THEN")?;
            let test = self.jump_unless(condition, 0);
            self.statements()?;
            branches.push((test, self.emit(Instruction::Jump(0))));
            self.land(test);
        }
        if self.cursor.eat_word("ELSE") {
            self.statements()?;
        } else if is_case {
            self.emit(Instruction::CaseNotFound);
        }
        let here = self.here();
        for (test, exit) in branches {
            self.land(exit);
            if let Instruction::JumpUnless { end, .. } = &mut self.body.code[test] {
                *end = here;
            }
        }
        self.cursor.expect_words(&["END", verb])
    }

    fn repetition(&mut self, verb: &str) -> Result<()> {
        let start = self.here();
        if verb == "WHILE" {
            let condition = self.cursor.expr_before(&["DO"])?;
            self.cursor.expect_word("DO")?;
            self.jump_unless(condition, 0);
        }
        self.statements()?;
        if verb == "REPEAT" {
            self.cursor.expect_word("UNTIL")?;
            let condition = self.cursor.expr()?;
            self.jump_unless(condition, start);
        } else {
            self.emit(Instruction::Jump(start));
        }
        if verb == "WHILE" {
            self.land(start);
        }
        self.cursor.expect_words(&["END", verb])
    }

    fn jump_to_label(&mut self, verb: &str) -> Result<Instruction> {
        let (name, here) = (self.cursor.ident()?, self.here());
        match self.labels.iter_mut().find(|label| label.name.eq_ignore_case(&name)) {
            Some(label) if verb == "LEAVE" => {
                label.exits.push(here);
                Ok(Instruction::Jump(0))
            }
            Some(Label { start: Some(start), .. }) => Ok(Instruction::Jump(*start)),
            _ => refuse(ErrorCode::SpLilabelMismatch, &[&verb, &name.0]),
        }
    }

    /// Whether SET of variables stands here, and not SET TRANSACTION or its kin.
    fn is_assignment(&self) -> Result<bool> {
        let mut ahead = self.cursor.at(self.cursor.position);
        Ok(ahead.eat_word("SET")
            && (assigned_variable(&mut ahead)?.is_some() || matches!(ahead.set()?, Statement::Set(_))))
    }

    /// In a program each assignment sees those before it.
    fn assignments(&mut self) -> Result<()> {
        self.cursor.advance();
        let (scope, mut sticky) = (self.scope, None);
        let assignments = self.cursor.comma_separated(|cursor| {
            if let Some(variable) = assigned_variable(cursor)? {
                scope.borrow().check_assignable(variable)?;
                cursor.reject_bare_default()?;
                return Ok(Instruction::Assign(vec![variable], select_into(cursor.expr()?)));
            }
            Ok(Instruction::Run(Statement::Set(vec![cursor.set_item(&mut sticky)?]), "SET".to_owned()))
        })?;
        self.body.code.extend(assignments);
        Ok(())
    }

    fn here(&self) -> usize {
        self.body.code.len()
    }

    fn emit(&mut self, instruction: Instruction) -> usize {
        self.body.code.push(instruction);
        self.here() - 1
    }

    fn jump_unless(&mut self, condition: Expr, target: usize) -> usize {
        // IS TRUE would also accept a JSON null or string.
        let branches = vec![(condition, Expr::Literal(Literal::Int(1)))];
        let condition =
            Statement::select(Expr::Case(Box::new(Case { operand: None, branches, otherwise: None })));
        self.emit(Instruction::JumpUnless { condition, target, end: self.here() + 1 })
    }

    /// Has an earlier jump lead here.
    fn land(&mut self, jump: usize) {
        let here = self.here();
        match &mut self.body.code[jump] {
            Instruction::JumpUnless { target, end, .. } => (*target, *end) = (here, here),
            other => *other = Instruction::Jump(here),
        }
    }
}

/// Reads `variable =`, if it stands here.
fn assigned_variable(cursor: &mut Cursor<'_>) -> Result<Option<usize>> {
    let mut ahead = cursor.at(cursor.position);
    if !ahead.is_ident() {
        return Ok(None);
    }
    let name = ahead.column_name()?;
    let is_trigger = ahead.scope.is_some_and(|scope| scope.borrow().firing.is_some());
    if is_trigger && name.table.as_ref().is_some_and(|row| row.lower() == "old") {
        return refuse(ErrorCode::TrgCantChangeRow, &[&"OLD", &""]);
    }
    match ahead.named_value(name)? {
        Expr::Parameter(variable) if ahead.eat(Kind::Eq) || ahead.eat(Kind::Assign) => {
            cursor.position = ahead.position;
            Ok(Some(variable))
        }
        _ => Ok(None),
    }
}

impl Statement {
    /// Refuses what a function or trigger, which runs within another statement, must not do: end that statement's
    /// transaction, or answer its client.
    pub fn check_within_statement(&self, kind: ProgramKind) -> std::result::Result<(), ParseError> {
        match self {
            Self::Query(query) if query.into.is_some() => Ok(()),
            Self::Query(_)
            | Self::Show(_)
            | Self::Explain(_)
            | Self::DescribeTable(_)
            | Self::Analyze(_)
            | Self::MaintainTable(_) => refuse(ErrorCode::SpNoRetset, &[&kind.word().to_lowercase()]),
            Self::Prepare(_) | Self::Execute(_) | Self::Deallocate(_) => {
                refuse(ErrorCode::StmtNotAllowedInSfOrTrg, &[&"Dynamic SQL"])
            }
            Self::Flush(_) => refuse(ErrorCode::StmtNotAllowedInSfOrTrg, &[&"FLUSH"]),
            Self::SetPassword(_) => refuse(ErrorCode::SpCantSetAutocommit, &[]),
            _ if self.commits_implicitly() || matches!(self, Self::Commit(_) | Self::Rollback(_)) => {
                refuse(ErrorCode::CommitNotAllowedInSfOrTrg, &[])
            }
            _ => Ok(()),
        }
    }
}
