//! Fragments as messages. Fields mean what those of `tidewater_plan` do.
//!
//! A tree is a list in post-order, so the nesting of a message does not grow with the plan.

use bytes::Bytes;
use prost::{Message, Oneof};
use tidewater_plan::JoinKind;
use tidewater_proto::tipb::{ByItem, Expr, FieldType};

/// A join kind is sent as its position here.
pub(crate) const JOIN_KINDS: [JoinKind; 7] = [
    JoinKind::Inner,
    JoinKind::LeftOuter,
    JoinKind::RightOuter,
    JoinKind::Semi,
    JoinKind::AntiSemi,
    JoinKind::LeftOuterSemi,
    JoinKind::AntiLeftOuterSemi,
];

#[derive(Clone, Message)]
pub(crate) struct Fragment {
    #[prost(message, required, tag = "1")]
    pub sender: ExchangeSender,
    #[prost(message, repeated, tag = "2")]
    pub nodes: Vec<Node>,
    /// Whether its inputs are gathered on the first store.
    #[prost(bool, tag = "3")]
    pub is_single: bool,
    /// The stores that run it.
    #[prost(uint64, repeated, tag = "4")]
    pub stores: Vec<u64>,
}

#[derive(Clone, Message)]
pub(crate) struct ExchangeSender {
    /// The node that receives the rows.
    #[prost(uint32, tag = "1")]
    pub receiver_id: u32,
    /// Whether there is one receiver, instead of one on each store.
    #[prost(bool, tag = "2")]
    pub is_gathered: bool,
    /// Without them every receiver gets all rows.
    #[prost(message, optional, tag = "3")]
    pub hash_keys: Option<Exprs>,
    /// If there are any, the only key is looked up here instead of being hashed.
    #[prost(message, repeated, tag = "4")]
    pub intervals: Vec<Interval>,
}

impl ExchangeSender {
    pub(crate) fn is_broadcast(&self) -> bool {
        self.hash_keys.is_none() && !self.is_gathered
    }
}

/// The keys from `first` up to the next interval.
#[derive(Clone, Message)]
pub(crate) struct Interval {
    #[prost(sint64, tag = "1")]
    pub first: i64,
    /// The position of a store.
    #[prost(uint32, tag = "2")]
    pub receiver: u32,
}

#[derive(Clone, Message)]
pub(crate) struct Node {
    #[prost(oneof = "Operator", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14")]
    pub operator: Option<Operator>,
    #[prost(uint32, tag = "32")]
    pub id: u32,
    #[prost(double, tag = "33")]
    pub rows: f64,
    #[prost(message, repeated, tag = "34")]
    pub columns: Vec<Column>,
    #[prost(message, required, tag = "35")]
    pub threads: Threads,
}

#[derive(Clone, Message)]
pub(crate) struct Column {
    #[prost(message, required, tag = "1")]
    pub field_type: FieldType,
    /// For error messages.
    #[prost(string, tag = "2")]
    pub name: String,
}

#[derive(Clone, Message)]
pub(crate) struct Threads {
    #[prost(oneof = "Distribution", tags = "1, 2, 3, 4, 5")]
    pub distribution: Option<Distribution>,
}

#[derive(Clone, Oneof)]
pub(crate) enum Distribution {
    #[prost(message, tag = "1")]
    InTurn(()),
    #[prost(message, tag = "2")]
    ByKeys(Exprs),
    #[prost(message, tag = "3")]
    ByJoinKeys(()),
    #[prost(message, tag = "4")]
    Broadcast(()),
    #[prost(bool, tag = "5")]
    AsInput(bool),
}

#[derive(Clone, Oneof)]
pub(crate) enum Operator {
    #[prost(message, tag = "1")]
    Scan(Scan),
    #[prost(message, tag = "2")]
    ExchangeReceiver(()),
    #[prost(message, tag = "3")]
    Selection(Exprs),
    #[prost(message, tag = "4")]
    Projection(Exprs),
    #[prost(message, tag = "5")]
    HashAgg(Aggregation),
    #[prost(message, tag = "6")]
    StreamAgg(Aggregation),
    #[prost(message, tag = "7")]
    Sort(Order),
    #[prost(message, tag = "8")]
    TopN(Order),
    #[prost(message, tag = "9")]
    Limit(Order),
    #[prost(message, tag = "10")]
    HashJoin(HashJoin),
    /// With the number of its children.
    #[prost(uint32, tag = "11")]
    UnionAll(u32),
    #[prost(message, tag = "12")]
    Expand(Expand),
    #[prost(message, tag = "13")]
    Window(Window),
    #[prost(message, tag = "14")]
    MaxOneRow(()),
}

