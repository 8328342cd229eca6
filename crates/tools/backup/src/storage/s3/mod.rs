//! A storage location in S3, through the crate `object_store`. It reads the variables that begin with `AWS_`.
//!
//! This module has its own retries and time limits. Those of the library count from the start of a request,
//! so they end a transfer that is only slow, and they repeat a request that the server does not implement.

use super::{Backend, Sink, StorageOptions, credentials};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, Checksum};
use object_store::multipart::MultipartStore as _;
use object_store::path::Path as ObjectPath;
use object_store::{
    ClientConfigKey, GetOptions, GetRange, ObjectStore as _, PutMode, PutPayload, RetryConfig,
};
use shoal_source::scratch::temporary_directory;
use shoal_source::{Error, ErrorKind, Outcome, fail};
use shoal_state_machine::Backoff;
use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// The size of one request that writes.
const PART_BYTES: u64 = 8 * 1024 * 1024;
/// S3 accepts 10,000 parts of an object.
const PARTS_MAX: u64 = 10_000;
/// The number of parts that are sent at a time.
const PARTS_IN_FLIGHT: usize = 4;
/// The number of names that one request deletes.
const DELETIONS_MAX: usize = 1000;
/// The number of single deletions that share one time limit.
const SINGLE_DELETIONS_MAX: usize = 20;
/// The time for a reply, or for the next piece of one.
const SILENCE_LIMIT: Duration = Duration::from_secs(60);
/// A request gets the time to send its bytes at this rate.
/// Each timeout halves the rate, down to the second one.
const BYTES_PER_S: (u64, u64) = (64 * 1024, 512);
/// The times for which failures are repeated. A writer reports a failed object, and tries it again.
const WRITE_RETRY_TIME: Duration = Duration::from_secs(3);
const READ_RETRY_TIME: Duration = Duration::from_secs(120);
const PART_RETRY_TIME: Duration = Duration::from_secs(900);
/// The first and the longest pause before a retry.
const PAUSES: Backoff = Backoff::new(100, 2000);
/// The codes with which S3 refuses the credentials.
const ACCESS_CODES: [&str; 6] = [
    "AccessDenied",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidToken",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
];

pub(super) struct Bucket {
    /// The second client sends checksums. Object Lock needs them, but some servers refuse them.
    clients: [AmazonS3; 2],
    needs_checksums: AtomicBool,
    lacks_conditions: AtomicBool,
    /// Deletes each object with a request of its own. Some servers lack the request for many.
    single_deleter: AmazonS3,
    lacks_bulk_deletion: AtomicBool,
    has_replied: AtomicBool,
    bytes_per_s: AtomicU64,
    prefix: ObjectPath,
    runtime: Runtime,
    _token: Option<File>,
}

/// The reason why one request has failed.
struct Failure {
    error: Error,
    /// The status of HTTP, if there was a reply.
    status: Option<u16>,
}

/// The failures of one request since its last progress.
struct Retries {
    limit: Duration,
    /// Before the first reply of a bucket, a failure is probably one of its address.
    has_replied: bool,
    first_at: Option<Instant>,
    pause_ms: u64,
}

impl Bucket {
    /// `location` is `BUCKET` or `BUCKET/PREFIX`.
    pub fn open(location: &str, options: &StorageOptions) -> Outcome<Self> {
        let mut builder = AmazonS3Builder::from_env();
        let mut file = None;
        if let Some(token) =
            credentials::token_for_file(|name| std::env::var(name).ok(), options.uses_instance_role)?
        {
            // The file has no name, so the token cannot stay behind.
            let directory = options.spool.clone().unwrap_or_else(temporary_directory);
            let file = file.insert(tempfile::tempfile_in(directory).map_err(Error::of_spool)?);
            file.write_all(token.as_bytes()).map_err(Error::of_spool)?;
            let path = format!("/proc/self/fd/{}", file.as_raw_fd());
            builder = builder.with_config(Key::ContainerAuthorizationTokenFile, path);
        }
        Ok(Self { _token: file, ..Self::with(builder, location)? })
    }

