//! A flat set of objects in a directory or under an S3 prefix.

mod directory;
#[cfg(feature = "s3")]
mod http;
#[cfg(feature = "s3")]
mod retry;
#[cfg(feature = "s3")]
pub(crate) mod s3;

use std::io;

use async_trait::async_trait;

use crate::location::Place;

/// The object that marks a location as an archive.
pub(crate) const HEADER: &str = "archive.json";

/// How long a request is repeated while remote storage is throttled or unavailable.
#[derive(Clone, Copy)]
pub(crate) enum Patience {
    /// Minutes, because a failure would waste the work of a statement.
    Long,
    /// Seconds, because the caller reports the failure and tries again.
    Short,
}

#[async_trait]
pub(crate) trait Storage: Send + Sync {
    /// Writes a new object atomically and durably. Fails if the name is taken.
    async fn create(&self, name: &str, content: Vec<u8>) -> io::Result<()>;

    async fn get(&self, name: &str) -> io::Result<Option<Vec<u8>>>;

    async fn delete(&self, name: &str) -> io::Result<()>;

    /// Makes the preceding deletes durable. Object storage has done so before it responds.
    async fn sync_deletes(&self) -> io::Result<()> {
        Ok(())
    }

    async fn list(&self) -> io::Result<Vec<String>>;
}

#[cfg_attr(not(feature = "s3"), expect(unused_variables, reason = "only S3 repeats requests"))]
pub(crate) async fn open(place: &Place, patience: Patience) -> io::Result<Box<dyn Storage>> {
    match place {
        Place::Directory(path) => Ok(Box::new(directory::Directory(path.clone()))),
        #[cfg(feature = "s3")]
        Place::S3 { bucket, prefix, parameters } => {
            Ok(Box::new(s3::Bucket::open(bucket, prefix, parameters, patience).await?))
        }
        #[cfg(not(feature = "s3"))]
        Place::S3 { .. } => Err(io::Error::other("this program was built without the feature s3")),
    }
}
