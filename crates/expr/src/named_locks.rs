//! The locks of GET_LOCK(): names that one connection at a time may hold.
//!
//! A server that is alone decides about them in its memory. Where there are several, a connection that has got a name
//! here asks a [`LockAuthority`] for it, which all servers share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

/// Which connection holds which name, and how often it asked for it.
#[derive(Default)]
pub struct NamedLocks {
    held: Mutex<Table>,
    /// The name each waiting connection waits for. Locked before `held`.
    waits: Mutex<BTreeMap<u64, String>>,
    authority: Option<Arc<dyn LockAuthority>>,
}

#[derive(Debug, Default)]
struct Table {
    names: BTreeMap<String, Holder>,
    /// Includes every holder, so that the statements of other connections need not search `names`.
    connections: BTreeSet<u64>,
}

#[derive(Debug, Clone, Copy)]
struct Holder {
    connection: u64,
    times: u64,
    /// The connection's statement may run again and need the lock, so it is not free even if `times` is 0.
    is_kept: bool,
}

impl Holder {
    fn is_free(&self) -> bool {
        self.times == 0 && !self.is_kept
    }
}

/// Decides about names where there are several servers. Functions cannot wait for a network: they get an [`Answer`] and
/// look at it from time to time.
pub trait LockAuthority: Send + Sync {
    /// Takes a name for a connection of this server, unless a connection of another one has it.
    fn acquire(&self, name: &str, connection: u64) -> Answer<bool>;

    /// Gives back names that the connection has.
    fn release(&self, names: Vec<String>, connection: u64) -> Answer<()>;

    /// The connection that has a name, on any server.
    fn holder(&self, name: &str) -> Answer<Option<u64>>;

    /// Records that a connection waits for a name. The answer is `false`, and nothing is recorded, if the wait would be
    /// a deadlock. An authority that does not detect deadlocks returns `None`.
    fn begin_wait(&self, _name: &str, _connection: u64) -> Option<Answer<bool>> {
        None
    }

    /// Removes the record of [`begin_wait`](Self::begin_wait).
    fn end_wait(&self, _name: &str, _connection: u64) -> Option<Answer<()>> {
        None
    }
}

/// What a [`LockAuthority`] will say; an error is in words.
pub struct Answer<T>(Arc<Mutex<Slot<T>>>);

enum Slot<T> {
    Open,
    Given(Result<T, String>),
    Taken,
}

impl<T> Default for Answer<T> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Slot::Open)))
    }
}

impl<T> Clone for Answer<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Answer<T> {
    /// Gives the answer; `false` if it is not wanted any more.
    pub fn give(&self, answer: Result<T, String>) -> bool {
        let mut slot = self.0.lock();
        let is_wanted = matches!(*slot, Slot::Open);
        if is_wanted {
            *slot = Slot::Given(answer);
        }
        is_wanted
    }

    /// Takes the answer if it is there.
    pub fn take(&self) -> Option<Result<T, String>> {
        let mut slot = self.0.lock();
        match std::mem::replace(&mut *slot, Slot::Taken) {
            Slot::Given(answer) => Some(answer),
            other => {
                *slot = other;
                None
            }
        }
    }

    /// Takes the answer if it is there, and else has it refused.
    pub fn give_up(&self) -> Option<Result<T, String>> {
        match std::mem::replace(&mut *self.0.lock(), Slot::Taken) {
            Slot::Given(answer) => Some(answer),
            Slot::Open | Slot::Taken => None,
        }
    }
}

impl NamedLocks {
    /// Locks that connections of other servers know, too.
    pub fn shared(authority: Arc<dyn LockAuthority>) -> Self {
        Self { authority: Some(authority), ..Self::default() }
    }

    /// Who decides beside this server.
    pub fn authority(&self) -> Option<&Arc<dyn LockAuthority>> {
        self.authority.as_ref()
    }

    /// Takes the lock unless another connection of this server has it. A holder may take it again, and must give it
    /// back as often.
    pub fn try_acquire(&self, name: &str, connection: u64) -> bool {
        let mut held = self.held.lock();
        let holder =
            held.names.entry(name.to_owned()).or_insert(Holder { connection, times: 0, is_kept: false });
        if holder.connection != connection {
            return false;
        }
        holder.times += 1;
        held.connections.insert(connection);
        true
    }

    /// How often a connection has asked for the lock that it has; 0 if it has not.
    pub fn times(&self, name: &str, connection: u64) -> u64 {
        let held = self.held.lock();
        held.names.get(name).filter(|holder| holder.connection == connection).map_or(0, |holder| holder.times)
    }

    /// Gives the lock back once: `Some(false)` if another connection has it, `None` if nobody has.
    pub fn release(&self, name: &str, connection: u64) -> Option<bool> {
        let mut held = self.held.lock();
        let holder = held.names.get_mut(name)?;
        if holder.connection != connection {
            return Some(false);
        }
        holder.times = holder.times.checked_sub(1)?;
        if holder.is_free() {
            held.names.remove(name);
        }
        Some(true)
    }

    /// Gives back all that a connection holds; gives how often it had asked for them.
    pub fn release_all(&self, connection: u64) -> u64 {
        let (times, _) = self.release_everywhere(connection);
        times
    }

    /// The same; the answer comes when other servers know it, too.
    pub fn release_everywhere(&self, connection: u64) -> (u64, Option<Answer<()>>) {
        let mut times = 0;
        let answer = self.change_all(connection, |_, holder| times += std::mem::take(&mut holder.times));
        (times, answer)
    }

