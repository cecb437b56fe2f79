use std::time::Duration;

use bytes::Bytes;

use super::*;
use crate::internal::command::*;
use crate::kvrpcpb::prewrite_request::PessimisticAction;
use crate::kvrpcpb::{Assertion, AssertionLevel, Op};

/// Draws from a linear congruential generator.
struct Draws(u64);

impl Draws {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % bound
    }

    fn flag(&mut self) -> bool {
        self.below(2) == 0
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len() as u64) as usize].clone()
    }

    fn key(&mut self) -> Bytes {
        self.below(1000).to_string().into()
    }

    fn list<T>(&mut self, least: u64, item: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..least + self.below(3)).map(|_| item(self)).collect()
    }

    fn claim(&mut self) -> Claim {
        Claim { key: self.key(), locked_ts: self.below(9) }
    }

    fn lock(&mut self, context: Context) -> (Command, Output) {
        let weight = self.below(9);
        let lock = Lock {
            context,
            keys: self.list(1, |draws| KeyToLock { key: draws.key(), must_not_exist: draws.flag() }),
            primary: self.key(),
            is_first: self.flag(),
            start_ts: self.below(9),
            for_update_ts: self.below(9),
            min_commit_ts: self.below(9),
            ttl_ms: self.below(9),
            mode: self.pick(&[LockMode::Plain, LockMode::Exclusive { weight }, LockMode::Shared { weight }]),
            wait: self.flag().then(|| Duration::from_millis(self.below(3))),
            returns_values: self.flag(),
            checks_existence: self.flag(),
            only_if_exists: self.flag(),
        };
        let has_looked = lock.returns_values || (lock.checks_existence && !lock.mode.is_shared());
        let locked = lock.keys.iter().map(|_| {
            let exists = has_looked.then(|| self.flag());
            LockedKey {
                exists,
                value: (lock.returns_values && exists == Some(true)).then(|| self.pick(&["", "v"]).into()),
                is_shared: lock.mode.is_shared(),
                conflict_ts: if lock.mode == LockMode::Plain { 0 } else { self.below(3) },
            }
        });
        let output = Output::Locked(locked.collect());
        (Command::Lock(lock), output)
    }

    fn commit(&mut self, context: Context) -> (Command, Output) {
        let mutations = self.list(1, |draws| Mutation {
            op: draws.pick(&[Op::Put, Op::Del, Op::Lock, Op::Insert, Op::CheckNotExists]),
            key: draws.key(),
            value: draws.key(),
            check: PessimisticAction::try_from(draws.below(3) as i32).unwrap(),
            conflict_ts: draws.below(3),
            must_be_held: draws.flag(),
            assertion: Assertion::try_from(draws.below(3) as i32).unwrap(),
        });
        let secondaries: Vec<_> = mutations.iter().skip(1).map(|mutation| mutation.key.clone()).collect();
        let path = match self.below(4) {
            0 => CommitPath::TwoPhase { refuses_pushes: self.flag() },
            1 => CommitPath::Async { secondaries },
            2 => CommitPath::OnePhase { or_async: self.flag().then_some(secondaries) },
            _ => CommitPath::Amend,
        };
        let is_amend = path == CommitPath::Amend;
        let large_values = (!is_amend && self.flag()).then(|| LargeValues {
            kept: self.list(0, |draws| draws.below(500) as i64),
            has_placeholders: self.flag(),
        });
        let range = |draws: &mut Self| rangelockpb::Claim { start: draws.key(), ..Default::default() };
        let commit = Commit {
            context,
            mutations,
            primary: self.key(),
            start_ts: self.below(9),
            for_update_ts: self.below(2),
            min_commit_ts: u64::from(path != CommitPath::TwoPhase { refuses_pushes: true }),
            max_commit_ts: self.below(9),
            ttl_ms: self.below(9),
            txn_size: self.below(9),
            path,
            claims: self.list(0, Self::claim),
            ranges: (!is_amend && self.flag()).then(|| self.list(0, range)),
            assertions: if large_values.is_none() { AssertionLevel::Strict } else { AssertionLevel::Off },
            large_values,
            across_regions: self.flag(),
            is_guarded: true,
            is_strict: !is_amend && self.flag(),
            skips_constraint_check: self.flag(),
        };
        (
            Command::Commit(commit),
            Output::Prewritten(Prewritten { min_commit_ts: 1, commit_ts: self.below(3) }),
        )
    }
}

