//! Files in S3-compatible object storage.

use std::io::Write;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use tidewater_archive::internal::object_store::path::Path;
use tidewater_archive::internal::object_store::{
    self, GetOptions, MultipartUpload, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode,
};
use tidewater_archive::internal::{S3Object, open_s3, redact_url};
use tidewater_disk::internal::encryption::FileCursor;
use tidewater_resource::internal::memory::budget;
use tidewater_statement::StatementContext;
use tidewater_types::{ErrorCode, SqlError};
use tokio::runtime::Handle;
use tokio::sync::OnceCell;

use super::{
    FILES_MAX, NewObject, Object, already_exists, cannot_write, changed, not_found, secure_file_priv,
    too_many,
};
use crate::invalid;
use crate::location::Glob;

/// The client buffers each request and response, so larger transfers are divided.
const PIECE_BYTES: u64 = 8 << 20;
const PIECES_AHEAD_MAX: u64 = 4;
/// S3's limit for one upload.
const PARTS_MAX: u64 = 10_000;

/// Checks what the account may do beyond `FILE`. Returns the store, the key, and `s3://bucket/`.
fn connect(cx: &StatementContext, url: &str) -> Result<(Arc<dyn ObjectStore>, String, String), SqlError> {
    let allowed = secure_file_priv(cx);
    // An account that may make backups can already send any data to any bucket.
    let may_back_up = cx.require_admin("SUPER or BACKUP_ADMIN");
    if allowed == "NULL" || (!allowed.is_empty() && may_back_up.is_err()) {
        return Err(SqlError::with(ErrorCode::OptionPreventsStatement, &[&"--secure-file-priv"]));
    }
    let S3Object { store, key, uses_environment, .. } = open_s3(url)?;
    // The server's credentials also open its backups, which hold the data of all accounts.
    if uses_environment {
        may_back_up?;
        cx.privileges.check_restricted("RESTRICTED_PRIV_ADMIN")?;
    }
    let bucket = redact_url(url).split('/').take(3).flat_map(|part| [part, "/"]).collect();
    Ok((store, key, bucket))
}

/// Where temporary files go, and how large each may be.
#[derive(Clone)]
struct Scratch(Arc<std::path::Path>, u64);

impl Scratch {
    fn of(cx: &StatementContext) -> Self {
        let (directory, quota) =
            cx.services.variables.spilling().unwrap_or((std::env::temp_dir().into(), u64::MAX));
        Self(directory, quota)
    }

    /// The file has no name, so a crash leaves nothing behind.
    fn file(&self, name: &str) -> Result<FileCursor, SqlError> {
        let file = std::fs::create_dir_all(&self.0).and_then(|()| tempfile::tempfile_in(&self.0));
        file.and_then(FileCursor::temporary)
            .map_err(|error| invalid(name, format_args!("cannot create a temporary file: {error}")))
    }
}

struct Remote {
    name: String,
    store: Arc<dyn ObjectStore>,
    meta: ObjectMeta,
    scratch: Scratch,
    copy: OnceCell<FileCursor>,
    /// Scans run on the compute runtime, which cannot wait for sockets.
    runtime: Handle,
}

pub(super) async fn find(cx: &StatementContext, url: &str) -> Result<Vec<Arc<dyn Object>>, SqlError> {
    let (store, key, bucket) = connect(cx, url)?;
    let name = format!("{bucket}{key}");
    let path = |key: &str| Path::parse(key).map_err(|error| invalid(&name, error));
    let object = |meta: ObjectMeta| -> Arc<dyn Object> {
        let name = format!("{bucket}{}", meta.location);
        Arc::new(Remote {
            name,
            store: Arc::clone(&store),
            meta,
            scratch: Scratch::of(cx),
            copy: OnceCell::new(),
            runtime: Handle::current(),
        })
    };
    let Some(glob) = Glob::parse(&key)? else {
        return Ok(vec![object(store.head(&path(&key)?).await.map_err(|error| failed(&name, error))?)]);
    };
    let (mut objects, mut listing) = (Vec::new(), store.list(Some(&path(&glob.base)?)));
    while let Some(meta) = listing.try_next().await.map_err(|error| failed(&name, error))? {
        // Consoles mark a folder with an empty object.
        if meta.size > 0
            && meta.location.as_ref().strip_prefix(&glob.base).is_some_and(|key| glob.matches(key))
        {
            objects.push(object(meta));
        }
        if objects.len() > FILES_MAX {
            return Err(too_many(&name));
        }
    }
    Ok(objects)
}

fn failed(name: &str, error: object_store::Error) -> SqlError {
    match error {
        object_store::Error::NotFound { .. } => not_found(name, "no such object"),
        object_store::Error::Precondition { .. } => changed(name),
        object_store::Error::AlreadyExists { .. } => already_exists(name),
        error => invalid(name, error),
    }
}

