//! The regions of AWS, and the addresses of EC2 in them.

use std::fmt;

use url::Url;

/// Maximum length of a region's name, which becomes a label of a DNS name.
const NAME_BYTES_MAX: usize = 63;

/// The name of a region, such as `eu-west-1`.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Region(String);

/// Chooses among the addresses of EC2 in a region.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct EndpointKind {
    pub(super) has_ipv6: bool,
    pub(super) is_fips: bool,
}

impl Region {
    /// Checks a name, so that it cannot send requests to a host outside of AWS.
    pub(super) fn new(name: &str) -> Result<Self, String> {
        let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
            Ok(Self(name.to_owned()))
        } else {
            Err("the region must be a name such as eu-west-1".to_owned())
        }
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the public address of EC2 in this region.
    pub(super) fn ec2_endpoint(&self, kind: EndpointKind) -> Result<Url, String> {
        let domain = match (self.0.split('-').next(), kind.has_ipv6) {
            (Some("cn"), false) => "amazonaws.com.cn",
            (Some("cn"), true) => "api.amazonwebservices.com.cn",
            (Some("eusc"), false) => "amazonaws.eu",
            (Some("eusc"), true) => "api.amazonwebservices.eu",
            (_, false) => "amazonaws.com",
            (_, true) => "api.aws",
        };

        // The usual endpoints of GovCloud follow FIPS 140 already.
        let is_usual = !kind.is_fips || (self.0.starts_with("us-gov-") && !kind.has_ipv6);
        let service = if is_usual { "ec2" } else { "ec2-fips" };
        let endpoint = Url::parse(&format!("https://{service}.{self}.{domain}"));
        endpoint.map_err(|cause| format!("the region {self} has no address: {cause}"))
    }
}

impl fmt::Display for Region {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_region_has_its_endpoint() {
        for (name, wanted) in [
            ("us-east-1", "https://ec2.us-east-1.amazonaws.com/"),
            ("us-gov-west-1", "https://ec2.us-gov-west-1.amazonaws.com/"),
            ("cn-north-1", "https://ec2.cn-north-1.amazonaws.com.cn/"),
            ("eusc-de-east-1", "https://ec2.eusc-de-east-1.amazonaws.eu/"),
        ] {
            let endpoint =
                Region::new(name).and_then(|region| region.ec2_endpoint(EndpointKind::default()));
            assert_eq!(endpoint.expect(name).as_str(), wanted);
        }
    }

    #[test]
    fn names_that_would_change_the_host_are_refused() {
        for name in ["", "a.example/", "a@b", "a b", &"a".repeat(64)] {
            assert!(Region::new(name).is_err(), "{name}");
        }
    }
}
