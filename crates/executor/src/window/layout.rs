//! Where partitions and groups of peers begin and end.

use std::ops::Range;

use tidewater_chunk::Chunk;
use tidewater_expr::Expr;
use tidewater_expr::internal::Pieces;

use super::WindowSpec;
use crate::context::ExecContext;
use crate::error::ExecError;
use crate::keys::{EncodedRows, KeyKind};
use crate::projection::project;

/// What begins with a row. A partition begins with a group of peers.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Border {
    None,
    Peers,
    Partition,
}

/// Compares each row with the one before it.
pub(super) struct Borders([Keys; 2]);

struct Keys {
    exprs: Vec<Expr>,
    /// What a change of these keys begins.
    border: Border,
    last: Option<Vec<u8>>,
}

impl Borders {
    pub(super) fn new(spec: &WindowSpec) -> Borders {
        let order = spec.order_by.iter().map(|key| key.expr.clone()).collect();
        Borders([
            Keys { exprs: order, border: Border::Peers, last: None },
            Keys { exprs: spec.partition_by.clone(), border: Border::Partition, last: None },
        ])
    }

    pub(super) fn of(&mut self, ctx: &ExecContext, chunk: &Chunk) -> Result<Vec<Border>, ExecError> {
        let mut borders = vec![Border::None; chunk.num_rows()];
        for keys in &mut self.0 {
            let kinds: Vec<_> = keys.exprs.iter().map(|expr| KeyKind::of(expr.field_type_ref())).collect();
            let (mut pieces, mut unseen) = (Pieces::of(chunk.clone()), borders.iter_mut());
            while let Some((_, values)) = pieces.next(&ctx.eval, |piece| project(ctx, &keys.exprs, piece))? {
                let encoded = EncodedRows::equality(&kinds, values.columns(), values.num_rows());
                let mut before = keys.last.as_deref();
                for (row, border) in (0..values.num_rows()).zip(&mut unseen) {
                    let key = encoded.row(row);
                    if before.replace(key) != Some(key) {
                        *border = keys.border;
                    }
                }
                keys.last = before.map(<[u8]>::to_vec);
            }
        }
        Ok(borders)
    }
}

/// Where a row stands. Positions are those of its batch; the counts go on from one batch to the next.
#[derive(Clone, Default)]
pub(super) struct Place {
    pub(super) row: usize,
    pub(super) partition: Range<usize>,
    pub(super) peers: Range<usize>,
    pub(super) number: i64,
    pub(super) rank: i64,
    pub(super) dense_rank: i64,
}

/// Walks over the rows of batches.
#[derive(Default)]
pub(super) struct Layout {
    borders: Vec<Border>,
    next: usize,
    last: Place,
}

impl Layout {
    pub(super) fn begin_batch(&mut self, borders: Vec<Border>) {
        (self.borders, self.next) = (borders, 0);
    }

    /// The places of the next rows.
    pub(super) fn advance(&mut self, rows: usize) -> Vec<Place> {
        let (borders, place) = (&self.borders, &mut self.last);
        let up_to = |row: usize, end: Border| {
            row..row + 1 + borders[row + 1..].iter().take_while(|border| **border < end).count()
        };
        let places = (self.next..self.next + rows).map(|row| {
            if borders[row] == Border::Partition {
                *place = Place { partition: up_to(row, Border::Partition), ..Place::default() };
            }
            place.row = row;
            place.number += 1;
            if borders[row] >= Border::Peers {
                place.peers = up_to(row, Border::Peers);
                place.rank = place.number;
                place.dense_rank += 1;
            }
            place.clone()
        });
        self.next += rows;
        places.collect()
    }
}
