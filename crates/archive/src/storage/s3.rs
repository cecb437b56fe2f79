//! S3-compatible storage. Credentials come from the URL or the environment, never from a metadata service.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use object_store::aws::AmazonS3Builder;
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, RetryConfig};

use super::http::{Hashes, Transport};
use super::retry::Retrying;
use super::{HEADER, Patience, Storage};
use crate::error::{ArchiveError, invalid};
use crate::location::{Location, Place};

type Parameters = BTreeMap<String, String>;

/// A client for a bucket, and a key in it.
#[non_exhaustive]
pub struct S3Object {
    /// It holds each response in memory, so read large objects in ranges. Its errors contain no credentials.
    pub store: Arc<dyn ObjectStore>,
    /// The key as it was typed. Convert it with `Path::parse`, because `Path::from` escapes characters.
    pub key: String,
    /// Whether the credentials are those of the process.
    pub uses_environment: bool,
}

/// Configures a client for `s3://bucket/key?parameters`, as for a backup. It sends no request.
pub fn open_s3(url: &str) -> Result<S3Object, ArchiveError> {
    let location = Location::parse(url, None)?;
    let Place::S3 { bucket, prefix, parameters } = &location.place else {
        return Err(invalid("an S3 location has the form s3://bucket/key?name=value&..."));
    };
    let store = client(bucket, parameters, Patience::Long)
        .map_err(|source| ArchiveError::Storage { location: location.to_string(), source })?;
    Ok(S3Object { store, key: prefix.clone(), uses_environment: location.uses_host() })
}

pub(super) struct Bucket {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
    has_conditional_writes: bool,
}

impl Bucket {
    pub(super) async fn open(
        bucket: &str,
        prefix: &str,
        parameters: &Parameters,
        patience: Patience,
    ) -> io::Result<Self> {
        let has_conditional_writes = is_enabled(parameters, "conditional-writes")?;
        let store = client(bucket, parameters, patience)?;
        let prefix = locate(&*store, prefix).await?;
        Ok(Self { store, prefix, has_conditional_writes })
    }

    /// Whether an object only makes the folder visible in a storage console.
    fn is_folder_marker(&self, object: &ObjectMeta) -> bool {
        let is_placeholder = |name: &str| name.starts_with('.') || name.ends_with("_$folder$");
        // A listing drops the final slash of `prefix/`.
        object.location == self.prefix
            || (object.size == 0 && object.location.filename().is_some_and(is_placeholder))
    }
}

#[async_trait]
impl Storage for Bucket {
    async fn create(&self, name: &str, content: Vec<u8>) -> io::Result<()> {
        let (path, content) = (child(&self.prefix, name), bytes::Bytes::from(content));
        if self.has_conditional_writes {
            match self.store.put_opts(&path, content.clone().into(), PutMode::Create.into()).await {
                Err(Error::AlreadyExists { .. }) => {}
                Err(error) if is_not_implemented(&error) => {
                    return Err(io::Error::other(
                        "the service does not implement conditional writes (If-None-Match); \
                         add conditional-writes=false to the URL",
                    ));
                }
                result => return result.map(drop).map_err(failure),
            }
        }
        match self.get(name).await? {
            // A retry finds the object of an attempt whose response was lost.
            Some(found) if found == content => Ok(()),
            Some(_) => Err(io::Error::new(io::ErrorKind::AlreadyExists, format!("{name} already exists"))),
            None if self.has_conditional_writes => {
                Err(io::Error::other(format!("the service reports a conflict for {name}")))
            }
            None => self.store.put(&path, content.into()).await.map(drop).map_err(failure),
        }
    }

    async fn get(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let path = child(&self.prefix, name);
        let read = async { self.store.get(&path).await?.bytes().await };
        match read.await {
            Ok(content) => Ok(Some(content.into())),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(failure(error)),
        }
    }

    async fn delete(&self, name: &str) -> io::Result<()> {
        match self.store.delete(&child(&self.prefix, name)).await {
            // Some services report this when a request is repeated.
            Err(Error::NotFound { .. }) => Ok(()),
            result => result.map_err(failure),
        }
    }

