//! Builds the request `DescribeInstances` of EC2's API, and signs it with Signature Version 4.

use std::time::SystemTime;

use aws_sigv4::http_request::{SignableBody, SignableRequest, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use reqwest::Method;
use url::{Url, form_urlencoded};

use super::credentials::AwsCredentials;
use super::http::HttpRequest;
use super::query::AwsQuery;
use super::region::Region;

const API_VERSION: &str = "2016-11-15";
/// The largest page that EC2 offers. Fewer requests are throttled less often.
const PAGE_INSTANCES: &str = "1000";
const CONTENT_TYPE: (&str, &str) =
    ("content-type", "application/x-www-form-urlencoded; charset=utf-8");

/// All that is needed to ask EC2 for the instances of a query.
pub(super) struct InstanceRequest<'a> {
    pub(super) query: &'a AwsQuery,
    pub(super) region: Region,
    pub(super) credentials: AwsCredentials,
    pub(super) endpoint: Url,
}

impl InstanceRequest<'_> {
    /// Returns the request for the page with this token, or for the first one.
    pub(super) fn sign(&self, token: Option<&str>, now: SystemTime) -> Result<HttpRequest, String> {
        let body = self.form(token);
        let headers = self.headers(&body, now).ok_or("the request cannot be signed")?;
        Ok(HttpRequest { method: Method::POST, url: self.endpoint.clone(), headers, body })
    }

    fn form(&self, token: Option<&str>) -> String {
        form_urlencoded::Serializer::new(String::new())
            .append_pair("Action", "DescribeInstances")
            .append_pair("Version", API_VERSION)
            .append_pair("Filter.1.Name", &format!("tag:{}", self.query.tag_key))
            .append_pair("Filter.1.Value.1", &self.query.tag_value)
            .append_pair("Filter.2.Name", "instance-state-name")
            .append_pair("Filter.2.Value.1", "running")
            .append_pair("MaxResults", PAGE_INSTANCES)
            .extend_pairs(token.map(|token| ("NextToken", token)))
            .finish()
    }

    /// Returns the headers for this body, with the signature. The library's errors are dropped,
    /// because they could quote a header.
    fn headers(&self, body: &str, now: SystemTime) -> Option<Vec<(String, String)>> {
        let identity = self.credentials.for_signing().into();
        let parameters = SigningParams::builder()
            .identity(&identity)
            .region(self.region.as_str())
            .name("ec2")
            .time(now)
            .settings(SigningSettings::default())
            .build()
            .ok()?;

        let own = [CONTENT_TYPE];
        let body = SignableBody::Bytes(body.as_bytes());
        let request = SignableRequest::new("POST", self.endpoint.as_str(), own.into_iter(), body);
        let signed = sign(request.ok()?, &parameters.into()).ok()?;

        let headers = own.into_iter().chain(signed.output().headers());
        Some(headers.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;

    /// The signature is the one that botocore computes for this request.
    #[test]
    fn the_signature_covers_the_form_the_host_and_the_session_token() {
        let request = InstanceRequest {
            query: &AwsQuery::of("").expect("valid"),
            region: Region::new("eu-west-1").expect("valid"),
            credentials: AwsCredentials::new("id", "secret", "token").expect("valid"),
            endpoint: Url::parse("https://ec2.example:8443").expect("valid"),
        };
        let now = UNIX_EPOCH + Duration::from_secs(1_700_000_000);
        let signed = request.sign(Some("a/b="), now).expect("signed");

        assert_eq!(
            signed.body,
            "Action=DescribeInstances&Version=2016-11-15&Filter.1.Name=tag%3Arole&\
             Filter.1.Value.1=a+b&Filter.2.Name=instance-state-name&Filter.2.Value.1=running&\
             MaxResults=1000&NextToken=a%2Fb%3D"
        );
        let authorization = "AWS4-HMAC-SHA256 Credential=id/20231114/eu-west-1/ec2/aws4_request, \
            SignedHeaders=content-type;host;x-amz-date;x-amz-security-token, \
            Signature=9b01e28b32698da6a9c75f063acad60333ac795de72c81871d4b59114a401737";
        let wanted = ("authorization".to_owned(), authorization.to_owned());
        assert!(signed.headers.contains(&wanted), "{:?}", signed.headers);
    }
}
