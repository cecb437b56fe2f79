//! TiKV's execution of a DAG request, after `runner.rs` and the executors of `tidb_query_executors`.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use prost::Message;
use tidewater_proto::coprocessor::{KeyRange, Request, Response};
use tidewater_proto::tipb::{self, EncodeType, ExecType, ExprType, FieldType};
use tidewater_proto::{StoreRequest, StoreResponse, StoreService, kvrpcpb};
use tidewater_types::{Collation, Decimal};

use super::Checked;
use super::datum::{self, Datum, Kind, Value, text};
use super::expr::{Expr, truth};
use super::scan::Scan;
use super::store::require;

const BATCH_ROWS_FIRST: usize = 32;
const BATCH_ROWS_MAX: usize = 1024;

type Rows = Vec<Vec<Datum>>;

enum Step {
    Selection(Vec<Expr>),
    Projection(Vec<Expr>),
    Limit(usize),
    /// The sort keys, whether each is descending, the limit, and the rows so far.
    TopN(Vec<Expr>, Vec<bool>, usize, Rows),
    Aggregation(Aggregation),
}

struct Aggregation {
    keys: Vec<Expr>,
    /// The function, its argument and its result type.
    calls: Vec<(ExprType, Expr, FieldType)>,
    is_streamed: bool,
    positions: BTreeMap<Vec<Datum>, usize>,
    /// The states, and then the keys.
    groups: Vec<Vec<Option<Value>>>,
}

pub(super) async fn execute(store: &dyn StoreService, request: &Request) -> Checked<Response> {
    let dag = tipb::DagRequest::decode(request.data.clone()).map_err(text)?;
    let has_zone = !dag.time_zone_name.is_empty() || dag.time_zone_offset != 0;
    require(!has_zone && dag.sql_mode == 0, "time zones and SQL modes change how TiKV reads dates")?;
    let (first, above) = dag.executors.split_first().ok_or("no executors")?;
    let scan = match first.tp() {
        ExecType::TypeTableScan => Scan::table(first.tbl_scan.clone().unwrap_or_default()),
        ExecType::TypeIndexScan => Scan::index(first.idx_scan.clone().unwrap_or_default()),
        other => return Err(format!("unexpected first executor {other:?}")),
    };
    let page_rows = if request.paging_size == 0 { usize::MAX } else { request.paging_size as usize };
    let mut schema = scan.schema.clone();
    let steps = above.iter().map(|executor| Step::parse(executor, &mut schema, page_rows));
    let mut steps = steps.collect::<Checked<Vec<_>>>()?;
    for KeyRange { start, end } in &request.ranges {
        let is_of_table = |key: &Bytes| key.len() >= 9 && key[0] == b't';
        require(is_of_table(start) && is_of_table(end) && start < end, "an invalid range")?;
    }

    let mut ranges = VecDeque::from(request.ranges.clone());
    let (mut output, mut produced) = (Rows::new(), vec![0; dag.executors.len()]);
    let (mut batch_rows, mut last_key) = (BATCH_ROWS_FIRST, Bytes::new());
    let mut is_drained = false;
    while !is_drained && output.len() < page_rows && steps.iter().all(|step| step.groups() < page_rows) {
        let pairs = match read(store, request, &scan, &mut ranges, batch_rows).await? {
            Ok(pairs) => pairs,
            Err(refusal) => return Ok(*refusal),
        };
        last_key = pairs.last().map(|pair| pair.key.clone()).unwrap_or_default();
        let rows = pairs.iter().map(|pair| scan.decode(&pair.key, &pair.value)).collect::<Checked<Rows>>()?;
        produced[0] += rows.len();
        output.extend(push(&mut steps, &mut produced[1..], rows)?);
        is_drained = pairs.len() < batch_rows || steps.iter().any(|step| matches!(step, Step::Limit(0)));
        batch_rows = (2 * batch_rows).min(BATCH_ROWS_MAX);
    }
    for index in 0..steps.len() {
        // A top-N takes the end of a page for the end of its input.
        is_drained |= matches!(steps[index], Step::TopN(..));
        let rows = steps[index].finish()?;
        produced[index + 1] += rows.len();
        output.extend(push(&mut steps[index + 1..], &mut produced[index + 2..], rows)?);
    }

    let mut response = encode(&dag, &schema, &output)?;
    if dag.collect_execution_summaries {
        let summary = |rows: &usize| tipb::ExecutorExecutionSummary {
            num_produced_rows: *rows as u64,
            num_iterations: 1,
            ..Default::default()
        };
        response.execution_summaries = produced.iter().map(summary).collect();
    }
    let range = (!is_drained).then(|| match scan.desc {
        true => KeyRange { start: last_key, end: request.ranges[request.ranges.len() - 1].end.clone() },
        false => KeyRange { start: request.ranges[0].start.clone(), end: after(&last_key) },
    });
    let scan_detail_v2 =
        Some(kvrpcpb::ScanDetailV2 { processed_versions: produced[0] as u64, ..Default::default() });
    Ok(Response {
        data: response.encode_to_vec().into(),
        range,
        exec_details_v2: Some(kvrpcpb::ExecDetailsV2 { scan_detail_v2 }),
        ..Default::default()
    })
}

