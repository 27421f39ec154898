//! Finds the running EC2 instances that have a tag. This implements `provider=aws`.
//!
//! | module | purpose |
//! |---|---|
//! | `query`, `environment` | what the entry and the environment variables say |
//! | `credentials`, `region` | checked values, from any source |
//! | `metadata` | asks the machine's metadata service for its region and the credentials of its role |
//! | `request`, `reply` | signs a request to EC2, and parses its reply, without I/O |
//! | `http` | sends the requests to both services |
//!
//! No error contains the text of a reply, because a server could repeat the credentials there.

mod credentials;
mod environment;
mod http;
mod metadata;
mod query;
mod region;
mod reply;
mod request;

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, UNIX_EPOCH};

use rt::{Backoff, Clock, Rng};
use tokio::time::timeout;

use self::environment::AwsEnvironment;
use self::http::HttpClient;
use self::metadata::MetadataService;
pub(super) use self::query::AwsQuery;
use self::reply::{InstancePage, ReplyError};
use self::request::InstanceRequest;
use super::ADDRESSES_MAX;

/// Maximum time for one lookup, with all its requests and pauses.
const LOOKUP_MAX: Duration = Duration::from_secs(20);
/// Maximum number of pages in one lookup.
const PAGES_MAX: usize = 50;
/// Maximum size of a page in bytes. It describes up to 1,000 instances, with some kilobytes each.
const PAGE_BYTES_MAX: usize = 16 << 20;
/// How often a request is repeated while EC2 throttles it or is unavailable.
const RETRIES_MAX: u32 = 5;
/// The pauses before these repetitions. Together, they take about a third of [`LOOKUP_MAX`].
const RETRY_PAUSES: Backoff = Backoff::from_millis(250, 4_000);

/// Returns the addresses of the instances, with this port. If a later page fails, returns those of
/// the earlier ones, because one member is enough to join.
pub(super) async fn lookup(query: &AwsQuery, port: u16) -> Result<Vec<SocketAddr>, String> {
    let mut found = Vec::new();
    let outcome = timeout(LOOKUP_MAX, search(query, &mut found)).await;
    let outcome = outcome.unwrap_or_else(|_| Err(format!("no result within {LOOKUP_MAX:?}")));

    if let Err(error) = outcome {
        if found.is_empty() {
            return Err(format!("cannot find addresses with provider=aws: {error}"));
        }
        tracing::warn!(%error, "provider=aws: using an incomplete list of instances");
    }
    Ok(found.into_iter().map(|ip| SocketAddr::new(ip, port)).collect())
}

/// Adds the addresses of each page to `found`.
async fn search(query: &AwsQuery, found: &mut Vec<IpAddr>) -> Result<(), String> {
    let request = prepare(query, &AwsEnvironment::of_process()).await?;
    let client = HttpClient::for_ec2(&request.endpoint).await?;

    let mut token = None;
    for _ in 0..PAGES_MAX {
        let page = fetch_page(&client, &request, token.as_deref()).await?;
        found.extend(page.addresses);
        token = page.next_token;

        if token.is_none() && found.is_empty() {
            return Err(format!(
                "no running instance in {} has {}",
                request.region,
                query.wanted()
            ));
        }
        if token.is_none() || found.len() >= ADDRESSES_MAX {
            return Ok(());
        }
    }
    Err(format!("the reply of EC2 has more than {PAGES_MAX} pages"))
}

/// Takes the region and the credentials from the entry, the environment or the metadata service, in
/// this order.
async fn prepare<'a>(
    query: &'a AwsQuery,
    environment: &AwsEnvironment,
) -> Result<InstanceRequest<'a>, String> {
    let mut metadata = MetadataService::new(environment);

    let region = match query.region.clone().map(Ok).or_else(|| environment.region()) {
        Some(given) => given?,
        None => metadata
            .region()
            .await
            .map_err(|why| format!("neither region= nor AWS_REGION is set, and {why}"))?,
    };
    let credentials = match query.credentials.clone().map(Ok).or_else(|| environment.credentials())
    {
        Some(given) => given?,
        None => metadata.role_credentials().await.map_err(|why| {
            format!("neither the entry nor the environment has credentials, and {why}")
        })?,
    };

    let endpoint = query.endpoint.clone().map_or_else(|| environment.ec2_endpoint(&region), Ok)?;
    Ok(InstanceRequest { query, region, credentials, endpoint })
}

/// Gets the page with this token, or the first one.
async fn fetch_page(
    client: &HttpClient,
    request: &InstanceRequest<'_>,
    token: Option<&str>,
) -> Result<InstancePage, String> {
    let address_type = request.query.address_type;
    let mut retries = 0;
    loop {
        let signed = request.sign(token, UNIX_EPOCH + Clock::system().wall())?;
        let (status, body) = client.send(signed, PAGE_BYTES_MAX).await?;
        let parsed = rt::spawn_blocking(move || reply::parse(status, &body, address_type)).await;

        match parsed.unwrap_or(Err(ReplyError::Malformed)) {
            Err(error) if error.is_temporary() && retries < RETRIES_MAX => {
                let pause = Rng::from_os().spread(RETRY_PAUSES.nth(retries));
                tracing::debug!(%error, ?pause, "provider=aws: repeating a request");
                tokio::time::sleep(pause).await;
                retries += 1;
            }
            outcome => return outcome.map_err(|error| error.to_string()),
        }
    }
}

/// Passes arbitrary bytes to the parsers of replies.
#[cfg(any(test, fuzzing))]
pub(super) fn fuzz(bytes: &[u8]) {
    for status in [reqwest::StatusCode::OK, reqwest::StatusCode::FORBIDDEN] {
        let _ = reply::parse(status, bytes, query::AddressType::PrivateV4);
    }
    let _ = metadata::parse_region(bytes);
    let _ = metadata::parse_credentials(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_entry_comes_before_the_environment() {
        let environment = AwsEnvironment::of(&[
            ("AWS_EC2_METADATA_DISABLED", "true"),
            ("AWS_REGION", "eu-west-1"),
            ("AWS_ACCESS_KEY_ID", "outer"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_SESSION_TOKEN", "token"),
        ]);

        let bare = AwsQuery::of("").expect("valid");
        let request = prepare(&bare, &environment).await.expect("complete");
        assert_eq!(request.endpoint.as_str(), "https://ec2.eu-west-1.amazonaws.com/");
        assert_eq!(
            Ok(request.credentials),
            credentials::AwsCredentials::new("outer", "secret", "token")
        );

        let full = AwsQuery::of("region=us-east-2 access_key_id=inner secret_access_key=own");
        let full = full.expect("valid");
        let request = prepare(&full, &environment).await.expect("complete");
        assert_eq!(request.endpoint.as_str(), "https://ec2.us-east-2.amazonaws.com/");
        assert_eq!(Ok(request.credentials), credentials::AwsCredentials::new("inner", "own", ""));
    }
}
