//! The one collation under which BETWEEN, IN and CASE compare their first operand with all others.
//!
//! These are usually rewritten to a comparison for each operand. Each would derive a collation from its own two sides,
//! and so miss the stronger claim of a third operand: `s BETWEEN BINARY 'A' AND 'z'` compares bytes at both ends.

use tidewater_types::Collation;

use crate::collate;
use crate::expr::Expr;
use crate::infer::cast_to_collation;

/// The collation of all strings among the operands, if a comparison of only two of them would use another.
///
/// Otherwise the operands stay as they are, and so remain usable for index ranges.
pub fn shared_collation<'a>(operands: impl IntoIterator<Item = &'a Expr>) -> Option<Collation> {
    let mut operands = operands.into_iter();
    let first = operands.next().filter(|first| is_text(first))?;
    let texts: Vec<Expr> =
        std::iter::once(first).chain(operands.filter(|own| is_text(own))).cloned().collect();
    let derive =
        |operands: &[Expr]| collate::derive("eq", operands).ok().map(|(collation, _)| collation.current());
    let shared = derive(&texts).filter(|_| texts.len() > 2)?;
    texts[1..].iter().any(|other| derive(&[first.clone(), other.clone()]) != Some(shared)).then_some(shared)
}

/// The two sides of a comparison, converted to the [`shared_collation`] if there is one and both are strings.
pub fn in_shared_collation(pair: Vec<Expr>, shared: Option<Collation>) -> Vec<Expr> {
    let Some(collation) = shared.filter(|_| pair.iter().all(is_text)) else { return pair };
    pair.into_iter().map(|side| cast_to_collation(side, collation)).collect()
}

fn is_text(operand: &Expr) -> bool {
    operand.field_type_ref().has_charset()
}