fn after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

fn is_point(range: &KeyRange) -> bool {
    let mut next = range.start.to_vec();
    for byte in next.iter_mut().rev() {
        *byte = byte.wrapping_add(1);
        if *byte != 0 {
            break;
        }
    }
    range.end == next
}

/// Takes up to `count` pairs from the ranges, or returns the response for a region error or a lock.
async fn read(
    store: &dyn StoreService,
    request: &Request,
    scan: &Scan,
    ranges: &mut VecDeque<KeyRange>,
    count: usize,
) -> Checked<Result<Vec<kvrpcpb::KvPair>, Box<Response>>> {
    let mut pairs: Vec<kvrpcpb::KvPair> = Vec::new();
    while pairs.len() < count
        && let Some(mut range) = if scan.desc { ranges.pop_back() } else { ranges.pop_front() }
    {
        if scan.accepts_points && is_point(&range) {
            range.end = after(&range.start);
        }
        let (from, to) = if scan.desc { (&range.end, &range.start) } else { (&range.start, &range.end) };
        let message = kvrpcpb::ScanRequest {
            context: request.context.clone(),
            start_key: from.clone(),
            end_key: to.clone(),
            limit: (count - pairs.len()) as u32,
            version: request.start_ts,
            key_only: scan.key_only,
            reverse: scan.desc,
            sample_step: 0,
        };
        let Ok(StoreResponse::Scan(found)) = store.call(StoreRequest::Scan(message)).await else {
            return Err("the scan has no response".to_owned());
        };
        let error = found.error.or_else(|| found.pairs.iter().find_map(|pair| pair.error.clone()));
        if found.region_error.is_some() || error.is_some() {
            let (locked, other_error) = error.map(|error| (error.locked, error.abort)).unwrap_or_default();
            let refusal =
                Response { region_error: found.region_error, locked, other_error, ..Default::default() };
            return Ok(Err(Box::new(refusal)));
        }
        pairs.extend(found.pairs);
        if let Some(last) = pairs.get(count - 1) {
            match scan.desc {
                true if range.start < last.key => {
                    ranges.push_back(KeyRange { end: last.key.clone(), ..range })
                }
                false if after(&last.key) < range.end => {
                    ranges.push_front(KeyRange { start: after(&last.key), ..range })
                }
                _ => {}
            }
        }
    }
    Ok(Ok(pairs))
}

fn push(steps: &mut [Step], produced: &mut [usize], mut rows: Rows) -> Checked<Rows> {
    for (step, produced) in steps.iter_mut().zip(produced) {
        rows = step.push(rows)?;
        *produced += rows.len();
    }
    Ok(rows)
}

fn encode(dag: &tipb::DagRequest, schema: &[FieldType], rows: &Rows) -> Checked<tipb::SelectResponse> {
    let offsets: Vec<usize> = dag.output_offsets.iter().map(|offset| *offset as usize).collect();
    require(offsets.iter().all(|offset| *offset < schema.len()), "an invalid output offset")?;
    let fits_chunks = offsets.iter().all(|offset| datum::kind(&schema[*offset]).is_ok());
    let encode_type = if fits_chunks { dag.encode_type() } else { EncodeType::TypeDefault };
    let mut response = tipb::SelectResponse { encode_type: encode_type.into(), ..Default::default() };
    for rows in rows.chunks(BATCH_ROWS_MAX) {
        let mut data = Vec::new();
        if encode_type == EncodeType::TypeDefault {
            rows.iter()
                .for_each(|row| offsets.iter().for_each(|offset| data.extend_from_slice(&row[*offset])));
        } else {
            for offset in &offsets {
                let column: Vec<_> = rows.iter().map(|row| &row[*offset]).collect();
                datum::write_column(&column, &schema[*offset], &mut data)?;
            }
        }
        response.chunks.push(tipb::Chunk { rows_data: data.into() });
    }
    Ok(response)
}

