//! S3-compatible storage. Credentials come from the URL or the environment, never from a metadata service.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use object_store::aws::AmazonS3Builder;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt, PutMode, RetryConfig};

use super::Storage;
use super::http::{Hashes, Transport};

pub(super) struct Bucket {
    store: Box<dyn ObjectStore>,
    prefix: Path,
    /// Error responses can quote them.
    secrets: Vec<String>,
}

impl Bucket {
    pub(super) fn new(bucket: &str, prefix: &str, parameters: &BTreeMap<String, String>) -> io::Result<Self> {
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
            return Err(io::Error::other(
                "S3 parameters and credentials must be printable ASCII without spaces",
            ));
        }
        let region = parameters.get("region").map_or("us-east-1", String::as_str);
        let is_path_style =
            parameters.get("force-path-style").map_or(Ok(true), |value| value.parse::<bool>());
        let is_path_style =
            is_path_style.map_err(|_| io::Error::other("force-path-style must be true or false"))?;
        let endpoint = parameters
            .get("endpoint")
            .cloned()
            .unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let endpoint =
            if is_path_style { endpoint } else { endpoint.replacen("://", &format!("://{bucket}."), 1) };
        let mut builder = AmazonS3Builder::new()
            .with_http_connector(Transport::new(&endpoint)?)
            .with_crypto_provider(Arc::new(Hashes))
            .with_endpoint(endpoint.trim_end_matches('/'))
            .with_virtual_hosted_style_request(!is_path_style)
            .with_bucket_name(bucket)
            .with_region(region)
            .with_access_key_id(key_id)
            .with_secret_access_key(secret)
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { retry_timeout: Duration::from_secs(120), ..RetryConfig::default() });
        if let Some(token) = token {
            builder = builder.with_token(token);
        }
        Ok(Self {
            store: Box::new(builder.build().map_err(io::Error::other)?),
            prefix: prefix.into(),
            secrets,
        })
    }

    fn path(&self, name: &str) -> Path {
        self.prefix.parts().chain([name.into()]).collect()
    }

    fn redact(&self, error: &Error) -> io::Error {
        let message =
            self.secrets.iter().fold(error.to_string(), |message, secret| message.replace(secret, "***"));
        io::Error::other(format!("{message:.400}"))
    }
}

#[async_trait]
impl Storage for Bucket {
    async fn create(&self, name: &str, content: Vec<u8>) -> io::Result<()> {
        let content = bytes::Bytes::from(content);
        let result =
            self.store.put_opts(&self.path(name), content.clone().into(), PutMode::Create.into()).await;
        // A retry finds the object of an attempt whose response was lost.
        if matches!(result, Err(Error::AlreadyExists { .. }))
            && self.get(name).await?.is_some_and(|found| found == content)
        {
            return Ok(());
        }
        result.map(drop).map_err(|error| self.redact(&error))
    }

    async fn get(&self, name: &str) -> io::Result<Option<Vec<u8>>> {
        let path = self.path(name);
        let read = async { self.store.get(&path).await?.bytes().await };
        match read.await {
            Ok(content) => Ok(Some(content.into())),
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(self.redact(&error)),
        }
    }

    async fn delete(&self, name: &str) -> io::Result<()> {
        self.store.delete(&self.path(name)).await.map_err(|error| self.redact(&error))
    }

    async fn list(&self) -> io::Result<Vec<String>> {
        let listed =
            self.store.list_with_delimiter(Some(&self.prefix)).await.map_err(|error| self.redact(&error))?;
        Ok(listed.objects.iter().filter_map(|object| object.location.filename().map(str::to_owned)).collect())
    }
}
