//! The parameters of an entry with `provider=aws`.

use url::Url;

use super::credentials::AwsCredentials;
use super::http::parse_endpoint;
use super::region::Region;
use crate::discovery::parameters::Parameters;

/// The keys that need no other program, separated by spaces.
const KEYS: &str = "provider tag_key tag_value region addr_type access_key_id secret_access_key \
    session_token endpoint";

/// Which instances to look for, and how to ask for them.
#[cfg_attr(test, derive(Debug, PartialEq))]
pub(in crate::discovery) struct AwsQuery {
    pub(super) tag_key: String,
    pub(super) tag_value: String,
    pub(super) address_type: AddressType,
    pub(super) region: Option<Region>,
    pub(super) credentials: Option<AwsCredentials>,
    /// The address of EC2, if it is not the public one of the region.
    pub(super) endpoint: Option<Url>,
}

/// Which addresses of an instance are joined.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum AddressType {
    PrivateV4,
    PublicV4,
    PublicV6,
}

impl AwsQuery {
    /// Returns whether the entry asks for EC2 instances, and has only known keys.
    pub(in crate::discovery) fn supports(parameters: &Parameters) -> bool {
        parameters.iter().all(|(key, value)| match key.as_str() {
            "service" => matches!(value.as_str(), "" | "ec2"),
            key => KEYS.split(' ').any(|known| known == key),
        })
    }

    /// Checks the parameters. An optional one that is empty counts as missing. Errors quote no value.
    pub(in crate::discovery) fn new(parameters: &Parameters) -> Result<Self, String> {
        let value = |key: &str| parameters.get(key).map_or("", String::as_str);
        let filled = |key: &str| Some(value(key)).filter(|value| !value.is_empty());
        let (Some(tag_key), Some(tag_value)) = (filled("tag_key"), parameters.get("tag_value"))
        else {
            return Err("provider aws needs tag_key= and tag_value=".to_owned());
        };

        // As in Consul, an unknown type means the default.
        let address_type = match value("addr_type") {
            "public_v4" => AddressType::PublicV4,
            "public_v6" => AddressType::PublicV6,
            _ => AddressType::PrivateV4,
        };
        let credentials = AwsCredentials::if_given(
            value("access_key_id"),
            value("secret_access_key"),
            value("session_token"),
        );
        let endpoint = filled("endpoint").map(parse_endpoint).transpose();

        Ok(Self {
            tag_key: tag_key.to_owned(),
            tag_value: tag_value.clone(),
            address_type,
            region: filled("region").map(Region::new).transpose()?,
            credentials: credentials.transpose()?,
            endpoint: endpoint.map_err(|why| format!("endpoint= {why}"))?,
        })
    }

    /// Parses an entry that has a tag and these other parameters.
    #[cfg(test)]
    pub(super) fn of(others: &str) -> Result<Self, String> {
        let entry = format!("provider=aws tag_key=role tag_value=\"a b\" {others}");
        Self::new(&crate::discovery::parameters::parse(&entry)?)
    }

    /// Describes the wanted instances for a message.
    pub(super) fn wanted(&self) -> String {
        let address = match self.address_type {
            AddressType::PrivateV4 => "a private IPv4 address",
            AddressType::PublicV4 => "a public IPv4 address",
            AddressType::PublicV6 => "an IPv6 address",
        };

        // After a misplaced quote, the tag contains other parameters, which can be secrets.
        if self.tag_key.contains('=') || self.tag_value.contains('=') {
            return format!("this tag and {address}");
        }
        format!("the tag {:?} with the value {:?} and {address}", self.tag_key, self.tag_value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_empty_parameters_have_defaults() {
        let bare = AwsQuery::of("").expect("valid");
        assert_eq!(bare.address_type, AddressType::PrivateV4);
        assert!(bare.region.is_none() && bare.credentials.is_none() && bare.endpoint.is_none());

        let empty =
            r#"region="" access_key_id="" secret_access_key="" endpoint="" addr_type=other"#;
        assert_eq!(AwsQuery::of(empty), Ok(bare));
    }

    #[test]
    fn an_endpoint_without_a_scheme_uses_https() {
        let endpoint = AwsQuery::of("endpoint=ec2.example:8443").expect("valid").endpoint;
        assert_eq!(endpoint.expect("given").as_str(), "https://ec2.example:8443/");
    }

    #[test]
    fn invalid_values_are_refused_without_quoting_them() {
        for (others, why) in [
            ("secret_access_key=s3cret", "is missing"),
            ("access_key_id=s3cret", "is missing"),
            ("access_key_id=a secret_access_key=\"s3cret \"", "contain a space"),
            ("region=s3cret/", "such as eu-west-1"),
            ("endpoint=ftp://s3cret", "endpoint= must be"),
            ("endpoint=https://me:s3cret@ec2.example", "endpoint= must be"),
            ("endpoint=https://ec2.example?s3cret", "endpoint= must be"),
        ] {
            let error = AwsQuery::of(others).expect_err(others);
            assert!(error.contains(why) && !error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn a_tag_that_contains_other_parameters_is_not_shown() {
        let mut query = AwsQuery::of("").expect("valid");
        query.tag_value = "a secret_access_key=s3cret".to_owned();
        assert_eq!(query.wanted(), "this tag and a private IPv4 address");
    }
}
