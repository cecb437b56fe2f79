//! Where a query may have its INTO clause.

use tidewater_types::ErrorDefinition;

use crate::cursor::{Cursor, Result};
use crate::error::ParseError;
use crate::lexer::Kind;

const MULTIPLE_INTO: ErrorDefinition =
    ErrorDefinition::new(3953, b"HY000", "Multiple INTO clauses in one query block.");
const MISPLACED_INTO: ErrorDefinition = ErrorDefinition::new(
    3954,
    b"HY000",
    "Misplaced INTO clause, INTO is not allowed inside subqueries, and must be placed at end of UNION clauses.",
);

pub(crate) const INTO_ERRORS: [ErrorDefinition; 2] = [MULTIPLE_INTO, MISPLACED_INTO];

const SET_OPERATORS: &[&str] = &["UNION", "EXCEPT", "INTERSECT"];

impl Cursor<'_> {
    /// Checks the INTO clause among the lexemes from the position up to `end`.
    pub(super) fn check_into(&self, end: usize) -> Result<()> {
        let refuse = |error: ErrorDefinition| {
            Err(ParseError::Program { code: error.number(), message: error.with(&[]).message })
        };
        // The number of open parentheses that do not merely enclose the query or an operand of its set operation.
        let (mut depth, mut starts_operand, mut is_found) = (0_usize, true, false);
        for index in self.position..end {
            let here = self.at(index);
            if index > 0 && self.lexeme(index - 1).kind == Kind::Period {
                continue;
            }
            let is_operator = depth == 0 && here.is_one_of(SET_OPERATORS);
            match here.kind() {
                Kind::LeftParen => depth += usize::from(!starts_operand),
                Kind::RightParen => depth = depth.saturating_sub(1),
                _ if is_operator && is_found => return refuse(MISPLACED_INTO),
                _ if !here.is_word("INTO") => {}
                _ if depth > 0 => return refuse(MISPLACED_INTO),
                _ if is_found => return refuse(MULTIPLE_INTO),
                _ => is_found = true,
            }
            // A parenthesis right after another one has closed follows a WITH clause.
            starts_operand = is_operator
                || (depth == 0 && here.is(Kind::RightParen))
                || (starts_operand && (here.is(Kind::LeftParen) || here.is_one_of(&["ALL", "DISTINCT"])));
        }
        Ok(())
    }
}
