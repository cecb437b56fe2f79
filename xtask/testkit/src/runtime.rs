//! Runtimes whose random choices follow from a seed.

/// The seeded counterpart of [`tokio::runtime::Builder`].
pub struct Builder;

impl Builder {
    /// Seeds the branch order of `select!` in the new runtime, and Raft's election timeouts on this thread.
    /// `TIDEWATER_SCHEDULE_SEED` selects another schedule.
    pub fn new_current_thread() -> tokio::runtime::Builder {
        let seed: u64 = std::env::var("TIDEWATER_SCHEDULE_SEED")
            .map_or(1, |seed| seed.parse().expect("TIDEWATER_SCHEDULE_SEED is a number"));
        tidewater_raft::seed_randomness(Some(seed));
        let mut builder = tokio::runtime::Builder::new_current_thread();
        #[cfg(tokio_unstable)]
        builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
        builder
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::Builder;

    #[test]
    fn select_chooses_the_same_branches_in_every_runtime() {
        let choices = || {
            let runtime = Builder::new_current_thread().build().unwrap();
            let choose = async || tokio::select! { () = ready(()) => 0, () = ready(()) => 1 };
            Vec::from_iter((0..64).map(|_| runtime.block_on(choose())))
        };
        assert_eq!(choices(), choices());
    }
}
