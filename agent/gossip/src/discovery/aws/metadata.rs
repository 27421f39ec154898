//! Asks the metadata service of an EC2 instance, with version 2 of its protocol (IMDSv2): a `PUT`
//! gets a token, which all other requests must show.

use reqwest::{Method, StatusCode};
use serde_json::Value;
use url::Url;

use super::credentials::AwsCredentials;
use super::environment::AwsEnvironment;
use super::http::{HttpClient, HttpRequest};
use super::region::Region;

const TOKEN_PATH: &str = "/latest/api/token";
const IDENTITY_PATH: &str = "/latest/dynamic/instance-identity/document";
const ROLES_PATH: &str = "/latest/meta-data/iam/security-credentials/";

/// Lifetime of a token in seconds. It only has to last for one lookup.
const TOKEN_SECONDS: &str = "60";
/// Maximum size of a response in bytes.
const RESPONSE_BYTES_MAX: usize = 64 * 1_024;

/// The metadata service during one lookup. It is contacted only when a fact is needed.
pub(super) struct MetadataService<'a> {
    environment: &'a AwsEnvironment,
    session: Option<MetadataSession>,
}

struct MetadataSession {
    client: HttpClient,
    endpoint: Url,
    /// The header that each request has.
    header: (String, String),
}

impl<'a> MetadataService<'a> {
    pub(super) fn new(environment: &'a AwsEnvironment) -> Self {
        Self { environment, session: None }
    }

    /// Returns the region of this machine.
    pub(super) async fn region(&mut self) -> Result<Region, String> {
        let document = self.get(IDENTITY_PATH).await?.as_deref().and_then(parse_region);
        Ok(document.ok_or("the metadata service names no region")?)
    }

    /// Returns the current credentials of this machine's role.
    pub(super) async fn role_credentials(&mut self) -> Result<AwsCredentials, String> {
        let roles = self.get(ROLES_PATH).await?.unwrap_or_default();
        let roles = String::from_utf8_lossy(&roles);
        let role = roles.split_whitespace().next().ok_or("this machine has no IAM role")?;

        let document = self.get(&format!("{ROLES_PATH}{role}")).await?;
        let credentials = document.as_deref().and_then(parse_credentials);
        Ok(credentials.ok_or("the metadata service has no credentials for this machine's role")?)
    }

    /// Returns the document at this path, if there is one.
    async fn get(&mut self, path: &str) -> Result<Option<Vec<u8>>, String> {
        let session = match self.session.take() {
            Some(session) => session,
            None => MetadataSession::open(self.environment.metadata_endpoint()?).await?,
        };
        self.session.insert(session).send(Method::GET, path).await
    }
}

impl MetadataSession {
    /// Gets a token.
    async fn open(endpoint: Url) -> Result<Self, String> {
        let client = HttpClient::for_metadata(&endpoint).await?;
        let header = ("x-aws-ec2-metadata-token-ttl-seconds".to_owned(), TOKEN_SECONDS.to_owned());
        let session = Self { client, endpoint, header };

        let token = session.send(Method::PUT, TOKEN_PATH).await?;
        let token = token.ok_or("the metadata service does not support IMDSv2")?;
        let token = String::from_utf8_lossy(&token).trim().to_owned();
        Ok(Self { header: ("x-aws-ec2-metadata-token".to_owned(), token), ..session })
    }

    async fn send(&self, method: Method, path: &str) -> Result<Option<Vec<u8>>, String> {
        let mut url = self.endpoint.clone();
        url.set_path(path);
        let headers = vec![self.header.clone()];
        let request = HttpRequest { method, url, headers, body: String::new() };

        match self.client.send(request, RESPONSE_BYTES_MAX).await {
            Ok((StatusCode::OK, body)) => Ok(Some(body)),
            Ok((StatusCode::NOT_FOUND, _)) => Ok(None),
            Ok((status, _)) => Err(format!("the metadata service answers with status {status}")),
            Err(why) => Err(format!("the metadata service at {why}")),
        }
    }
}

/// Reads the region from the identity document of an instance.
pub(super) fn parse_region(document: &[u8]) -> Option<Region> {
    let document: Value = serde_json::from_slice(document).ok()?;
    Region::new(document.get("region")?.as_str()?).ok()
}

/// Reads the document with the credentials of a role.
pub(super) fn parse_credentials(document: &[u8]) -> Option<AwsCredentials> {
    let document: Value = serde_json::from_slice(document).ok()?;
    let field = |name: &str| document.get(name)?.as_str();
    AwsCredentials::new(field("AccessKeyId")?, field("SecretAccessKey")?, field("Token")?).ok()
}