impl Remote {
    async fn piece(&self, range: Range<u64>) -> Result<Bytes, SqlError> {
        let options = GetOptions {
            range: Some(range.into()),
            if_match: self.meta.e_tag.clone(),
            ..GetOptions::default()
        };
        let (store, key) = (Arc::clone(&self.store), self.meta.location.clone());
        let (request, response) =
            async move { store.get_opts(&key, options).await?.bytes().await }.remote_handle();
        self.runtime.spawn(request);
        response.await.map_err(|error| failed(&self.name, error))
    }

    async fn copy_to(&self, range: Range<u64>, output: &mut (dyn Write + Send)) -> Result<(), SqlError> {
        let end = range.end;
        let pieces =
            range.step_by(PIECE_BYTES as usize).map(|start| self.piece(start..end.min(start + PIECE_BYTES)));
        let ahead = budget().share(32 * PIECE_BYTES, 1, PIECES_AHEAD_MAX) as usize;
        let mut pieces = stream::iter(pieces).buffered(ahead).boxed();
        while let Some(piece) = pieces.try_next().await? {
            output.write_all(&piece).map_err(|error| invalid(&self.name, error))?;
        }
        Ok(())
    }

    async fn download(&self) -> Result<FileCursor, SqlError> {
        if self.meta.size > self.scratch.1 {
            return Err(invalid(&self.name, "the file exceeds the quota for temporary files"));
        }
        let mut file = self.scratch.file(&self.name)?;
        self.copy_to(0..self.meta.size, &mut file).await?;
        Ok(file)
    }
}

#[async_trait]
impl Object for Remote {
    fn name(&self) -> &str {
        &self.name
    }

    fn size(&self) -> u64 {
        self.meta.size
    }

    #[cfg(feature = "parquet")]
    fn is_local(&self) -> bool {
        false
    }

    async fn open(&self) -> Result<FileCursor, SqlError> {
        Ok(self.copy.get_or_try_init(|| self.download()).await?.at(0))
    }

    async fn read(&self, range: Range<u64>) -> Result<Bytes, SqlError> {
        let mut bytes = Vec::with_capacity((range.end - range.start) as usize);
        self.copy_to(range, &mut bytes).await?;
        Ok(bytes.into())
    }
}

struct Upload {
    name: String,
    store: Arc<dyn ObjectStore>,
    key: Path,
    file: FileCursor,
    quota: u64,
}

pub(super) async fn create(cx: &StatementContext, url: &str) -> Result<Box<dyn NewObject>, SqlError> {
    let (store, key, bucket) = connect(cx, url)?;
    let (name, scratch) = (format!("{bucket}{key}"), Scratch::of(cx));
    if key.is_empty() || key.ends_with('/') {
        return Err(cannot_write(&name, "the URL names a folder"));
    }
    let key = Path::parse(key).map_err(|error| invalid(&name, error))?;
    require_absent(&*store, &key, &name).await?;
    Ok(Box::new(Upload { file: scratch.file(&name)?, quota: scratch.1, name, store, key }))
}

async fn require_absent(store: &dyn ObjectStore, key: &Path, name: &str) -> Result<(), SqlError> {
    match store.head(key).await {
        Ok(_) => Err(already_exists(name)),
        Err(object_store::Error::NotFound { .. }) => Ok(()),
        Err(error) => Err(failed(name, error)),
    }
}

/// Aborts the upload unless it is taken out, so that a cancelled statement leaves no parts in the bucket.
struct Parts(Option<Box<dyn MultipartUpload>>);

impl Drop for Parts {
    fn drop(&mut self) {
        if let (Some(mut upload), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(async move { upload.abort().await });
        }
    }
}

#[async_trait]
impl NewObject for Upload {
    fn name(&self) -> &str {
        &self.name
    }

    fn file(&self) -> &FileCursor {
        &self.file
    }

    fn quota(&self) -> u64 {
        self.quota
    }

    async fn publish(self: Box<Self>) -> Result<(), SqlError> {
        let Self { name, store, key, file, .. } = *self;
        let size = file.size().map_err(|error| cannot_write(&name, error))?;
        let part_bytes = PIECE_BYTES.max(size.div_ceil(PARTS_MAX));
        let part = |start: u64| {
            let mut bytes = vec![0; part_bytes.min(size - start) as usize];
            file.read_exact_at(&mut bytes, start).map(|()| bytes).map_err(|error| cannot_write(&name, error))
        };
        let failed = |error| failed(&name, error);
        if size <= part_bytes {
            return store
                .put_opts(&key, part(0)?.into(), PutMode::Create.into())
                .await
                .map(drop)
                .map_err(failed);
        }
        let mut parts = Parts(None);
        let upload = parts.0.insert(store.put_multipart(&key).await.map_err(failed)?);
        for start in (0..size).step_by(part_bytes as usize) {
            upload.put_part(part(start)?.into()).await.map_err(failed)?;
        }
        // The client cannot make the completion conditional.
        require_absent(&*store, &key, &name).await?;
        upload.complete().await.map_err(failed)?;
        parts.0 = None;
        Ok(())
    }
}