    async fn list(&self) -> io::Result<Vec<String>> {
        let listed = self.store.list_with_delimiter(Some(&self.prefix)).await.map_err(failure)?;
        let objects = listed.objects.iter().filter(|object| !self.is_folder_marker(object));
        Ok(objects.filter_map(|object| object.location.filename().map(str::to_owned)).collect())
    }
}

/// Returns the prefix as typed, unless release 0.1.1 has stored an archive under its percent-encoded form.
async fn locate(store: &dyn ObjectStore, prefix: &str) -> io::Result<Path> {
    let segments: Vec<&str> = prefix.split('/').filter(|segment| !segment.is_empty()).collect();
    let (typed, encoded) = (Path::parse(segments.join("/")).ok(), Path::from(prefix));
    if let Some(typed) = &typed
        && (*typed == encoded || has_archive(store, typed).await?)
    {
        return Ok(typed.clone());
    }
    if has_archive(store, &encoded).await? {
        return Ok(encoded);
    }
    typed.ok_or_else(|| io::Error::other("a prefix cannot have control characters, or the segments . and .."))
}

async fn has_archive(store: &dyn ObjectStore, prefix: &Path) -> io::Result<bool> {
    match store.get(&child(prefix, HEADER)).await {
        Ok(_) => Ok(true),
        // An access policy may cover only one form of the prefix.
        Err(Error::NotFound { .. } | Error::PermissionDenied { .. }) => Ok(false),
        Err(error) => Err(failure(error)),
    }
}

fn child(prefix: &Path, name: &str) -> Path {
    prefix.parts().chain([name.into()]).collect()
}

fn client(bucket: &str, parameters: &Parameters, patience: Patience) -> io::Result<Arc<dyn ObjectStore>> {
    let mut credentials =
        ["access-key", "secret-access-key", "session-token"].map(|name| parameters.get(name).cloned());
    if credentials.iter().all(Option::is_none) {
        credentials = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"]
            .map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()));
    }
    let secrets: Vec<String> = credentials.iter().flatten().cloned().collect();
    let [Some(key_id), Some(secret), token] = credentials else {
        return Err(io::Error::other(
            "specify access-key and secret-access-key, or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
        ));
    };
    // The signer panics on a value that is invalid in a header.
    let is_printable =
        |value: &String| !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_graphic());
    if !parameters.values().chain(&secrets).all(is_printable) {
        return Err(io::Error::other("S3 parameters and credentials must be printable ASCII without spaces"));
    }
    let region = parameters.get("region").map_or("us-east-1", String::as_str);
    let is_path_style = is_enabled(parameters, "force-path-style")?;
    let endpoint =
        parameters.get("endpoint").cloned().unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
    let endpoint =
        if is_path_style { endpoint } else { endpoint.replacen("://", &format!("://{bucket}."), 1) };
    let mut builder = AmazonS3Builder::new()
        .with_http_connector(Retrying::new(Transport::new(&endpoint)?, patience, secrets))
        .with_crypto_provider(Arc::new(Hashes))
        .with_endpoint(endpoint.trim_end_matches('/'))
        .with_virtual_hosted_style_request(!is_path_style)
        .with_bucket_name(bucket)
        .with_region(region)
        .with_access_key_id(key_id)
        .with_secret_access_key(secret)
        .with_disable_bulk_delete(true)
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
    if let Some(token) = token {
        builder = builder.with_token(token);
    }
    Ok(Arc::new(builder.build().map_err(io::Error::other)?))
}

fn is_enabled(parameters: &Parameters, name: &str) -> io::Result<bool> {
    let value = parameters.get(name).map_or(Ok(true), |value| value.parse::<bool>());
    value.map_err(|_| io::Error::other(format!("{name} must be true or false")))
}

/// `object_store` exposes the status of a response only as text.
fn is_not_implemented(error: &Error) -> bool {
    let text = error.to_string();
    text.contains("501 Not Implemented") || text.contains("NotImplemented: ")
}

/// Drops the chain of causes, which the text already includes.
fn failure(error: Error) -> io::Error {
    io::Error::other(error.to_string())
}
