//! The variables that each instruction reads.
//!
//! A statement receives copies of the variables as its parameters. If it received all of them, each step of a loop
//! would take time for every variable of the program, and for every byte of their values.

use tidewater_parser::ast::{Expr, Instruction, ProgramBody, SelectItem, Statement};
use tidewater_types::{Datum, FieldType};

use crate::prepared::Parameter;

/// For each address, the ascending numbers of the variables; `None` if it may read any.
pub(super) struct Reads(Vec<Option<Vec<usize>>>);

impl Reads {
    pub(super) fn of(body: &ProgramBody) -> Self {
        Self(body.code.iter().map(read_by).collect())
    }

    /// The variables that the instruction at `address` reads, unless it may read any.
    pub(super) fn numbers(&self, address: usize) -> Option<&[usize]> {
        self.0[address].as_deref()
    }

    /// The parameters of the instruction at `address`. Those that it does not read are NULL or missing.
    pub(super) fn parameters(&self, address: usize, variables: &[Parameter]) -> Vec<Parameter> {
        let Some(numbers) = &self.0[address] else { return variables.to_vec() };
        let mut parameters = Vec::with_capacity(numbers.last().map_or(0, |last| last + 1));
        for &number in numbers {
            parameters
                .resize_with(number, || Parameter { value: Datum::Null, field_type: FieldType::null() });
            parameters.push(variables[number].clone());
        }
        parameters
    }
}

/// Only expressions without queries are examined. No walk visits all that a query can have, such as its LIMIT.
fn read_by(instruction: &Instruction) -> Option<Vec<usize>> {
    // The statements of these instructions are `SELECT expr`.
    let (Instruction::Assign(_, Statement::Query(query))
    | Instruction::JumpUnless { condition: Statement::Query(query), .. }
    | Instruction::Return(Statement::Query(query))) = instruction
    else {
        return None;
    };
    let [SelectItem::Expr { expr, .. }] = &query.as_select()?.items[..] else { return None };
    let mut numbers = Vec::new();
    let mut pending: Vec<&Expr> = vec![expr];
    while let Some(expr) = pending.pop() {
        match expr {
            Expr::Parameter(number) => numbers.push(*number),
            Expr::Exists(_)
            | Expr::Subquery(_)
            | Expr::InSubquery { .. }
            | Expr::Quantified { .. }
            | Expr::Window(_) => return None,
            _ => pending.extend(expr.children()),
        }
    }
    numbers.sort_unstable();
    numbers.dedup();
    Some(numbers)
}

#[cfg(test)]
mod tests {
    use tidewater_parser::ParserOptions;

    use super::*;
    use crate::programs::Bodies;

    #[test]
    fn an_expression_receives_only_the_variables_that_it_reads() {
        let text = "CREATE PROCEDURE p(a INT, b INT, c INT) \
                    BEGIN SET a = 1; SET a = b * b; SET a = c + a; SET a = (SELECT 1 LIMIT b); END";
        let body = Bodies::default().parse(text.to_owned(), &ParserOptions::default()).unwrap();
        let variables =
            [1, 2, 3].map(|value| Parameter { value: Datum::Int(value), field_type: FieldType::int() });
        let reads = Reads::of(&body);
        let values = |address: usize| -> Vec<Option<i64>> {
            reads.parameters(address, &variables).iter().map(|own| own.value.as_i64()).collect()
        };
        assert!(values(0).is_empty());
        assert_eq!(values(1), [None, Some(2)]);
        assert_eq!(values(2), [Some(1), None, Some(3)]);
        assert_eq!(values(3), [Some(1), Some(2), Some(3)]);
    }
}
