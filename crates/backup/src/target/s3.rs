//! A target in S3, through the crate `object_store`. It reads the variables that begin with `AWS_`.

use super::{Failure, Sink, Store, Stored};
use crate::Outcome;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path as ObjectPath;
use object_store::{
    ClientConfigKey, Error, MultipartUpload, ObjectStore as _, ObjectStoreExt as _, PutMode, PutPayload,
    RetryConfig,
};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;
use tokio::runtime::Runtime;

/// The size of one request that writes.
const PART_BYTES: u64 = 8 * 1024 * 1024;
/// S3 accepts 10,000 parts of an object.
const PARTS_MAX: u64 = 10_000;
/// The number of parts that are sent at a time.
const PARTS_IN_FLIGHT: usize = 4;
/// The time for which the library repeats a request. A writer then reports the failure, and tries again.
const RETRY_TIME: Duration = Duration::from_secs(3);

pub(super) struct Bucket {
    store: AmazonS3,
    prefix: ObjectPath,
    runtime: Runtime,
}

impl Bucket {
    /// `place` is `BUCKET` or `BUCKET/PREFIX`.
    pub fn open(place: &str, uses_instance_role: bool) -> Outcome<Self> {
        let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
        let retry = RetryConfig { retry_timeout: RETRY_TIME, ..RetryConfig::default() };
        let mut builder = AmazonS3Builder::from_env().with_bucket_name(bucket).with_retry(retry);
        // A large snapshot is read with one request, so only a silence ends it.
        for (key, limit) in [(ClientConfigKey::Timeout, "1day"), (ClientConfigKey::ReadTimeout, "60s")] {
            builder = builder.with_config(Key::Client(key), limit);
        }
        let sources = [
            Key::AccessKeyId,
            Key::WebIdentityTokenFile,
            Key::ContainerCredentialsRelativeUri,
            Key::ContainerCredentialsFullUri,
        ];
        if !uses_instance_role && sources.iter().all(|key| builder.get_config_value(key).is_none()) {
            return Err("S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a role of the container, or --instance-role.".into());
        }
        for endpoint in [Key::Endpoint, Key::S3Endpoint]
            .iter()
            .filter_map(|key| builder.get_config_value(key))
            .collect::<Vec<_>>()
        {
            if endpoint.starts_with("http://") {
                builder = builder.with_allow_http(true);
            } else if !endpoint.starts_with("https://") {
                return Err(format!("The endpoint {endpoint} of S3 must begin with https:// or http://."));
            }
        }
        if bucket.is_empty()
            || !bucket.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        {
            return Err(format!("s3://{place} does not begin with the name of a bucket."));
        }
        let wrong = |error: &dyn std::error::Error| format!("Cannot use s3://{place}: {error}");
        Ok(Self {
            store: builder.build().map_err(|error| wrong(&error))?,
            prefix: ObjectPath::parse(prefix).map_err(|error| wrong(&error))?,
            runtime: tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .map_err(|error| wrong(&error))?,
        })
    }

    fn place(&self, name: &str) -> ObjectPath {
        self.prefix.parts().chain(ObjectPath::from(name).parts()).collect()
    }

    async fn write_parts(upload: &mut dyn MultipartUpload, file: &File, size: u64) -> Stored {
        let part_bytes = PART_BYTES.max(size.div_ceil(PARTS_MAX));
        let parts = stream::iter((0..size).step_by(part_bytes as usize)).map(|start| {
            let sent = read_part(file, start, part_bytes.min(size - start)).map(|part| upload.put_part(part));
            async move { Stored::Ok(sent?.await?) }
        });
        parts.buffer_unordered(PARTS_IN_FLIGHT).try_collect::<()>().await?;
        upload.complete().await?;
        Ok(())
    }
}

impl Store for Bucket {
    fn path(&self) -> Option<&Path> {
        None
    }

    fn begin_writing(&self) -> Stored {
        Ok(())
    }

    fn list(&self, folder: &str, after: Option<&str>) -> Stored<Vec<String>> {
        let place = self.place(folder);
        let objects = match after {
            Some(name) => self.store.list_with_offset(Some(&place), &self.place(name)),
            None => self.store.list(Some(&place)),
        };
        let names = objects.try_filter_map(async |object| {
            let rest = object.location.as_ref().strip_prefix(place.as_ref());
            Ok(rest.map(|rest| format!("{folder}{rest}")))
        });
        Ok(self.runtime.block_on(names.try_collect())?)
    }

    fn read(&self, name: &str, sink: Sink<'_>) -> Stored {
        self.runtime.block_on(async {
            let mut pieces = self.store.get(&self.place(name)).await?.into_stream();
            while let Some(piece) = pieces.try_next().await? {
                sink(&piece).map_err(Failure::Other)?;
            }
            Ok(())
        })
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Stored {
        let (place, payload) = (self.place(name), PutPayload::from(bytes.to_vec()));
        self.runtime.block_on(async {
            match self.store.put_opts(&place, payload.clone(), PutMode::Create.into()).await {
                // An earlier attempt may have lost only its reply.
                Err(Error::AlreadyExists { .. }) if self.store.get(&place).await?.bytes().await? == bytes => {
                }
                // Some servers lack conditional writes.
                Err(error) if error.to_string().contains("501 Not Implemented") => {
                    _ = self.store.put(&place, payload).await?;
                }
                written => _ = written?,
            }
            Ok(())
        })
    }

    fn write_file(&self, name: &str, file: &File) -> Stored {
        let (place, size) = (self.place(name), file.metadata()?.len());
        self.runtime.block_on(async {
            if size <= PART_BYTES {
                self.store.put(&place, read_part(file, 0, size)?).await?;
                return Ok(());
            }
            let mut upload = self.store.put_multipart(&place).await?;
            let written = Self::write_parts(upload.as_mut(), file, size).await;
            if written.is_err() {
                // The first error is the one to report.
                _ = upload.abort().await;
            }
            written
        })
    }

    fn delete(&self, names: &[String]) -> Stored {
        let places: Vec<_> = names.iter().map(|name| Ok(self.place(name))).collect();
        let deleted = self.store.delete_stream(stream::iter(places).boxed());
        Ok(self.runtime.block_on(deleted.try_for_each(async |_| Ok(())))?)
    }
}

fn read_part(file: &File, start: u64, size: u64) -> Stored<PutPayload> {
    let mut part = vec![0; size as usize];
    file.read_exact_at(&mut part, start)?;
    Ok(part.into())
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let text = error.to_string();
        let field = |name: &str| {
            text.split_once(&format!("<{name}>")).and_then(|(_, rest)| Some(rest.split_once('<')?.0))
        };
        match (&error, field("Code")) {
            (Error::AlreadyExists { .. }, _) => Self::Taken,
            (Error::NotFound { .. }, None | Some("NoSuchKey")) => Self::Missing,
            (_, Some(code)) => {
                Self::Other(format!("S3 replies {code}. {}", field("Message").unwrap_or_default()))
            }
            _ => {
                let causes =
                    std::iter::successors(Some(&error as &dyn std::error::Error), |error| error.source());
                Self::Other(causes.last().map_or_else(|| text.clone(), ToString::to_string))
            }
        }
    }
}
