//! From a URL and settings to a bucket.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as S3Key};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig};
use url::{Host, Url};

use crate::bucket::ObjectBucket;
use crate::error::OpenError;
use crate::folder::Folder;
use crate::http::Http;
use crate::objects::Objects;
use crate::settings::Settings;

const EXPECTED: &str = "expected s3://BUCKET/PREFIX or file:///PATH";

/// Opens the bucket at `url`, with the [variables](crate) of the environment.
///
/// # Errors
/// Fails if the URL or a variable is invalid. Nothing is sent yet, so wrong keys and a missing bucket are reported when a node starts.
pub fn open(url: &str) -> Result<ObjectBucket, OpenError> {
    open_url(url, &Settings::from_environment())
}

/// Opens the bucket at `url`, with `settings` such as `("AWS_REGION", "eu-west-1")` in place of the environment.
///
/// # Errors
/// As [`open`]. Unknown names are ignored, as in the environment.
pub fn open_with<K: AsRef<str>, V: AsRef<str>>(
    url: &str,
    settings: impl IntoIterator<Item = (K, V)>,
) -> Result<ObjectBucket, OpenError> {
    open_url(url, &Settings::new(settings))
}

fn open_url(text: &str, settings: &Settings) -> Result<ObjectBucket, OpenError> {
    let url =
        Url::parse(text).ok().filter(|_| text.contains("://")).ok_or_else(|| OpenError::url(EXPECTED))?;
    if has_extras(&url) {
        return Err(OpenError::url(
            "it takes no keys, '?' or '#'; keys and options are environment variables",
        ));
    }
    let prefix = Path::from_url_path(url.path())
        .map_err(|_| OpenError::url("its path has an empty part or an invalid character"))?;
    let mut folder = None;
    let store: Box<dyn ObjectStore> = match url.scheme() {
        "file" => {
            let path = url.to_file_path().ok().filter(|path| path.parent().is_some());
            let path =
                path.ok_or_else(|| OpenError::url("expected an absolute path, as in file:///mnt/backup"))?;
            folder = Some(Folder::new(path));
            Box::new(LocalFileSystem::new().with_fsync(true))
        }
        "s3" => s3(bucket_name(&url)?, settings)?,
        "gs" => google(bucket_name(&url)?, settings)?,
        "az" => azure(bucket_name(&url)?, settings)?,
        "http" | "https" => return Err(address_in_url()),
        _ => return Err(OpenError::url(EXPECTED)),
    };
    let url = url.as_str().trim_end_matches('/').to_owned();
    ObjectBucket::start(url, Objects { store, prefix, folder }).map_err(OpenError::Thread)
}

fn has_extras(url: &Url) -> bool {
    !url.username().is_empty() || url.password().or(url.query()).or(url.fragment()).is_some()
}

fn address_in_url() -> OpenError {
    OpenError::url("expected s3://BUCKET/PREFIX, with the server's address in AWS_ENDPOINT_URL")
}

fn is_name(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

fn bucket_name(url: &Url) -> Result<&str, OpenError> {
    if url.port().is_some() {
        return Err(address_in_url());
    }
    let name = url.host_str().filter(|name| is_name(name));
    name.ok_or_else(|| {
        OpenError::url("expected the bucket's name after '://': letters, digits, '-', '.' and '_'")
    })
}

/// A repeated PUT can collide with itself, which only the store can sort out.
fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

fn s3(bucket: &str, settings: &Settings) -> Result<Box<dyn ObjectStore>, OpenError> {
    let mut builder = settings.apply(AmazonS3Builder::new(), AmazonS3Builder::with_config);
    check_s3_headers(&builder)?;
    let mut is_protected = true;
    if let Some(text) =
        [S3Key::S3Endpoint, S3Key::Endpoint].iter().find_map(|key| builder.get_config_value(key))
    {
        let endpoint = endpoint(&text)?;
        is_protected = endpoint.scheme() == "https" || is_loopback(&endpoint);
        builder = builder.with_config(S3Key::S3Endpoint, endpoint.as_str().trim_end_matches('/'));
    }
    // Objects have checksums of their own, and a signed payload costs both ends a pass of SHA-256.
    if settings.get("aws_unsigned_payload").or(settings.get("unsigned_payload")).is_none() {
        builder = builder.with_unsigned_payload(is_protected);
    }
    let http = Http::new(settings, settings.get("aws_ca_bundle"))?;
    boxed(builder.with_bucket_name(bucket).with_retry(no_retries()).with_http_connector(http).build())
}

/// `object_store` panics at a value that does not fit into a header.
fn check_s3_headers(builder: &AmazonS3Builder) -> Result<(), OpenError> {
    let value = |key| builder.get_config_value(&key);
    if value(S3Key::AccessKeyId).is_some() != value(S3Key::SecretAccessKey).is_some() {
        return Err(OpenError::settings("set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"));
    }
    if value(S3Key::Region).is_some_and(|region| !is_name(&region)) {
        return Err(OpenError::settings("AWS_REGION must be a name such as us-east-1"));
    }
    for (key, name) in [(S3Key::AccessKeyId, "AWS_ACCESS_KEY_ID"), (S3Key::Token, "AWS_SESSION_TOKEN")] {
        if value(key).is_some_and(|text| !text.bytes().all(|byte| byte.is_ascii_graphic())) {
            return Err(OpenError::settings(format!("{name} contains an invalid character")));
        }
    }
    Ok(())
}

fn endpoint(text: &str) -> Result<Url, OpenError> {
    Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && !has_extras(url))
        .filter(|url| url.as_str().parse::<hyper::Uri>().is_ok())
        .ok_or_else(|| {
            OpenError::settings("AWS_ENDPOINT_URL must be https://HOST[:PORT] or http://HOST[:PORT]")
        })
}

fn is_loopback(url: &Url) -> bool {
    url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    })
}

#[cfg(feature = "google")]
fn google(bucket: &str, settings: &Settings) -> Result<Box<dyn ObjectStore>, OpenError> {
    use object_store::gcp::GoogleCloudStorageBuilder as Builder;
    let builder = settings.apply(Builder::new(), Builder::with_config).with_bucket_name(bucket);
    boxed(builder.with_retry(no_retries()).with_http_connector(Http::new(settings, None)?).build())
}

#[cfg(not(feature = "google"))]
fn google(_: &str, _: &Settings) -> Result<Box<dyn ObjectStore>, OpenError> {
    Err(OpenError::url("gs:// needs a build with the feature bucket-google"))
}

#[cfg(feature = "azure")]
fn azure(container: &str, settings: &Settings) -> Result<Box<dyn ObjectStore>, OpenError> {
    use object_store::azure::MicrosoftAzureBuilder as Builder;
    let builder = settings.apply(Builder::new(), Builder::with_config).with_container_name(container);
    boxed(builder.with_retry(no_retries()).with_http_connector(Http::new(settings, None)?).build())
}

#[cfg(not(feature = "azure"))]
fn azure(_: &str, _: &Settings) -> Result<Box<dyn ObjectStore>, OpenError> {
    Err(OpenError::url("az:// needs a build with the feature bucket-azure"))
}

fn boxed(built: object_store::Result<impl ObjectStore>) -> Result<Box<dyn ObjectStore>, OpenError> {
    match built {
        Ok(store) => Ok(Box::new(store)),
        Err(object_store::Error::Generic { source, .. }) => Err(OpenError::settings(source)),
        Err(error) => Err(OpenError::settings(error)),
    }
}
