//! The locks of GET_LOCK(): names that one connection at a time may hold.
//!
//! A server that is alone decides about them in its memory. Where there are several, a connection that has got a name
//! here asks a [`LockAuthority`] for it, which all servers share.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

/// Which connection holds which name, and how often it asked for it.
#[derive(Default)]
pub struct NamedLocks {
    held: Mutex<BTreeMap<String, Holder>>,
    /// The name each waiting connection waits for. Locked before `held`.
    waits: Mutex<BTreeMap<u64, String>>,
    authority: Option<Arc<dyn LockAuthority>>,
}

#[derive(Debug, Clone, Copy)]
struct Holder {
    connection: u64,
    times: u64,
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
        let holder = held.entry(name.to_owned()).or_insert(Holder { connection, times: 0 });
        if holder.connection != connection {
            return false;
        }
        holder.times += 1;
        true
    }

    /// How often a connection has asked for the lock that it has; 0 if it has not.
    pub fn times(&self, name: &str, connection: u64) -> u64 {
        let held = self.held.lock();
        held.get(name).filter(|holder| holder.connection == connection).map_or(0, |holder| holder.times)
    }

    /// Gives the lock back once: `Some(false)` if another connection has it, `None` if nobody has.
    pub fn release(&self, name: &str, connection: u64) -> Option<bool> {
        let mut held = self.held.lock();
        let holder = held.get_mut(name)?;
        if holder.connection != connection {
            return Some(false);
        }
        holder.times -= 1;
        if holder.times == 0 {
            held.remove(name);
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
        let (mut times, mut names) = (0, Vec::new());
        self.held.lock().retain(|name, holder| {
            let own = holder.connection == connection;
            if own {
                times += holder.times;
                names.push(name.clone());
            }
            !own
        });
        let authority = self.authority.as_ref().filter(|_| !names.is_empty());
        (times, authority.map(|authority| authority.release(names, connection)))
    }

    /// Whether a connection holds any lock.
    pub fn holds_any(&self, connection: u64) -> bool {
        self.held.lock().values().any(|holder| holder.connection == connection)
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
        self.held.lock().get(name).map(|holder| holder.connection)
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