fn eval_all(exprs: &[Expr], row: &[Datum]) -> Checked<Vec<Value>> {
    exprs.iter().map(|expr| expr.eval(row)).collect()
}

impl Step {
    /// Replaces `schema` with that of the step's output.
    fn parse(executor: &tipb::Executor, schema: &mut Vec<FieldType>, page_rows: usize) -> Checked<Self> {
        let executor = executor.clone();
        Ok(match executor.tp() {
            ExecType::TypeSelection => {
                let conditions = Expr::parse_all(&executor.selection.unwrap_or_default().conditions, schema)?;
                let is_string = |condition: &Expr| datum::kind(&condition.ty) == Ok(Kind::Bytes);
                require(!conditions.iter().any(is_string), "a string as a condition can warn")?;
                Self::Selection(conditions)
            }
            ExecType::TypeProjection => {
                let exprs = Expr::parse_all(&executor.projection.unwrap_or_default().exprs, schema)?;
                *schema = exprs.iter().map(|expr| expr.ty.clone()).collect();
                Self::Projection(exprs)
            }
            ExecType::TypeLimit => Self::Limit(executor.limit.unwrap_or_default().limit as usize),
            ExecType::TypeTopN => {
                let top = executor.top_n.unwrap_or_default();
                let keys: Vec<_> = top.order_by.iter().filter_map(|item| item.expr.clone()).collect();
                require(!keys.is_empty(), "missing top-N column")?;
                let (keys, limit) = (Expr::parse_all(&keys, schema)?, top.limit as usize);
                match limit > page_rows {
                    true => Self::Selection(Vec::new()),
                    false => Self::TopN(
                        keys,
                        top.order_by.iter().map(|item| item.desc).collect(),
                        limit,
                        Vec::new(),
                    ),
                }
            }
            kind @ (ExecType::TypeAggregation | ExecType::TypeStreamAgg) => {
                let message = executor.aggregation.unwrap_or_default();
                Self::Aggregation(Aggregation::parse(&message, kind == ExecType::TypeStreamAgg, schema)?)
            }
            other => return Err(format!("unexpected executor {other:?}")),
        })
    }

    fn groups(&self) -> usize {
        if let Self::Aggregation(aggregation) = self { aggregation.groups.len() } else { 0 }
    }

    fn push(&mut self, mut rows: Rows) -> Checked<Rows> {
        match self {
            Self::Selection(conditions) => {
                for condition in conditions {
                    let values = rows.iter().map(|row| condition.eval(row)).collect::<Checked<Vec<_>>>()?;
                    let mut values = values.iter();
                    rows.retain(|_| values.next().and_then(truth) == Some(true));
                }
            }
            Self::Projection(exprs) => {
                for row in &mut rows {
                    let datums = exprs.iter().map(|expr| datum::encode(&expr.eval(row)?, &expr.ty));
                    *row = datums.collect::<Checked<_>>()?;
                }
            }
            Self::Limit(left) => {
                rows.truncate(*left);
                *left -= rows.len();
            }
            Self::TopN(.., kept) => kept.append(&mut rows),
            Self::Aggregation(aggregation) => rows.drain(..).try_for_each(|row| aggregation.add(&row))?,
        }
        Ok(rows)
    }

    fn finish(&mut self) -> Checked<Rows> {
        match self {
            Self::TopN(keys, descending, limit, rows) => {
                let collations = keys.iter().map(Expr::order).collect::<Checked<Vec<_>>>()?;
                let keyed = rows.drain(..).map(|row| Ok((eval_all(keys, &row)?, row)));
                let mut keyed = keyed.collect::<Checked<Vec<_>>>()?;
                keyed.sort_by(|(left, _), (right, _)| {
                    let order = |at: usize| {
                        let order = datum::compare(&left[at], &right[at], collations[at]);
                        if descending[at] { order.reverse() } else { order }
                    };
                    (0..keys.len()).map(order).fold(Ordering::Equal, Ordering::then)
                });
                Ok(keyed.into_iter().take(*limit).map(|(_, row)| row).collect())
            }
            Self::Aggregation(aggregation) => {
                let types = aggregation.schema();
                let encode = |(value, ty): (&Option<Value>, _)| {
                    datum::encode(value.as_ref().unwrap_or(&Value::Null), ty)
                };
                aggregation
                    .groups
                    .iter()
                    .map(|group| group.iter().zip(&types).map(encode).collect())
                    .collect()
            }
            _ => Ok(Vec::new()),
        }
    }
}

