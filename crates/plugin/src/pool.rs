//! The instances of one plugin.
//!
//! Hot path: a call takes the first free slot, so only as many instances exist as calls have overlapped. Functions
//! leave the first slot to hooks, which therefore never wait for a long batch, unless there is only one slot.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};
use tidewater_plugin_sdk::abi::{Field, Operation};

use crate::sandbox::{Failure, FieldWriter, Input, Instance, Program};

/// How often a call that waits for an instance checks the other slots and KILL.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

pub(crate) struct Pool {
    pub(crate) program: Program,
    slots: Vec<Mutex<Slot>>,
    settings: ArcSwap<Settings>,
}

/// An instance and the settings that it has applied.
type Slot = Option<Box<(Instance, Arc<Settings>)>>;

/// The names and values of a plugin's variables.
#[derive(Default, PartialEq)]
pub(crate) struct Settings(pub(crate) Vec<[String; 2]>);

impl Input for Settings {
    fn write(&self, field: Field, output: &mut FieldWriter<'_>) {
        if field == Field::Variables {
            output.list(self.0.iter().flatten().map(String::as_str));
        }
    }
}

impl Pool {
    pub(crate) fn new(program: Program) -> Self {
        let slots = (0..program.limits.instances).map(|_| Mutex::default()).collect();
        Self { program, slots, settings: ArcSwap::default() }
    }

    /// Each instance applies the settings before its next call.
    pub(crate) fn configure(&self, settings: Settings) {
        if **self.settings.load() != settings {
            self.settings.store(Arc::new(settings));
        }
    }

    /// Creates the first instance.
    pub(crate) fn start(&self) -> Result<(), Failure> {
        self.prepare(&mut self.slots[0].lock()).map(drop)
    }

    /// Runs an operation on any instance.
    pub(crate) fn call(&self, operation: Operation, input: &dyn Input) -> Result<Vec<u8>, Failure> {
        let reserved = usize::from(operation == Operation::Function && self.slots.len() > 1);
        self.call_in(&mut *acquire(&self.slots[reserved..], input)?, operation, input)
    }

    /// Runs an operation on every instance, and on at least one. It waits for running calls.
    pub(crate) fn broadcast(&self, operation: Operation) -> Result<(), Failure> {
        let (settings, mut result) = (self.settings.load_full(), Ok(()));
        for (index, mut slot) in self.slots.iter().map(Mutex::lock).enumerate() {
            if index == 0 || slot.is_some() {
                result = result.and(self.call_in(&mut slot, operation, &*settings).map(drop));
            }
        }
        result
    }

    fn call_in(&self, slot: &mut Slot, operation: Operation, input: &dyn Input) -> Result<Vec<u8>, Failure> {
        let result = self.prepare(slot)?.call(operation, input);
        if matches!(result, Err(Failure::Trapped(_) | Failure::Interrupted(_))) {
            *slot = None;
        }
        result
    }

    /// Returns the slot's instance with the current settings. After a failure, the slot is empty.
    fn prepare<'a>(&self, slot: &'a mut Slot) -> Result<&'a mut Instance, Failure> {
        let settings = self.settings.load();
        let entry = match slot.take() {
            Some(entry) if Arc::ptr_eq(&entry.1, &settings) => entry,
            Some(mut entry) => {
                entry.0.call(Operation::Configure, &**settings)?;
                entry.1 = Arc::clone(&settings);
                entry
            }
            None => {
                let mut instance = self.program.instantiate()?;
                instance.call(Operation::Configure, &**settings)?;
                instance.call(Operation::Init, &**settings)?;
                Box::new((instance, Arc::clone(&settings)))
            }
        };
        Ok(&mut slot.insert(entry).0)
    }
}

fn acquire<'a>(slots: &'a [Mutex<Slot>], input: &dyn Input) -> Result<MutexGuard<'a, Slot>, Failure> {
    loop {
        if let Some(slot) =
            slots.iter().find_map(Mutex::try_lock).or_else(|| slots[0].try_lock_for(RETRY_INTERVAL))
        {
            return Ok(slot);
        }
        input.check_interrupted().map_err(Failure::Interrupted)?;
    }
}
