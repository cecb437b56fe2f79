//! [`Commit`] as a prewrite request.

use std::collections::BTreeSet;

use super::lock::{decode_claim, encode_claim};
use super::{Invalid, Kind, check, known, read_columns, without_source, write_columns};
use crate::internal::command::{
    Command, Commit, CommitPath, LargeValues, Mutation, Outcome, Output, Prewritten, Refusal,
};
use crate::internal::rangelockpb;
use crate::kvrpcpb::prewrite_request::{ForUpdateTsConstraint, PessimisticAction};
use crate::kvrpcpb::{self, AssertionLevel, Context, KeyError, Op, PrewriteRequest, PrewriteResponse};
use crate::{AMEND_LOCKS_SOURCE, STRICT_PREWRITE_SOURCE, StoreRequest, errorpb};

/// An assertion level that stores of release 0.1.0 refuse. They would take placeholders for data.
const HAS_PLACEHOLDERS: i32 = -1;

pub(super) fn encode(commit: Commit) -> (StoreRequest, Kind) {
    let (is_amend, mut context) = (commit.path == CommitPath::Amend, commit.context);
    let source = &mut context.request_source;
    if is_amend {
        source.push_str(AMEND_LOCKS_SOURCE);
    } else {
        source.push_str(if commit.is_strict { STRICT_PREWRITE_SOURCE } else { "" });
        commit.large_values.iter().for_each(|values| write_columns(source, &values.kept));
    }
    let has_placeholders = commit.large_values.is_some_and(|values| values.has_placeholders);
    // A constraint without a timestamp only requires that the key is held. It goes first, so release 0.1.1 ignores it.
    let constraints = |(mutation, index): (&Mutation, u32)| {
        let expected = [mutation.must_be_held.then_some(0), Some(mutation.conflict_ts).filter(|ts| *ts != 0)];
        expected
            .into_iter()
            .flatten()
            .map(move |ts| ForUpdateTsConstraint { index, expected_for_update_ts: ts })
    };
    let mut request = PrewriteRequest {
        primary_lock: commit.primary,
        start_version: commit.start_ts,
        lock_ttl: commit.ttl_ms,
        skip_constraint_check: commit.skips_constraint_check,
        pessimistic_actions: commit.mutations.iter().map(|mutation| mutation.check.into()).collect(),
        txn_size: commit.txn_size,
        for_update_ts: commit.for_update_ts,
        min_commit_ts: commit.min_commit_ts,
        max_commit_ts: commit.max_commit_ts,
        assertion_level: if has_placeholders { HAS_PLACEHOLDERS } else { commit.assertions.into() },
        for_update_ts_constraints: commit.mutations.iter().zip(0..).flat_map(constraints).collect(),
        guarded: commit.is_guarded,
        across_regions: commit.across_regions,
        ..Default::default()
    };
    let write = |Mutation { op, key, value, assertion, .. }| kvrpcpb::Mutation {
        op: op.into(),
        key,
        value,
        assertion: assertion.into(),
    };
    let claims = commit.claims.into_iter().map(|claim| encode_claim(claim, Op::SharedLock));
    request.mutations = commit.mutations.into_iter().map(write).chain(claims).collect();
    match commit.path {
        CommitPath::TwoPhase { refuses_pushes: true } => request.min_commit_ts = 0,
        CommitPath::TwoPhase { .. } | CommitPath::Amend => {}
        CommitPath::Async { secondaries } => {
            (request.use_async_commit, request.secondaries) = (true, secondaries)
        }
        CommitPath::OnePhase { or_async } => {
            (request.try_one_pc, request.use_async_commit) = (true, or_async.is_some());
            request.secondaries = or_async.unwrap_or_default();
        }
    }
    let Some(claims) = commit.ranges else {
        request.context = Some(context);
        return (StoreRequest::Prewrite(request), Kind::Prewrite { is_amend });
    };
    let inner = Box::new(rangelockpb::Commit { prewrite: Some(request), claims });
    let command = Some(rangelockpb::request::Command::Commit(inner));
    let request = rangelockpb::Request {
        context: Some(context),
        start_ts: commit.start_ts,
        command,
        ..Default::default()
    };
    (request.into_store_request(), Kind::RangeCommit)
}

pub(super) fn decode(request: PrewriteRequest) -> (Result<Command, Invalid>, Kind) {
    let commit = decode_prewrite(request);
    let is_amend = commit.as_ref().is_ok_and(|commit| commit.path == CommitPath::Amend);
    (commit.map(Command::Commit), Kind::Prewrite { is_amend })
}