    fn with(builder: AmazonS3Builder, location: &str) -> Outcome<Self> {
        let (bucket, prefix) = location.split_once('/').unwrap_or((location, ""));
        let mut builder = builder
            .with_bucket_name(bucket)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_config(Key::Client(ClientConfigKey::Timeout), "7days");
        for endpoint in
            [Key::Endpoint, Key::S3Endpoint].map(|key| builder.get_config_value(&key)).into_iter().flatten()
        {
            if endpoint.starts_with("http://") {
                builder = builder.with_allow_http(true);
            } else if !endpoint.starts_with("https://") {
                fail!(Refused: "The endpoint {endpoint} of S3 must begin with https:// or http://.");
            }
        }
        if bucket.is_empty()
            || !bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        {
            fail!(Refused: "s3://{location} does not begin with the name of a bucket.");
        }
        let wrong = |error: &dyn std::error::Error| {
            ErrorKind::Refused.error(format!("Cannot use s3://{location}: {error}"))
        };
        let build = |builder: AmazonS3Builder| builder.build().map_err(|error| wrong(&error));
        Ok(Self {
            single_deleter: build(builder.clone().with_config(Key::DisableBulkDelete, "true"))?,
            lacks_bulk_deletion: AtomicBool::new(false),
            clients: [build(builder.clone())?, build(builder.with_checksum_algorithm(Checksum::SHA256))?],
            needs_checksums: AtomicBool::new(false),
            lacks_conditions: AtomicBool::new(false),
            has_replied: AtomicBool::new(false),
            bytes_per_s: AtomicU64::new(BYTES_PER_S.0),
            prefix: ObjectPath::parse(prefix).map_err(|error| wrong(&error))?,
            runtime: tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .map_err(|error| wrong(&error))?,
            _token: None,
        })
    }

    fn path_of(&self, name: &str) -> ObjectPath {
        self.prefix.parts().chain(ObjectPath::from(name).parts()).collect()
    }

    fn client(&self) -> &AmazonS3 {
        &self.clients[usize::from(self.needs_checksums.load(Relaxed))]
    }

    fn retries(&self, limit: Duration) -> Retries {
        Retries {
            limit,
            has_replied: self.has_replied.load(Relaxed),
            first_at: None,
            pause_ms: PAUSES.first_ms(),
        }
    }

    /// Waits for one request that sends this many bytes.
    async fn attempt<T>(
        &self,
        bytes: u64,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, Failure> {
        let rate = self.bytes_per_s.load(Relaxed);
        let Ok(reply) =
            tokio::time::timeout(SILENCE_LIMIT + Duration::from_secs(bytes / rate), request).await
        else {
            if bytes > rate {
                self.bytes_per_s.fetch_min((rate / 2).max(BYTES_PER_S.1), Relaxed);
            }
            return Err(Failure {
                error: ErrorKind::Storage.error("S3 does not reply in time"),
                status: None,
            });
        };
        self.has_replied.fetch_or(reply.is_ok(), Relaxed);
        reply.map_err(|error| Failure::of(&error))
    }

    /// Repeats a request until it succeeds, or has failed for the time `limit`.
    async fn insist<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        limit: Duration,
        bytes: u64,
        request: impl Fn() -> F,
    ) -> Result<T, Failure> {
        let mut retries = self.retries(limit);
        loop {
            match self.attempt(bytes, request()).await {
                Ok(reply) => return Ok(reply),
                Err(failure) => retries.wait(failure).await?,
            }
        }
    }

    /// Runs `write` once more with checksums, if the bucket asks for them.
    fn with_checksums(&self, write: impl AsyncFn(&AmazonS3) -> Result<(), Failure>) -> Result<(), Failure> {
        let had_checksums = self.needs_checksums.load(Relaxed);
        match self.runtime.block_on(write(self.client())) {
            Err(failure)
                if !had_checksums
                    && failure.status == Some(400)
                    && failure.names(&["content-md5", "x-amz-checksum"]) =>
            {
                self.needs_checksums.store(true, Relaxed);
                self.runtime.block_on(write(self.client()))
            }
            written => written,
        }
    }

    fn put(&self, name: &str, payload: &PutPayload, mode: &PutMode) -> Result<(), Failure> {
        let path = self.path_of(name);
        let bytes = payload.content_length() as u64;
        self.with_checksums(async |client| {
            let request = || client.put_opts(&path, payload.clone(), mode.clone().into());
            self.insist(WRITE_RETRY_TIME, bytes, request).await.map(drop)
        })
    }