impl Aggregation {
    fn parse(message: &tipb::Aggregation, is_streamed: bool, schema: &mut Vec<FieldType>) -> Checked<Self> {
        require(!message.group_by.is_empty() || !message.agg_func.is_empty(), "an empty aggregation")?;
        let mut calls = Vec::new();
        for call in &message.agg_func {
            let [arg] = &call.children[..] else { return Err("an aggregate takes one argument".to_owned()) };
            let (arg, mut ty) = (Expr::parse(arg, schema)?, call.field_type.clone().unwrap_or_default());
            let fits = match (call.tp(), datum::kind(&arg.ty)?, datum::kind(&ty)?) {
                (ExprType::Count, ..) => {
                    ty = FieldType { tp: 8, flag: 32, ..Default::default() };
                    true
                }
                (ExprType::Sum, Kind::Int | Kind::Decimal, Kind::Decimal) => true,
                (ExprType::Sum, Kind::Real, Kind::Real) => true,
                (ExprType::Min | ExprType::Max, from, to) => from == to && datum::order(to, &ty).is_ok(),
                (ExprType::First, from, to) => from == to,
                (ExprType::AggBitAnd | ExprType::AggBitOr | ExprType::AggBitXor, Kind::Int, Kind::Int) => {
                    true
                }
                _ => false,
            };
            require(fits && !call.has_distinct, &format!("unsupported aggregate {:?}", call.tp()))?;
            calls.push((call.tp(), arg, ty));
        }
        let keys = Expr::parse_all(&message.group_by, schema)?;
        let aggregation = Self { keys, calls, is_streamed, positions: BTreeMap::new(), groups: Vec::new() };
        *schema = aggregation.schema();
        Ok(aggregation)
    }

    fn schema(&self) -> Vec<FieldType> {
        self.calls.iter().map(|(.., ty)| ty).chain(self.keys.iter().map(|key| &key.ty)).cloned().collect()
    }

    fn add(&mut self, row: &[Datum]) -> Checked<()> {
        let keys = eval_all(&self.keys, row)?;
        let identity = keys.iter().zip(&self.keys).map(|(value, key)| match value {
            Value::Bytes(bytes) => {
                let mut sort_key = vec![1];
                key.order()?.write_sort_key(bytes, &mut sort_key);
                Ok(sort_key)
            }
            other => datum::encode(other, &key.ty),
        });
        let identity = identity.collect::<Checked<Vec<_>>>()?;
        if !self.positions.contains_key(&identity) {
            if self.is_streamed {
                self.positions.clear();
            }
            self.positions.insert(identity.clone(), self.groups.len());
            let states = self.calls.iter().map(|(function, ..)| match function {
                ExprType::Count | ExprType::AggBitOr | ExprType::AggBitXor => Some(Value::Int(0)),
                ExprType::AggBitAnd => Some(Value::Int(-1)),
                _ => None,
            });
            self.groups.push(states.chain(keys.into_iter().map(Some)).collect());
        }
        for (state, (function, arg, ty)) in self.groups[self.positions[&identity]].iter_mut().zip(&self.calls)
        {
            *state = update(*function, state.take(), arg.eval(row)?, datum::collation(ty)?)?;
        }
        Ok(())
    }
}

fn update(
    function: ExprType,
    state: Option<Value>,
    value: Value,
    collation: Collation,
) -> Checked<Option<Value>> {
    use ExprType as F;
    use Value::{Int, Null, Real};
    let value = match (function, value) {
        (F::Sum, Int(value)) => Value::Decimal(Decimal::from_i128(value, 0)),
        (_, value) => value,
    };
    Ok(Some(match (function, state, value) {
        (F::First, state, value) => state.unwrap_or(value),
        (_, state, Null) => return Ok(state),
        (_, None, value) => value,
        (F::Count, Some(Int(count)), _) => Int(count + 1),
        (F::AggBitAnd, Some(Int(bits)), Int(value)) => Int(bits & value),
        (F::AggBitOr, Some(Int(bits)), Int(value)) => Int(bits | value),
        (F::AggBitXor, Some(Int(bits)), Int(value)) => Int(bits ^ value),
        (F::Sum, Some(Real(sum)), Real(value)) => Real(sum + value),
        (F::Sum, Some(Value::Decimal(sum)), Value::Decimal(value)) => {
            Value::Decimal(sum.checked_add(value).map_err(text)?)
        }
        (_, Some(best), value) => {
            let wanted = if function == F::Min { Ordering::Less } else { Ordering::Greater };
            if datum::compare(&value, &best, collation) == wanted { value } else { best }
        }
    }))
}