#[test]
fn commands_and_outcomes_survive_the_wire() {
    let draws = &mut Draws(1);
    for _ in 0..2000 {
        let context = Context { region_id: draws.below(9), ..Default::default() };
        let (command, output) = match draws.below(8) {
            0 => (Command::Compact(context), Output::Done),
            1 => {
                let (claims, commit_ts) = (draws.list(1, Draws::claim), draws.below(9));
                (Command::Confirm(Confirm { context, claims, commit_ts, ..Default::default() }), Output::Done)
            }
            2..5 => draws.lock(context),
            _ => draws.commit(context),
        };
        let outcome = match draws.below(6) {
            0 => Err(Refusal::Region(Box::default())),
            1 => Err(Refusal::Keys(vec![KeyError { abort: "no".into(), ..Default::default() }])),
            _ => Ok(output),
        };
        let (request, client) = encode(command.clone());
        let Decoded::Command(decoded, store) = decode(request) else { panic!("{command:?}") };
        assert_eq!(decoded.as_ref(), Ok(&command));
        assert_eq!(client.decode(store.encode(outcome.clone())), outcome, "{command:?}");
        assert_eq!(client.decode(StoreResponse::Empty(Default::default())), Err(Refusal::Malformed));
    }
}

/// Stores and SQL nodes of release 0.1.1 use these texts.
#[test]
fn request_sources_are_the_released_ones() {
    let source = |command| crate::context_of(&encode(command).0).unwrap().request_source.clone();
    let large_values = Some(LargeValues { kept: vec![3, 400], has_placeholders: true });
    let strict = Commit { is_strict: true, large_values, ..Default::default() };
    assert_eq!(source(Command::Commit(strict.clone())), "external_strict_locks_omitting_3_400");
    assert_eq!(source(Command::Commit(Commit { path: CommitPath::Amend, ..strict })), "external_amend_locks");
    assert_eq!(source(Command::Compact(Context::default())), "internal_compaction");

    let mut context = Context::default();
    set_omitted(&mut context, &[7]);
    assert_eq!((context.request_source.as_str(), omitted(&context)), ("_omitting_7", vec![7]));
    assert_eq!((read_columns("_omitting_x"), bytes_max(&context)), (None, None));
    set_bytes_max(&mut context, 64);
    assert_eq!(context.request_source, "_bytes64_omitting_7");
    assert_eq!((bytes_max(&context), omitted(&context)), (Some(64), vec![7]));
}

#[test]
fn a_store_that_ignores_an_extension_is_recognized() {
    let form = |command| encode(command).1;
    let amend = form(Command::Commit(Commit { path: CommitPath::Amend, ..Default::default() }));
    assert_eq!(amend.decode(StoreResponse::Prewrite(Default::default())), Err(Refusal::Unsupported));

    let with_ranges = form(Command::Commit(Commit { ranges: Some(Vec::new()), ..Default::default() }));
    let unknown = crate::coprocessor::Response { other_error: "unknown type".into(), ..Default::default() };
    assert_eq!(with_ranges.decode(StoreResponse::Coprocessor(unknown)), Err(Refusal::Unsupported));

    let plain = || StoreResponse::PessimisticLock(Default::default());
    let confirm = form(Command::Confirm(Confirm { claims: vec![Draws(1).claim()], ..Default::default() }));
    assert_eq!(confirm.decode(plain()), Err(Refusal::Unsupported));
    let keys = vec![KeyToLock { key: "k".into(), must_not_exist: false }];
    let shared =
        form(Command::Lock(Lock { keys, mode: LockMode::Shared { weight: 0 }, ..Default::default() }));
    assert_eq!(shared.decode(plain()), Ok(Output::Locked(vec![LockedKey::default()])));
}