    async fn put_parts(
        &self,
        client: &AmazonS3,
        path: &ObjectPath,
        file: &File,
        size: u64,
    ) -> Result<(), Failure> {
        let id = &self.insist(WRITE_RETRY_TIME, 0, || client.create_multipart(path)).await?;
        let part_bytes = PART_BYTES.max(size.div_ceil(PARTS_MAX));
        let put_part = |(index, start): (usize, u64)| async move {
            let bytes = part_bytes.min(size - start);
            let part = read_part(file, start, bytes).map_err(|error| Failure { error, status: None })?;
            let sent = self
                .insist(PART_RETRY_TIME, bytes, || client.put_part(path, id, index, part.clone()))
                .await?;
            Ok::<_, Failure>((index, sent))
        };
        let complete = async {
            let parts = stream::iter((0..size).step_by(part_bytes as usize).enumerate()).map(put_part);
            let mut parts: Vec<_> = parts.buffer_unordered(PARTS_IN_FLIGHT).try_collect().await?;
            parts.sort_unstable_by_key(|(index, _)| *index);
            let ids = || parts.iter().map(|(_, id)| id.clone()).collect();
            // Some servers copy all parts before they reply.
            self.insist(PART_RETRY_TIME, size / 256, || client.complete_multipart(path, id, ids())).await
        };
        let completed = complete.await;
        if completed.is_err() {
            // The first error is the one to report.
            _ = self.attempt(0, client.abort_multipart(path, id)).await;
        }
        completed.map(drop)
    }

    /// Reads from the byte `start` on, and advances it.
    /// The sink runs outside the runtime, which other threads share.
    fn read_from(&self, path: &ObjectPath, start: &mut u64, sink: Sink<'_>) -> Result<(), Failure> {
        let options =
            GetOptions { range: (*start > 0).then_some(GetRange::Offset(*start)), ..GetOptions::default() };
        let reply = self.runtime.block_on(self.attempt(0, self.client().get_opts(path, options)))?;
        let size = reply.meta.size;
        let mut pieces = reply.into_stream();
        while *start < size {
            let Some(piece) = self.runtime.block_on(self.attempt(0, pieces.try_next()))? else {
                return Err(Failure {
                    error: ErrorKind::Storage.error("the reply ends too early"),
                    status: None,
                });
            };
            *start += piece.len() as u64;
            if sink(&piece).is_break() {
                break;
            }
        }
        Ok(())
    }

    fn delete_with(&self, client: &AmazonS3, names: &[String]) -> Result<(), Failure> {
        let request = || {
            let paths: Vec<_> = names.iter().map(|name| Ok(self.path_of(name))).collect();
            let results = client.delete_stream(stream::iter(paths).boxed()).map(|result| match result {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                result => result.map(drop),
            });
            results.try_collect::<()>()
        };
        self.runtime.block_on(self.insist(WRITE_RETRY_TIME, 0, request))
    }

    /// Adds the names after the last of `found`, or after `first`.
    async fn list_from(
        &self,
        path: &ObjectPath,
        first: Option<&ObjectPath>,
        found: &mut Vec<ObjectPath>,
    ) -> Result<(), Failure> {
        let mut objects = match found.last().or(first) {
            Some(after) => self.client().list_with_offset(Some(path), after),
            None => self.client().list(Some(path)),
        };
        while let Some(object) = self.attempt(0, objects.try_next()).await? {
            found.push(object.location);
        }
        Ok(())
    }
}

impl Backend for Bucket {
    fn list(&self, folder: &str, after: Option<&str>) -> Outcome<Vec<String>> {
        let path = self.path_of(folder);
        let first = after.map(|name| self.path_of(name));
        let mut found = Vec::new();
        let mut retries = self.retries(READ_RETRY_TIME);
        while let Err(failure) = self.runtime.block_on(self.list_from(&path, first.as_ref(), &mut found)) {
            self.runtime.block_on(retries.wait(failure))?;
        }
        let name =
            |object: &ObjectPath| Some(format!("{folder}{}", object.as_ref().strip_prefix(path.as_ref())?));
        Ok(found.iter().filter_map(name).collect())
    }

