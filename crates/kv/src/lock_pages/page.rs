//! A few kilobytes of sorted entries.

use std::cmp::Ordering;
use std::ops::Range;

/// The lengths of an entry's key and value precede it.
const HEADER_BYTES: usize = 8;

#[derive(Default)]
pub(super) struct Page {
    /// Entries in the order of their arrival, including removed ones.
    data: Vec<u8>,
    /// Where the entries start, in key order.
    starts: Vec<u32>,
    /// Set by every change, and cleared by the owner.
    pub(super) is_changed: bool,
}

impl Page {
    pub(super) fn of<'e>(entries: impl Iterator<Item = (&'e [u8], &'e [u8])>) -> Self {
        let mut page = Self::default();
        entries.for_each(|(key, value)| page.put(page.len(), key, value));
        page
    }

    /// The inverse of [`Self::encode`]. The caller has verified the checksum.
    pub(super) fn decode(data: Vec<u8>) -> Self {
        let (mut page, mut start) = (Self { data, ..Self::default() }, 0);
        while start < page.data.len() {
            page.starts.push(start as u32);
            let (key, value) = page.entry_at(start as u32);
            start += HEADER_BYTES + key.len() + value.len();
        }
        page
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        self.part(0..self.len()).data
    }

    pub(super) fn len(&self) -> usize {
        self.starts.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.data.capacity() + self.starts.capacity() * size_of::<u32>()
    }

    pub(super) fn entry(&self, at: usize) -> (&[u8], &[u8]) {
        self.entry_at(self.starts[at])
    }

    /// The position of a key, or else of the next one.
    pub(super) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.starts.binary_search_by(|start| self.entry_at(*start).0.cmp(key))
    }

    /// Like [`Self::find`], for a key that is above the entries before `from`. It is often the very next.
    fn find_from(&self, from: usize, key: &[u8]) -> Result<usize, usize> {
        debug_assert!(from == 0 || self.entry(from - 1).0 < key, "the keys ascend");
        match self.starts.get(from).map(|start| self.entry_at(*start).0.cmp(key)) {
            None | Some(Ordering::Greater) => Err(from),
            Some(Ordering::Equal) => Ok(from),
            Some(Ordering::Less) => self.find(key),
        }
    }

    /// Takes ascending keys and gives them a value. An existing value stays if `keeps` says so. It stops when the page
    /// has outgrown `bytes_max`, and then returns the upper part.
    pub(super) fn insert(
        &mut self,
        keys: &mut dyn Iterator<Item = &[u8]>,
        value: &[u8],
        keeps: fn(&[u8]) -> bool,
        bytes_max: usize,
    ) -> Option<Self> {
        let mut from = 0;
        for key in keys {
            let at = match self.find_from(from, key) {
                Ok(at) if keeps(self.entry(at).1) => {
                    from = at + 1;
                    continue;
                }
                found => found.inspect(|at| self.remove(*at..*at + 1)).unwrap_or_else(|next| next),
            };
            let (added, len) = (HEADER_BYTES + key.len() + value.len(), self.len());
            let is_consecutive = from > 0 && at == from;
            from = at + 1;
            if self.data.len() + added <= bytes_max {
                self.put(at, key, value);
                continue;
            }
            let sizes = (0..len).map(|at| self.entry(at)).map(|(key, value)| key.len() + value.len());
            let is_full = len > 0 && sizes.sum::<usize>() + len * HEADER_BYTES + added > bytes_max * 3 / 4;
            // Ascending keys leave full pages behind.
            if is_full && at == len {
                return Some(Self::of([(key, value)].into_iter()));
            }
            self.put(at, key, value);
            let middle = match (is_full, is_consecutive) {
                (false, _) => self.len(),
                (true, true) => from,
                (true, false) => self.len() / 2,
            };
            let upper = is_full.then(|| self.part(middle..self.len()));
            *self = self.part(0..middle);
            if upper.is_some() {
                return upper;
            }
        }
        None
    }

    /// Removes those of some ascending keys whose values are chosen.
    pub(super) fn remove_keys(
        &mut self,
        keys: &mut dyn Iterator<Item = &[u8]>,
        is_chosen: &dyn Fn(&[u8]) -> bool,
    ) {
        // Adjacent entries are removed together.
        let mut chosen = 0..0;
        for key in keys {
            match self.find_from(chosen.end, key).ok().filter(|at| is_chosen(self.entry(*at).1)) {
                Some(at) if at == chosen.end => chosen.end += 1,
                Some(at) => {
                    let at = at - chosen.len();
                    self.remove(std::mem::replace(&mut chosen, at..at + 1));
                }
                None => {}
            }
        }
        self.remove(chosen);
    }

    pub(super) fn remove(&mut self, positions: Range<usize>) {
        self.is_changed |= !positions.is_empty();
        self.starts.drain(positions);
    }

    /// Copies some entries in key order, without the removed ones between them.
    fn part(&self, positions: Range<usize>) -> Self {
        let record = |start: &u32| {
            let (key, value) = self.entry_at(*start);
            &self.data[*start as usize..][..HEADER_BYTES + key.len() + value.len()]
        };
        let records = self.starts[positions].iter().map(record);
        let mut part = Self {
            data: Vec::with_capacity(records.clone().map(<[u8]>::len).sum()),
            starts: Vec::with_capacity(records.len()),
            is_changed: true,
        };
        for record in records {
            part.starts.push(part.data.len() as u32);
            part.data.extend_from_slice(record);
        }
        part
    }

    fn put(&mut self, at: usize, key: &[u8], value: &[u8]) {
        self.starts.insert(at, self.data.len() as u32);
        self.data.reserve(HEADER_BYTES + key.len() + value.len());
        self.data.extend_from_slice(&(key.len() as u32).to_le_bytes());
        self.data.extend_from_slice(&(value.len() as u32).to_le_bytes());
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
        self.is_changed = true;
    }

    fn entry_at(&self, start: u32) -> (&[u8], &[u8]) {
        let (header, rest) = self.data[start as usize..].split_at(HEADER_BYTES);
        let length = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| header[at + byte])) as usize;
        let (key, rest) = rest.split_at(length(0));
        (key, &rest[..length(4)])
    }
}
