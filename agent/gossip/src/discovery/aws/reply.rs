//! Parses the XML with which EC2 answers `DescribeInstances`.

use std::net::IpAddr;

use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;
use reqwest::StatusCode;

use super::query::AddressType;
use crate::discovery::ADDRESSES_MAX;

/// Maximum nesting of elements. EC2 uses about ten levels.
const DEPTH_MAX: usize = 32;
/// Maximum length of the token of a page, in bytes.
const TOKEN_BYTES_MAX: usize = 16 * 1_024;

const ROOT: &str = "DescribeInstancesResponse";
const INSTANCE: [&str; 5] = [ROOT, "reservationSet", "item", "instancesSet", "item"];

const THROTTLED: &str = "the account sends too many requests";
const CHECK_CREDENTIALS: &str = "check the credentials, the region and this machine's clock";
const ALLOW_ACTION: &str = "the credentials need the permission ec2:DescribeInstances";

/// The error codes that messages show, each with its explanation.
const ERROR_CODES: &[(&str, &str)] = &[
    ("RequestLimitExceeded", THROTTLED),
    ("Throttling", THROTTLED),
    ("ThrottlingException", THROTTLED),
    ("AuthFailure", CHECK_CREDENTIALS),
    ("ExpiredToken", CHECK_CREDENTIALS),
    ("InvalidClientTokenId", CHECK_CREDENTIALS),
    ("RequestExpired", CHECK_CREDENTIALS),
    ("SignatureDoesNotMatch", CHECK_CREDENTIALS),
    ("AccessDenied", ALLOW_ACTION),
    ("UnauthorizedOperation", ALLOW_ACTION),
    ("Blocked", "AWS has blocked the account"),
    ("OptInRequired", "the account is not enabled for EC2 in this region"),
    ("InvalidParameterValue", "check tag_key and tag_value"),
];

/// One page of the list of instances.
#[derive(Debug, Default, PartialEq)]
pub(super) struct InstancePage {
    /// It can be empty although more pages follow.
    pub(super) addresses: Vec<IpAddr>,
    /// The token of the next page, if there is one.
    pub(super) next_token: Option<String>,
}

/// Why a reply has no page.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(super) enum ReplyError {
    #[error("EC2 answers with status {status} and {code}: {explanation}")]
    Known { status: StatusCode, code: &'static str, explanation: &'static str },
    #[error("EC2 answers with status {0}")]
    Other(StatusCode),
    #[error("the reply is no complete list of EC2 instances")]
    Malformed,
}

impl ReplyError {
    /// Returns whether the same request may succeed after a pause.
    pub(super) fn is_temporary(&self) -> bool {
        match self {
            Self::Known { explanation, .. } => *explanation == THROTTLED,
            Self::Other(status) => {
                status.is_server_error() || *status == StatusCode::TOO_MANY_REQUESTS
            }
            Self::Malformed => false,
        }
    }
}

/// Parses a reply, and takes the addresses of this type from it.
pub(super) fn parse(
    status: StatusCode,
    body: &[u8],
    address_type: AddressType,
) -> Result<InstancePage, ReplyError> {
    let body = String::from_utf8_lossy(body);
    if status != StatusCode::OK {
        return Err(refusal(status, &body));
    }

    let address_path: &[&str] = match address_type {
        AddressType::PrivateV4 => &["privateIpAddress"],
        AddressType::PublicV4 => &["ipAddress"],
        AddressType::PublicV6 => {
            &["networkInterfaceSet", "item", "ipv6AddressesSet", "item", "ipv6Address"]
        }
    };
    let mut page = InstancePage::default();
    let root = visit_elements(&body, |path, text| {
        let is_address = path.strip_prefix(&INSTANCE[..]) == Some(address_path);
        if is_address && page.addresses.len() < ADDRESSES_MAX {
            page.addresses.extend(text.parse::<IpAddr>().ok());
        } else if path == [ROOT, "nextToken"] && !text.is_empty() {
            page.next_token = Some(text.to_owned());
        }
    });

    let is_token_short = page.next_token.as_ref().is_none_or(|it| it.len() <= TOKEN_BYTES_MAX);
    if root.as_deref() == Some(ROOT) && is_token_short {
        Ok(page)
    } else {
        Err(ReplyError::Malformed)
    }
}

fn refusal(status: StatusCode, body: &str) -> ReplyError {
    let mut error = ReplyError::Other(status);
    visit_elements(body, |path, text| {
        if path.ends_with(&["Error", "Code"])
            && let Some(&(code, explanation)) = ERROR_CODES.iter().find(|(code, _)| *code == text)
        {
            error = ReplyError::Known { status, code, explanation };
        }
    });
    error
}