    fn read(&self, name: &str, sink: Sink<'_>) -> Outcome {
        let path = self.path_of(name);
        let mut start = 0;
        let mut retries = self.retries(READ_RETRY_TIME);
        loop {
            let before = start;
            let Err(failure) = self.read_from(&path, &mut start, sink) else { return Ok(()) };
            if start > before {
                retries = self.retries(READ_RETRY_TIME);
            }
            self.runtime.block_on(retries.wait(failure))?;
        }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Outcome {
        if self.lacks_conditions.load(Relaxed) {
            return self.replace(name, bytes);
        }
        match self.put(name, &bytes.to_vec().into(), &PutMode::Create) {
            // An earlier attempt may have lost only its reply.
            Err(failure) if failure.error.kind == ErrorKind::Taken => {
                let mut rest = Some(bytes);
                self.read(name, &mut |piece| {
                    rest = rest.and_then(|rest| rest.strip_prefix(piece));
                    std::ops::ControlFlow::Continue(())
                })?;
                if rest.is_some_and(<[u8]>::is_empty) { Ok(()) } else { Err(failure.error) }
            }
            Err(failure)
                if failure.status == Some(501)
                    || failure.status == Some(400) && failure.names(&["if-none-match", "notimplemented"]) =>
            {
                self.lacks_conditions.store(true, Relaxed);
                self.replace(name, bytes)
            }
            written => Ok(written?),
        }
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> Outcome {
        Ok(self.put(name, &bytes.to_vec().into(), &PutMode::Overwrite)?)
    }

    fn write_file(&self, name: &str, file: &File) -> Outcome {
        let path = self.path_of(name);
        let size = file.metadata().map_err(Error::of_spool)?.len();
        if size <= PART_BYTES {
            return Ok(self.put(name, &read_part(file, 0, size)?, &PutMode::Overwrite)?);
        }
        Ok(self.with_checksums(async |client| self.put_parts(client, &path, file, size).await)?)
    }

    fn delete(&self, names: &[String]) -> Outcome {
        if !self.lacks_bulk_deletion.load(Relaxed) {
            match names.chunks(DELETIONS_MAX).try_for_each(|names| self.delete_with(self.client(), names)) {
                Err(Failure { status: Some(400 | 405 | 501), error }) if error.kind == ErrorKind::Storage => {
                    self.lacks_bulk_deletion.store(true, Relaxed);
                }
                deleted => return Ok(deleted?),
            }
        }
        Ok(names
            .chunks(SINGLE_DELETIONS_MAX)
            .try_for_each(|names| self.delete_with(&self.single_deleter, names))?)
    }
}

impl Retries {
    /// Waits before the next attempt. Returns the failure if there must be none.
    async fn wait(&mut self, failure: Failure) -> Result<(), Failure> {
        self.has_replied |= failure.error.kind == ErrorKind::Busy;
        let limit = if self.has_replied { self.limit } else { WRITE_RETRY_TIME };
        if !failure.can_pass() || self.first_at.get_or_insert_with(Instant::now).elapsed() > limit {
            return Err(failure);
        }
        tokio::time::sleep(Duration::from_millis(self.pause_ms)).await;
        self.pause_ms = PAUSES.next_ms(self.pause_ms);
        Ok(())
    }
}

impl Failure {
    /// The library has the status and the body of a reply only in its text.
    fn of(error: &object_store::Error) -> Self {
        let text = error.to_string();
        let field = |name: &str| Some(text.split_once(&format!("<{name}>"))?.1.split_once('<')?.0);
        let status = text.split_once("status code: ").and_then(|(_, rest)| rest.get(..3)?.parse().ok());
        let kind = match (error, field("Code")) {
            (object_store::Error::AlreadyExists { .. }, _) if status != Some(409) => ErrorKind::Taken,
            (object_store::Error::NotFound { .. }, None | Some("NoSuchKey")) => ErrorKind::Missing,
            (_, Some(code)) if ACCESS_CODES.contains(&code) => ErrorKind::Access,
            (_, None) if matches!(status, Some(401 | 403)) => ErrorKind::Access,
            (_, Some("QuotaExceeded" | "XMinioStorageFull")) => ErrorKind::Full,
            _ if matches!(status, Some(429 | 503)) => ErrorKind::Busy,
            _ => ErrorKind::Storage,
        };
        let causes = std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
        let reason = match field("Code") {
            Some(code) => format!("S3 replies {code}. {}", field("Message").unwrap_or_default()),
            None => causes.last().map_or_else(|| text.clone(), ToString::to_string),
        };
        Self { error: kind.error(reason), status }
    }

    /// Whether the same request can succeed soon.
    fn can_pass(&self) -> bool {
        let is_passing =
            |status| matches!(status, 408 | 409 | 429 | 500 | 502..) || self.names(&["requesttimeout"]);
        matches!(self.error.kind, ErrorKind::Storage | ErrorKind::Busy) && self.status.is_none_or(is_passing)
    }

    /// The words are in lower case.
    fn names(&self, words: &[&str]) -> bool {
        let text = self.error.to_string().to_lowercase();
        words.iter().any(|word| text.contains(word))
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        failure.error
    }
}

fn read_part(file: &File, start: u64, size: u64) -> Outcome<PutPayload> {
    let mut part = vec![0; size as usize];
    file.read_exact_at(&mut part, start).map_err(Error::of_spool)?;
    Ok(part.into())
}

#[cfg(test)]
mod tests;