    /// Keeps the current locks of a connection from others until [`Self::stop_keeping`]. `recount` is given the name
    /// and count of each, and returns the new count. Returns whether there are any.
    pub(crate) fn keep(&self, connection: u64, mut recount: impl FnMut(&str, u64) -> u64) -> bool {
        let mut keeps_any = false;
        self.change_all(connection, |name, holder| {
            holder.times = recount(name, holder.times);
            holder.is_kept = true;
            keeps_any = true;
        });
        keeps_any
    }

    /// Frees the kept locks that the connection has released. The answer comes when other servers know it, too.
    pub(crate) fn stop_keeping(&self, connection: u64) -> Option<Answer<()>> {
        self.change_all(connection, |_, holder| holder.is_kept = false)
    }

    /// Whether a lock is kept for a connection.
    pub(crate) fn is_kept(&self, name: &str, connection: u64) -> bool {
        self.held
            .lock()
            .names
            .get(name)
            .is_some_and(|holder| holder.connection == connection && holder.is_kept)
    }

    /// Changes each lock of a connection, and releases those that become free.
    fn change_all(&self, connection: u64, mut change: impl FnMut(&str, &mut Holder)) -> Option<Answer<()>> {
        let mut held = self.held.lock();
        if !held.connections.contains(&connection) {
            return None;
        }
        let (mut freed, mut holds_any) = (Vec::new(), false);
        held.names.retain(|name, holder| {
            if holder.connection != connection {
                return true;
            }
            change(name, holder);
            if holder.is_free() {
                freed.push(name.clone());
                return false;
            }
            holds_any = true;
            true
        });
        if !holds_any {
            held.connections.remove(&connection);
        }
        drop(held);
        let authority = self.authority.as_ref().filter(|_| !freed.is_empty())?;
        Some(authority.release(freed, connection))
    }

    /// Whether a connection holds any lock.
    pub fn holds_any(&self, connection: u64) -> bool {
        self.held.lock().names.values().any(|holder| holder.connection == connection)
    }

    /// Records that a connection waits for a name. Returns `false` if that would be a deadlock on this server.
    pub(crate) fn begin_wait(&self, name: &str, connection: u64) -> bool {
        let mut waits = self.waits.lock();
        let blockers = std::iter::successors(self.holder(name), |holder| self.holder(waits.get(holder)?));
        // Bounded, because a connection that was just granted its lock appears to wait for itself.
        if blockers.take(waits.len() + 1).any(|blocker| blocker == connection) {
            return false;
        }
        waits.insert(connection, name.to_owned());
        true
    }

    pub(crate) fn end_wait(&self, connection: u64) {
        self.waits.lock().remove(&connection);
    }

    /// The connection of this server that has the lock.
    pub fn holder(&self, name: &str) -> Option<u64> {
        self.held.lock().names.get(name).map(|holder| holder.connection)
    }
}

impl std::fmt::Debug for NamedLocks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NamedLocks").field("held", &self.held).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_is_given_back_as_often_as_it_was_taken() {
        let locks = NamedLocks::default();
        assert!(locks.try_acquire("a", 1) && locks.try_acquire("a", 1));
        assert!(!locks.try_acquire("a", 2));
        assert_eq!(locks.release("a", 2), Some(false));
        assert_eq!(locks.release("a", 1), Some(true));
        assert_eq!(locks.holder("a"), Some(1));
        assert_eq!(locks.release("a", 1), Some(true));
        assert_eq!(locks.release("a", 1), None);
        assert!(locks.try_acquire("a", 2) && locks.try_acquire("b", 2) && locks.try_acquire("b", 2));
        assert_eq!(locks.release_all(2), 3);
        assert_eq!(locks.holder("b"), None);
    }

    #[test]
    fn a_kept_lock_is_not_free_for_others() {
        let locks = NamedLocks::default();
        assert!(!locks.keep(1, |_, times| times));
        assert!(locks.try_acquire("a", 1) && locks.try_acquire("b", 1) && locks.keep(1, |_, times| times));
        assert_eq!((locks.release("a", 1), locks.release("a", 1)), (Some(true), None));
        assert_eq!(locks.release_all(1), 1);
        assert!(!locks.try_acquire("a", 2) && !locks.try_acquire("b", 2));
        assert!(locks.keep(1, |name, _| u64::from(name == "b")));
        locks.stop_keeping(1);
        assert_eq!((locks.holder("a"), locks.times("b", 1)), (None, 1));
    }

    #[test]
    fn the_wait_that_closes_a_cycle_is_refused() {
        let locks = NamedLocks::default();
        assert!(locks.try_acquire("a", 1) && locks.try_acquire("b", 2) && locks.try_acquire("c", 3));
        assert!(locks.begin_wait("b", 1) && locks.begin_wait("c", 2));
        assert!(!locks.begin_wait("a", 3));
        locks.end_wait(2);
        assert!(locks.begin_wait("a", 3));
    }

    #[test]
    fn an_answer_that_is_given_up_is_refused() {
        let answer = Answer::default();
        assert!(answer.take().is_none());
        assert!(answer.give(Ok(1)));
        assert_eq!(answer.take(), Some(Ok(1)));
        let late = Answer::<u8>::default();
        assert!(late.give_up().is_none());
        assert!(!late.give(Ok(1)));
    }
}