/// Calls `visit` at the end of each element, with the names from the root to it, and with the text
/// after its last tag. Returns the name of the root, or `None` if the document is malformed.
fn visit_elements(document: &str, mut visit: impl FnMut(&[&str], &str)) -> Option<String> {
    let mut reader = Reader::from_str(document);
    let mut names: Vec<String> = Vec::new();
    let mut text = String::new();
    loop {
        match reader.read_event().ok()? {
            Event::Start(_) if names.len() == DEPTH_MAX => return None,
            Event::Start(tag) => {
                names.push(tag.local_name().into_inner().to_owned());
                text.clear();
            }
            Event::Text(part) => text.push_str(&part.xml10_content()),
            Event::CData(part) => text.push_str(&part.xml10_content()),
            Event::GeneralRef(name) => {
                text.push_str(&unescape(&format!("&{};", name.into_inner())).ok()?);
            }
            Event::End(_) => {
                let path: Vec<&str> = names.iter().map(String::as_str).collect();
                visit(&path, text.trim());
                text.clear();

                let name = names.pop()?;
                if names.is_empty() {
                    return Some(name);
                }
            }
            Event::Empty(tag) if names.is_empty() => {
                return Some(tag.local_name().into_inner().to_owned());
            }
            Event::Eof => return None,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PAGE: &str = r#"<?xml version="1.0" encoding="UTF-8"?>
        <DescribeInstancesResponse xmlns="http://ec2.amazonaws.com/doc/2016-11-15/">
          <reservationSet><item><instancesSet>
            <item>
              <privateIpAddress>10.0.0.1</privateIpAddress>
              <ipAddress> 192.0.2.1 </ipAddress>
              <networkInterfaceSet><item>
                <privateIpAddress>10.0.9.9</privateIpAddress>
                <ipv6AddressesSet>
                  <item><ipv6Address>2001:db8::1</ipv6Address></item>
                  <item><ipv6Address>2001:db8::2</ipv6Address></item>
                </ipv6AddressesSet>
              </item></networkInterfaceSet>
            </item>
            <item><privateIpAddress>10.0.0.2</privateIpAddress><ipAddress/></item>
          </instancesSet></item></reservationSet>
          <nextToken>a&amp;b&#61;</nextToken>
        </DescribeInstancesResponse>"#;

    fn private(status: u16, body: &str) -> Result<InstancePage, ReplyError> {
        let status = StatusCode::from_u16(status).expect("a status");
        parse(status, body.as_bytes(), AddressType::PrivateV4)
    }

    #[test]
    fn each_type_selects_its_addresses() {
        for (address_type, wanted) in [
            (AddressType::PrivateV4, "[10.0.0.1, 10.0.0.2]"),
            (AddressType::PublicV4, "[192.0.2.1]"),
            (AddressType::PublicV6, "[2001:db8::1, 2001:db8::2]"),
        ] {
            let page = parse(StatusCode::OK, PAGE.as_bytes(), address_type).expect("valid");
            assert_eq!(format!("{:?}", page.addresses), wanted);
            assert_eq!(page.next_token.as_deref(), Some("a&b="));
        }
    }

    #[test]
    fn an_empty_token_ends_the_list() {
        for content in ["<reservationSet/>", "<nextToken/>", "<nextToken> </nextToken>"] {
            let body = format!("<{ROOT}>{content}</{ROOT}>");
            assert_eq!(private(200, &body), Ok(InstancePage::default()));
        }
    }

    #[test]
    fn other_documents_and_those_beyond_a_limit_are_refused() {
        let deep = format!("<{ROOT}>{}{}</{ROOT}>", "<a>".repeat(40), "</a>".repeat(40));
        let long_token = PAGE.replace("a&amp;", &"a".repeat(TOKEN_BYTES_MAX));
        for body in ["", "{}", "<html></html>", &deep, &long_token] {
            assert_eq!(private(200, body), Err(ReplyError::Malformed));
        }
    }

    #[test]
    fn errors_show_only_known_codes() {
        for (status, code, shown, is_temporary) in [
            (503, "RequestLimitExceeded", "too many requests", true),
            (400, "Throttling", "too many requests", true),
            (403, "UnauthorizedOperation", "ec2:DescribeInstances", false),
            (500, "s3cret", "status 500", true),
            (429, "s3cret", "status 429", true),
            (400, "s3cret", "status 400", false),
        ] {
            let content = format!("<Error><Code>{code}</Code><Message>s3cret</Message></Error>");
            let body = format!("<Response><Errors>{content}</Errors></Response>");
            let error = private(status, &body).expect_err(code);

            let text = error.to_string();
            assert!(text.contains(shown) && !text.contains("s3cret"), "{text}");
            assert_eq!(error.is_temporary(), is_temporary, "{text}");
        }
    }

    proptest! {
        #[test]
        fn a_page_that_is_cut_off_is_refused(length in 0..PAGE.len()) {
            prop_assert_eq!(private(200, &PAGE[..length]), Err(ReplyError::Malformed));
        }
    }
}
