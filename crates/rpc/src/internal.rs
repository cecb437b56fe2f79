//! Items that only other Tidewater crates use. They are not part of the stable API.

pub use crate::client::{recall_pd_endpoints, remember_pd_members};
