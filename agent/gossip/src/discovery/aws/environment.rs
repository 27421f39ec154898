//! The environment variables that Muster shares with the tools of AWS.

use std::collections::BTreeMap;

use url::Url;

use super::credentials::AwsCredentials;
use super::http::parse_endpoint;
use super::region::{EndpointKind, Region};

/// The address of the metadata service on each EC2 instance.
const METADATA_ENDPOINT: &str = "http://169.254.169.254";

/// The variables whose names begin with `AWS_`. An empty one counts as missing.
pub(super) struct AwsEnvironment(BTreeMap<String, String>);

impl AwsEnvironment {
    /// Reads the variables of this process. They are not settings, so that nothing that shows or
    /// compares settings gets their secrets.
    pub(super) fn of_process() -> Self {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            let name = name.into_string().ok().filter(|name| name.starts_with("AWS_"))?;
            Some((name, value.to_string_lossy().into_owned()))
        });
        Self(variables.collect())
    }

    #[cfg(test)]
    pub(super) fn of(variables: &[(&str, &str)]) -> Self {
        Self(variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    pub(super) fn region(&self) -> Option<Result<Region, String>> {
        let names = ["AWS_REGION", "AWS_DEFAULT_REGION"];
        let name = names.into_iter().find(|name| !self.value(name).is_empty())?;
        Some(Region::new(self.value(name)).map_err(|why| format!("{name}: {why}")))
    }

    pub(super) fn credentials(&self) -> Option<Result<AwsCredentials, String>> {
        let given = AwsCredentials::if_given(
            self.value("AWS_ACCESS_KEY_ID"),
            self.value("AWS_SECRET_ACCESS_KEY"),
            self.value("AWS_SESSION_TOKEN"),
        )?;
        Some(given.map_err(|why| format!("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY: {why}")))
    }

    /// Returns the address of the metadata service, or why it must not be asked.
    pub(super) fn metadata_endpoint(&self) -> Result<Url, String> {
        if self.is_true("AWS_EC2_METADATA_DISABLED") {
            return Err("AWS_EC2_METADATA_DISABLED forbids asking the metadata service".to_owned());
        }

        let name = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
        let given = Some(self.value(name)).filter(|given| !given.is_empty());
        parse_endpoint(given.unwrap_or(METADATA_ENDPOINT)).map_err(|why| format!("{name} {why}"))
    }

    /// Returns the address of EC2 for an entry that names none.
    pub(super) fn ec2_endpoint(&self, region: &Region) -> Result<Url, String> {
        let names = ["AWS_ENDPOINT_URL_EC2", "AWS_ENDPOINT_URL"];
        let name = names.into_iter().find(|name| !self.value(name).is_empty());
        if let Some(name) = name.filter(|_| !self.is_true("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")) {
            return parse_endpoint(self.value(name)).map_err(|why| format!("{name} {why}"));
        }

        region.ec2_endpoint(EndpointKind {
            has_ipv6: self.is_true("AWS_USE_DUALSTACK_ENDPOINT"),
            is_fips: self.is_true("AWS_USE_FIPS_ENDPOINT"),
        })
    }

    fn is_true(&self, name: &str) -> bool {
        self.value(name).eq_ignore_ascii_case("true")
    }

    fn value(&self, name: &str) -> &str {
        self.0.get(name).map_or("", |value| value.trim())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metadata_service_can_be_moved_or_disabled() {
        let endpoint = |variables: &[(&str, &str)]| {
            AwsEnvironment::of(variables).metadata_endpoint().map(String::from)
        };
        let moved = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "http://[::1]:81");

        assert_eq!(endpoint(&[]).as_deref(), Ok("http://169.254.169.254/"));
        assert_eq!(endpoint(&[moved]).as_deref(), Ok("http://[::1]:81/"));
        assert!(endpoint(&[moved, ("AWS_EC2_METADATA_DISABLED", "false")]).is_ok());
        assert!(endpoint(&[moved, ("AWS_EC2_METADATA_DISABLED", "True")]).is_err());
    }

    #[test]
    fn variables_choose_the_endpoint_of_ec2() {
        let ipv6 = ("AWS_USE_DUALSTACK_ENDPOINT", "true");
        let fips = ("AWS_USE_FIPS_ENDPOINT", "TRUE");
        let all = ("AWS_ENDPOINT_URL", "http://127.0.0.1:81");
        let ignore = ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true");
        for (region, variables, wanted) in [
            ("us-east-1", &[ipv6][..], "https://ec2.us-east-1.api.aws/"),
            ("us-east-1", &[fips], "https://ec2-fips.us-east-1.amazonaws.com/"),
            ("us-east-1", &[fips, ipv6], "https://ec2-fips.us-east-1.api.aws/"),
            ("us-gov-west-1", &[fips], "https://ec2.us-gov-west-1.amazonaws.com/"),
            ("cn-north-1", &[ipv6], "https://ec2.cn-north-1.api.amazonwebservices.com.cn/"),
            ("us-east-1", &[all], "http://127.0.0.1:81/"),
            ("us-east-1", &[all, ("AWS_ENDPOINT_URL_EC2", "http://[::1]")], "http://[::1]/"),
            ("us-east-1", &[all, ignore], "https://ec2.us-east-1.amazonaws.com/"),
        ] {
            let region = Region::new(region).expect("valid");
            let endpoint = AwsEnvironment::of(variables).ec2_endpoint(&region);
            assert_eq!(endpoint.map(String::from).as_deref(), Ok(wanted));
        }
    }

    #[test]
    fn empty_variables_count_as_missing() {
        let environment = AwsEnvironment::of(&[
            ("AWS_REGION", ""),
            ("AWS_DEFAULT_REGION", "eu-west-1\r"),
            ("AWS_ACCESS_KEY_ID", ""),
        ]);
        assert_eq!(environment.region(), Some(Region::new("eu-west-1")));
        assert_eq!(environment.credentials(), None);
    }
}
