//! Hints that name their query block, as `USE_INDEX(@sel_2 t, i)` or `HASH_JOIN(t@inner)`, move to that block.
//!
//! `QB_NAME(name, v@sel_2 .w .@sel_3)` names a block within views. It moves, with the hints for that name, to the block
//! that reads `v`. When the view is bound they go on into its query, with the rest of the path.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use tidewater_parser::ast::{Hint, HintArg, Ident, InsertSource, Query, QueryBody, Statement};
use tidewater_parser::visit::{Visitor, walk};

/// Paths into views that begin in one block. Each is compared with every hint of that block.
const VIEW_PATHS_MAX: usize = 256;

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
    let mut names: BTreeMap<_, _> = numbered.zip(0..written.len()).collect();
    for (block, hints) in written.iter().enumerate() {
        for hint in hints.iter().filter(|hint| hint.name == "qb_name") {
            if let [HintArg::Table { name, .. }] = &hint.args[..] {
                names.insert(name.lower(), block);
            }
        }
    }
    let mut paths = BTreeMap::new();
    for (block, hints) in written.iter().enumerate() {
        for path in hints.iter().filter_map(ViewPath::of) {
            let reader = path.reader.map_or(Some(block), |reader| names.get(&reader.to_lowercase()).copied());
            paths.insert(path.name.lower(), reader);
        }
    }
    let mut placed = vec![Vec::new(); written.len()];
    for (block, hints) in written.into_iter().enumerate() {
        for hint in hints {
            let path = ViewPath::of(&hint).map(|path| path.name.lower());
            let name = path.clone().or(block_of(&hint).map(|name| name.to_lowercase())).unwrap_or_default();
            match (paths.get(&name), names.get(&name)) {
                (Some(Some(reader)), _) => placed[*reader].push(hint),
                (Some(None), _) if path.is_some() => {}
                (None, Some(named)) => placed[*named].push(Hint { query_block: None, ..hint }),
                _ => placed[block].push(Hint { query_block: block_of(&hint).cloned(), ..hint }),
            }
        }
    }
    let mut placed = placed.into_iter();
    walk(&mut statement, &mut Blocks(|hints: &mut Vec<Hint>| *hints = placed.next().unwrap_or_default()));
    Cow::Owned(statement)
}

/// A `QB_NAME` that names a block within a view.
#[derive(Clone, Copy)]
pub(crate) struct ViewPath<'h> {
    name: &'h Ident,
    /// By its alias, if it has one.
    pub(crate) view: &'h Ident,
    /// The block that reads the view, unless it is that of the hint.
    reader: Option<&'h String>,
    rest: &'h [HintArg],
}

impl<'h> ViewPath<'h> {
    /// Those of a block; of several with one name, the first.
    pub(crate) fn all(hints: &'h [Hint]) -> Vec<Self> {
        let mut names = BTreeSet::new();
        let paths = hints.iter().filter_map(Self::of).filter(|path| names.insert(path.name.lower()));
        paths.take(VIEW_PATHS_MAX).collect()
    }

    fn of(hint: &'h Hint) -> Option<Self> {
        match (hint.name.as_str(), &hint.args[..]) {
            (
                "qb_name",
                [HintArg::Table { name, .. }, HintArg::Table { name: view, query_block, .. }, rest @ ..],
            ) => Some(Self { name, view, reader: query_block.as_ref(), rest }),
            _ => None,
        }
    }

    fn is_meant_by(&self, hint: &Hint) -> bool {
        block_of(hint).is_some_and(|block| self.name.eq_ignore_case(block))
    }

    /// The hints for this path, as the first block of the view would have to say them.
    pub(crate) fn hints_within(&self, hints: &[Hint]) -> Vec<Hint> {
        let (block, onward) = match self.rest {
            [] => ("sel_1", None),
            [HintArg::Text(block)] => (block.as_str(), None),
            rest => {
                let name = HintArg::Table { schema: None, name: self.name.clone(), query_block: None };
                let onward =
                    Hint { name: "qb_name".to_owned(), query_block: None, args: [&[name], rest].concat() };
                (self.name.as_str(), Some(onward))
            }
        };
        let meant = hints.iter().filter(|hint| self.is_meant_by(hint));
        meant.map(|hint| Hint { query_block: Some(block.to_owned()), ..hint.clone() }).chain(onward).collect()
    }
}

/// The hints of a block without those that go on into its views.
pub(crate) fn own_hints(hints: &[Hint]) -> impl Iterator<Item = &Hint> {
    let paths = ViewPath::all(hints);
    hints
        .iter()
        .filter(move |hint| ViewPath::of(hint).is_none() && !paths.iter().any(|path| path.is_meant_by(hint)))
}

/// Gives the first block of a statement more hints.
pub(crate) fn add_hints(statement: &mut Statement, mut more: Vec<Hint>) {
    walk(statement, &mut Blocks(|hints: &mut Vec<Hint>| hints.append(&mut more)));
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