#[derive(Clone, Message)]
pub(crate) struct Exprs {
    #[prost(message, repeated, tag = "1")]
    pub exprs: Vec<Expr>,
}

#[derive(Clone, Message)]
pub(crate) struct Scan {
    /// Its position among the ranges of the dispatch.
    #[prost(uint32, tag = "1")]
    pub number: u32,
    /// The coprocessor request, with the steps above the scan.
    #[prost(bytes = "bytes", tag = "2")]
    pub request: Bytes,
    #[prost(uint64, optional, tag = "3")]
    pub rows_wanted: Option<u64>,
    /// For each output, the scan column that takes its runtime filters, or -1.
    #[prost(sint64, repeated, tag = "4")]
    pub filtered: Vec<i64>,
    #[prost(bool, tag = "5")]
    pub keep_order: bool,
}

#[derive(Clone, Message)]
pub(crate) struct Aggregation {
    #[prost(message, repeated, tag = "1")]
    pub aggregates: Vec<Expr>,
    #[prost(message, repeated, tag = "2")]
    pub group_by: Vec<Expr>,
}

#[derive(Clone, Message)]
pub(crate) struct Order {
    #[prost(message, repeated, tag = "1")]
    pub by: Vec<ByItem>,
    #[prost(uint64, tag = "2")]
    pub offset: u64,
    #[prost(uint64, tag = "3")]
    pub count: u64,
}

#[derive(Clone, Message)]
pub(crate) struct HashJoin {
    #[prost(uint32, tag = "1")]
    pub kind: u32,
    #[prost(bool, tag = "2")]
    pub builds_left: bool,
    #[prost(message, repeated, tag = "3")]
    pub keys: Vec<JoinKey>,
    #[prost(message, repeated, tag = "4")]
    pub null_aware_keys: Vec<JoinKey>,
    #[prost(message, repeated, tag = "5")]
    pub other_conditions: Vec<Expr>,
}

#[derive(Clone, Message)]
pub(crate) struct JoinKey {
    #[prost(message, required, tag = "1")]
    pub left: Expr,
    #[prost(message, required, tag = "2")]
    pub right: Expr,
    #[prost(uint32, tag = "3")]
    pub collation: u32,
    #[prost(bool, tag = "4")]
    pub null_safe: bool,
}

#[derive(Clone, Message)]
pub(crate) struct Expand {
    #[prost(message, repeated, tag = "1")]
    pub levels: Vec<Exprs>,
}

#[derive(Clone, Message)]
pub(crate) struct Window {
    #[prost(message, repeated, tag = "1")]
    pub partition_by: Vec<Expr>,
    #[prost(message, repeated, tag = "2")]
    pub order_by: Vec<ByItem>,
    #[prost(message, repeated, tag = "3")]
    pub calls: Vec<WindowCall>,
    #[prost(bool, tag = "4")]
    pub keep_order: bool,
}

#[derive(Clone, Message)]
pub(crate) struct WindowCall {
    #[prost(oneof = "WindowFunction", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10")]
    pub function: Option<WindowFunction>,
    #[prost(message, repeated, tag = "32")]
    pub args: Vec<Expr>,
    /// The start and the end, if the function has a frame.
    #[prost(message, repeated, tag = "33")]
    pub frame: Vec<FrameEnd>,
}

#[derive(Clone, Oneof)]
pub(crate) enum WindowFunction {
    #[prost(message, tag = "1")]
    RowNumber(()),
    #[prost(message, tag = "2")]
    Rank(()),
    #[prost(message, tag = "3")]
    DenseRank(()),
    #[prost(message, tag = "4")]
    PercentRank(()),
    #[prost(message, tag = "5")]
    CumeDist(()),
    #[prost(uint64, tag = "6")]
    Ntile(u64),
    #[prost(sint64, tag = "7")]
    Shifted(i64),
    #[prost(uint64, tag = "8")]
    NthValue(u64),
    #[prost(message, tag = "9")]
    LastValue(()),
    /// The argument is the aggregate call.
    #[prost(message, tag = "10")]
    Aggregate(()),
}

#[derive(Clone, Message)]
pub(crate) struct FrameEnd {
    /// Absent if unbounded.
    #[prost(oneof = "FrameBound", tags = "1, 2, 3")]
    pub bound: Option<FrameBound>,
}

#[derive(Clone, Oneof)]
pub(crate) enum FrameBound {
    #[prost(sint64, tag = "1")]
    Rows(i64),
    #[prost(message, tag = "2")]
    Peers(()),
    /// The key and the limit.
    #[prost(message, tag = "3")]
    Value(Exprs),
}
