//! The identity of a plan. Hot path: every statement that is planned computes one, so nothing is rendered as text.

use sha2::{Digest, Sha256};
use tidewater_plan::{CopNode, CopOp, PhysicalPlan, ScanMethod};
use tidewater_types::deeper;

use crate::Reader;

/// Hashes the operators, join methods, tables and indexes of a plan, but not its expressions and estimates. Filters
/// and projections do not count either: a cached plan repeats conditions that a plan for known values can omit.
/// The result is the same on every node and after a restart.
pub fn fingerprint(root: &PhysicalPlan) -> u64 {
    let mut hash = Fnv(0xcbf2_9ce4_8422_2325);
    hash.plan(root);
    hash.0
}

/// Returns the 64 hexadecimal digits that identify a plan of the statement with this digest.
pub fn plan_digest(statement_digest: &str, fingerprint: u64) -> String {
    hex::encode(
        Sha256::new().chain_update(statement_digest).chain_update(fingerprint.to_be_bytes()).finalize(),
    )
}

/// FNV-1a. Digests are stored, and the hashers of `std` and `foldhash` may change between versions.
struct Fnv(u64);

impl Fnv {
    fn field(&mut self, bytes: impl AsRef<[u8]>) {
        for byte in bytes.as_ref().iter().chain(&[0xff]) {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    fn plan(&mut self, plan: &PhysicalPlan) {
        match plan {
            PhysicalPlan::Selection(node) => return deeper(|| self.plan(&node.child)),
            PhysicalPlan::Projection(node) => return deeper(|| self.plan(&node.child)),
            _ => self.field(plan.name()),
        }
        if let Some(reader) = Reader::of(plan) {
            self.field(&*reader.table.database);
            self.field(reader.table.info.name.lower());
            self.field(&*reader.table.alias);
            self.field(reader.index.map_or("", |index| index.name.lower()));
            self.field([reader.is_full(), reader.keep_order, reader.desc].map(u8::from));
            self.steps(reader.steps);
            match reader.method {
                ScanMethod::Columns | ScanMethod::ColumnsByKey => self.field("columns"),
                ScanMethod::VectorIndex(name) => self.field(name),
                _ => {}
            }
        }
        if let Some(exchange) = plan.as_exchange() {
            self.field(exchange.kind.name());
        }
        match plan {
            PhysicalPlan::IndexLookUp(node) => self.steps(&node.table_cop),
            PhysicalPlan::HashJoin(join) | PhysicalPlan::MergeJoin(join) => {
                self.field([join.kind as u8, join.build as u8])
            }
            PhysicalPlan::IndexJoin(join) => self.field([join.kind as u8]),
            _ => {}
        }
        plan.children().into_iter().for_each(|child| deeper(|| self.plan(child)));
        self.field(")");
    }

    fn steps(&mut self, steps: &[CopNode]) {
        for step in steps {
            self.field([match step.op {
                CopOp::Selection(_) | CopOp::Projection(_) => continue,
                CopOp::Aggregation { streamed, .. } => 2 + u8::from(streamed),
                CopOp::TopN { .. } => 4,
                CopOp::Limit(_) => 5,
                CopOp::Sample { .. } => 6,
            }]);
        }
        self.field("");
    }
}
