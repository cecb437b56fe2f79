//! Hints that name their query block, as `USE_INDEX(@sel_2 t, i)` or `HASH_JOIN(t@inner)`, move to that block.

use std::borrow::Cow;

use tidewater_parser::ast::{Hint, HintArg, InsertSource, Query, QueryBody, Statement};
use tidewater_parser::visit::{Visitor, walk};

/// The hints behind the first SELECT of a query.
pub(crate) fn first_hints(query: &Query) -> &[Hint] {
    let mut body = &query.body;
    loop {
        body = match body {
            QueryBody::Select(select) => return &select.hints,
            QueryBody::Query(query) => &query.body,
            QueryBody::SetOperation(operation) => &operation.first,
            QueryBody::Table(_) | QueryBody::Values(_) => return &[],
        };
    }
}

/// The statement with each hint in its block. One whose block is unknown stays, and keeps that name.
pub(crate) fn place_hints(statement: &Statement) -> Cow<'_, Statement> {
    let (own, hints) = match statement {
        Statement::Query(query) => (None, first_hints(query)),
        Statement::Update(update) => (Some("upd_1"), &update.hints[..]),
        Statement::Delete(delete) => (Some("del_1"), &delete.hints[..]),
        Statement::Insert(insert) => match &insert.source {
            InsertSource::Query(query) => (Some("ins_1"), first_hints(query)),
            _ => return Cow::Borrowed(statement),
        },
        _ => return Cow::Borrowed(statement),
    };
    if hints.iter().all(|hint| block_of(hint).is_none()) {
        return Cow::Borrowed(statement);
    }
    let (mut statement, mut written) = (statement.clone(), Vec::new());
    walk(&mut statement, &mut Blocks(|hints: &mut Vec<Hint>| written.push(std::mem::take(hints))));
    let numbered = own.map(str::to_owned).into_iter().chain((1..).map(|number| format!("sel_{number}")));
    let mut names: std::collections::BTreeMap<_, _> = numbered.zip(0..written.len()).collect();
    for (block, hints) in written.iter().enumerate() {
        for hint in hints.iter().filter(|hint| hint.name == "qb_name") {
            if let [HintArg::Table { name, .. }] = &hint.args[..] {
                names.insert(name.lower(), block);
            }
        }
    }
    let mut placed = vec![Vec::new(); written.len()];
    for (block, hints) in written.into_iter().enumerate() {
        for hint in hints {
            match block_of(&hint).and_then(|name| names.get(&name.to_lowercase())) {
                Some(named) => placed[*named].push(Hint { query_block: None, ..hint }),
                None => placed[block].push(hint),
            }
        }
    }
    let mut placed = placed.into_iter();
    walk(&mut statement, &mut Blocks(|hints: &mut Vec<Hint>| *hints = placed.next().unwrap_or_default()));
    Cow::Owned(statement)
}

fn block_of(hint: &Hint) -> Option<&String> {
    hint.query_block.as_ref().or(match hint.args.first() {
        Some(HintArg::Table { query_block, .. }) => query_block.as_ref(),
        _ => None,
    })
}

struct Blocks<F>(F);

impl<F: FnMut(&mut Vec<Hint>)> Visitor for Blocks<F> {
    fn hints(&mut self, hints: &mut Vec<Hint>) {
        self.0(hints);
    }
}