pub(super) fn decode_with_ranges(
    context: Option<Context>,
    start_ts: u64,
    inner: rangelockpb::Commit,
) -> Result<Command, Invalid> {
    let commit = decode_prewrite(PrewriteRequest { context, ..inner.prewrite.unwrap_or_default() })?;
    if commit.start_ts != start_ts {
        return Err(Invalid::Fields("the range locks and the writes are of different transactions"));
    }
    Ok(Command::Commit(Commit { ranges: Some(inner.claims), ..commit }))
}

fn decode_prewrite(mut request: PrewriteRequest) -> Result<Commit, Invalid> {
    let mut claims: Vec<_> = request.mutations.iter().rev().map_while(decode_claim).collect();
    claims.reverse();
    request.mutations.truncate(request.mutations.len() - claims.len());
    let has_placeholders = request.assertion_level == HAS_PLACEHOLDERS;
    let source = request.context.as_ref().map_or("", |context| &context.request_source);
    Ok(Commit {
        path: if source == AMEND_LOCKS_SOURCE { CommitPath::Amend } else { decode_path(&request) },
        is_strict: source.starts_with(STRICT_PREWRITE_SOURCE),
        large_values: read_columns(source).map(|kept| LargeValues { kept, has_placeholders }),
        mutations: take_mutations(&mut request)?,
        context: without_source(request.context),
        primary: request.primary_lock,
        start_ts: request.start_version,
        for_update_ts: request.for_update_ts,
        min_commit_ts: request.min_commit_ts,
        max_commit_ts: request.max_commit_ts,
        ttl_ms: request.lock_ttl,
        txn_size: request.txn_size,
        claims,
        ranges: None,
        across_regions: request.across_regions,
        is_guarded: request.guarded,
        skips_constraint_check: request.skip_constraint_check,
        assertions: match has_placeholders {
            true => AssertionLevel::Off,
            false => known("assertion level", request.assertion_level)?,
        },
    })
}

fn take_mutations(request: &mut PrewriteRequest) -> Result<Vec<Mutation>, Invalid> {
    let is_pessimistic = request.for_update_ts != 0;
    // Some of TiKV's clients fill the actions of an optimistic transaction with zeros.
    let actions = if is_pessimistic || request.guarded { &request.pessimistic_actions[..] } else { &[] };
    let mut mutations = Vec::with_capacity(request.mutations.len());
    for (index, mutation) in request.mutations.drain(..).enumerate() {
        mutations.push(Mutation {
            op: known("operation", mutation.op)?,
            key: mutation.key,
            value: mutation.value,
            check: match actions.get(index) {
                Some(action) => known("pessimistic action", *action)?,
                None if is_pessimistic => PessimisticAction::SkipPessimisticCheck,
                None => PessimisticAction::DoConstraintCheck,
            },
            conflict_ts: 0,
            must_be_held: false,
            assertion: known("assertion", mutation.assertion)?,
        });
    }
    for constraint in &request.for_update_ts_constraints {
        if let Some(mutation) = mutations.get_mut(constraint.index as usize) {
            mutation.conflict_ts = constraint.expected_for_update_ts;
            mutation.must_be_held |= constraint.expected_for_update_ts == 0;
        }
    }
    Ok(mutations)
}

/// One phase is possible only with the whole transaction in one request.
fn decode_path(request: &PrewriteRequest) -> CommitPath {
    let is_whole = || {
        let here: BTreeSet<_> = request.mutations.iter().map(|mutation| &mutation.key).collect();
        request.secondaries.iter().all(|key| here.contains(key))
    };
    match request.use_async_commit.then(|| request.secondaries.clone()) {
        or_async if request.try_one_pc && (request.secondaries.is_empty() || is_whole()) => {
            CommitPath::OnePhase { or_async }
        }
        Some(secondaries) => CommitPath::Async { secondaries },
        None => CommitPath::TwoPhase { refuses_pushes: request.guarded && request.min_commit_ts == 0 },
    }
}

pub(super) fn response(
    output: Option<Output>,
    region_error: Option<errorpb::Error>,
    errors: Vec<KeyError>,
) -> PrewriteResponse {
    let Prewritten { min_commit_ts, commit_ts } = match output {
        Some(Output::Prewritten(prewritten)) => prewritten,
        _ => Prewritten::default(),
    };
    PrewriteResponse {
        region_error,
        errors,
        min_commit_ts,
        one_pc_commit_ts: commit_ts,
        ..Default::default()
    }
}

pub(super) fn outcome(response: PrewriteResponse, is_amend: bool) -> Outcome {
    check(response.region_error, response.errors)?;
    // Any other store has taken it for a repeated prewrite.
    if is_amend && response.min_commit_ts == 0 {
        return Err(Refusal::Unsupported);
    }
    Ok(Output::Prewritten(Prewritten {
        min_commit_ts: response.min_commit_ts,
        commit_ts: response.one_pc_commit_ts,
    }))
}
