//! From a URL and settings to a bucket.

use std::sync::Arc;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as S3Key, Checksum};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, RetryConfig};
use url::{Host, Url};

use crate::bucket::ObjectBucket;
use crate::error::OpenError;
use crate::folder::Folder;
use crate::http::Http;
use crate::objects::Objects;
use crate::renewal::Renewing;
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
    let objects = match url.scheme() {
        "file" => {
            // On Windows a host names a network share, but `object_store` would read without it.
            let path = url.to_file_path().ok().filter(|path| url.host().is_none() && path.parent().is_some());
            let path = path.ok_or_else(|| OpenError::url(crate::os::EXPECTED_PATH))?;
            Objects::new(Box::new(LocalFileSystem::new()), prefix).in_folder(Folder::new(path))
        }
        "s3" => s3(bucket_name(&url)?, prefix, settings)?,
        "gs" => Objects::new(google(bucket_name(&url)?, settings)?, prefix).sorted(true),
        "az" => Objects::new(azure(bucket_name(&url)?, settings)?, prefix).sorted(true),
        "http" | "https" => return Err(address_in_url()),
        _ => return Err(OpenError::url(EXPECTED)),
    };
    let url = url.as_str().trim_end_matches('/').to_owned();
    ObjectBucket::start(url, objects).map_err(OpenError::Thread)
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

fn s3(bucket: &str, prefix: Path, settings: &Settings) -> Result<Objects, OpenError> {
    let mut builder = settings.apply(AmazonS3Builder::new(), AmazonS3Builder::with_config);
    check_s3_headers(&builder)?;
    check_s3_credentials(&builder, settings)?;
    let is_express = bucket.ends_with("--x-s3") || bucket.ends_with("--xa-s3");
    let mut is_protected = true;
    if let Some(text) =
        [S3Key::S3Endpoint, S3Key::Endpoint].iter().find_map(|key| builder.get_config_value(key))
    {
        let endpoint = endpoint(&text)?;
        is_protected = is_private(&endpoint);
        builder = builder.with_config(S3Key::S3Endpoint, endpoint.as_str().trim_end_matches('/'));
    } else if is_express {
        // A directory bucket answers only at the endpoint of its zone.
        builder = builder.with_s3_express(true);
    }
    // Objects have checksums of their own, and a signed payload costs both ends a pass of SHA-256.
    if settings.get("aws_unsigned_payload").or(settings.get("unsigned_payload")).is_none() {
        builder = builder.with_unsigned_payload(is_protected);
    }
    let http = Http::new(settings, settings.get("aws_ca_bundle"))?;
    let builder = builder.with_bucket_name(bucket).with_retry(no_retries()).with_http_connector(http);
    let source = Arc::clone(builder.clone().build().map_err(invalid)?.credentials());
    let builder = builder.with_credentials(Arc::new(Renewing::new(source)));
    Ok(Objects::new(boxed(builder.clone().build())?, prefix)
        .sorted(!is_express)
        .with_checksummed(boxed(builder.with_checksum_algorithm(Checksum::SHA256).build())?))
}

