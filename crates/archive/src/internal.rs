//! Items for other Tidewater crates. They are not part of the stable API.

#[cfg(feature = "s3")]
pub use object_store;

pub use crate::location::redact_url;
#[cfg(feature = "s3")]
pub use crate::storage::s3::{S3Object, open_s3};