/// Goes through the sources of credentials in the order of `object_store`, which takes the machine's role if none is complete.
fn check_s3_credentials(builder: &AmazonS3Builder, settings: &Settings) -> Result<(), OpenError> {
    const PROFILE: &str = "~/.aws is not read; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
    const WEB: &str = "a web identity needs both AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE";
    const CONTAINER: &str = "a container's role needs both AWS_CONTAINER_CREDENTIALS_FULL_URI and AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
    const UNUSED: [(&str, &str); 7] = [
        ("AWS_PROFILE", PROFILE),
        ("AWS_DEFAULT_PROFILE", PROFILE),
        ("AWS_ROLE_ARN", WEB),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", WEB),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN", CONTAINER),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", CONTAINER),
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", CONTAINER),
    ];
    let has = |key| builder.get_config_value(&key).is_some();
    if has(S3Key::AccessKeyId) || settings.is_on("skip_signature") {
        return Ok(());
    }
    if has(S3Key::WebIdentityTokenFile) && has(S3Key::RoleArn) {
        return match builder.get_config_value(&S3Key::StsEndpoint) {
            Some(text) if !Url::parse(&text).is_ok_and(|url| is_private(&url)) => {
                Err(OpenError::settings("AWS_ENDPOINT_URL_STS must be https://, since it hands out keys"))
            }
            _ => Ok(()),
        };
    }
    if has(S3Key::ContainerCredentialsRelativeUri)
        || has(S3Key::ContainerCredentialsFullUri) && has(S3Key::ContainerAuthorizationTokenFile)
    {
        return Ok(());
    }
    match UNUSED.iter().find(|(name, _)| settings.get(&name.to_ascii_lowercase()).is_some()) {
        Some((name, reason)) => Err(OpenError::settings(format!(
            "{name} is set, but {reason}. To use the machine's role, unset {name}"
        ))),
        None => Ok(()),
    }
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

/// Returns true if nobody on the network can read or change a request.
fn is_private(url: &Url) -> bool {
    url.scheme() == "https"
        || url.host().is_some_and(|host| match host {
            Host::Domain(name) => name == "localhost",
            Host::Ipv4(address) => address.is_loopback(),
            Host::Ipv6(address) => address.is_loopback(),
        })
}

#[cfg(feature = "google")]
fn google(bucket: &str, settings: &Settings) -> Result<Box<dyn ObjectStore>, OpenError> {
    use object_store::gcp::GoogleCloudStorageBuilder as Builder;
    let builder = settings.apply(Builder::new(), Builder::with_config).with_bucket_name(bucket);
    let builder = builder.with_retry(no_retries()).with_http_connector(Http::new(settings, None)?);
    let source = Arc::clone(builder.clone().build().map_err(invalid)?.credentials());
    boxed(builder.with_credentials(Arc::new(Renewing::new(source))).build())
}

#[cfg(not(feature = "google"))]
fn google(_: &str, _: &Settings) -> Result<Box<dyn ObjectStore>, OpenError> {
    Err(OpenError::url("gs:// needs a build with the feature bucket-google"))
}

#[cfg(feature = "azure")]
fn azure(container: &str, settings: &Settings) -> Result<Box<dyn ObjectStore>, OpenError> {
    use object_store::azure::MicrosoftAzureBuilder as Builder;
    let builder = settings.apply(Builder::new(), Builder::with_config).with_container_name(container);
    let builder = builder.with_retry(no_retries()).with_http_connector(Http::new(settings, None)?);
    let source = Arc::clone(builder.clone().build().map_err(invalid)?.credentials());
    boxed(builder.with_credentials(Arc::new(Renewing::new(source))).build())
}

#[cfg(not(feature = "azure"))]
fn azure(_: &str, _: &Settings) -> Result<Box<dyn ObjectStore>, OpenError> {
    Err(OpenError::url("az:// needs a build with the feature bucket-azure"))
}

fn boxed(built: object_store::Result<impl ObjectStore>) -> Result<Box<dyn ObjectStore>, OpenError> {
    Ok(Box::new(built.map_err(invalid)?))
}

fn invalid(error: object_store::Error) -> OpenError {
    match error {
        object_store::Error::Generic { source, .. } => OpenError::settings(source),
        error => OpenError::settings(error),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_directory_bucket_is_addressed_by_the_zone_in_its_name() {
        // Opening sends nothing.
        let open = |url| super::open_with(url, [("AWS_ACCESS_KEY_ID", "a"), ("AWS_SECRET_ACCESS_KEY", "b")]);
        assert!(open("s3://shop--usw2-az1--x-s3/a").is_ok());
        assert!(open("s3://shop--x-s3/a").unwrap_err().to_string().contains("Zone"));
    }
}
