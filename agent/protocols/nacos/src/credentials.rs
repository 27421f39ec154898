//! Access tokens, passwords and signatures.

use std::net::IpAddr;
use std::time::Duration;

use adapter::{AdapterContext, Sender};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use cluster::acl::{LoginClient, LoginError};
use model::Name;
use model::acl::SignedText;

use crate::error::{NacosError, NacosResult};
use crate::fields::RequestFields;

/// Largest difference between the time in a signature and our clock.
const SIGNATURE_AGE_MAX: Duration = Duration::from_secs(15 * 60);

/// The credentials that a client presents with a request.
pub(crate) enum Credentials {
    None,
    Token(Name),
    Password(String, String),
    /// A signature, and a second text that the client may have signed instead.
    Signature(SignedText, Option<String>),
}

impl Credentials {
    /// Finds the credentials of a request. `lookup` returns a header or parameter that is not
    /// empty. Returns none if ACLs are disabled.
    pub(crate) fn find<'a>(
        context: &AdapterContext,
        lookup: &dyn Fn(&str) -> Option<&'a str>,
        fields: RequestFields<'_>,
    ) -> NacosResult<Self> {
        match context.agent.acl_enabled {
            true => Self::parse(lookup, fields, context.clock.wall_ms()),
            false => Ok(Self::None),
        }
    }

    fn parse<'a>(
        lookup: &dyn Fn(&str) -> Option<&'a str>,
        fields: RequestFields<'_>,
        now_ms: u64,
    ) -> NacosResult<Self> {
        let bearer = || lookup("Authorization").and_then(|value| value.strip_prefix("Bearer "));
        if let Some(token) = lookup("accessToken").or_else(bearer) {
            return Ok(Self::Token(token.into()));
        }
        if let Some((name, password)) = lookup("username").zip(lookup("password")) {
            return Ok(Self::Password(name.to_owned(), password.to_owned()));
        }
        let of_naming = lookup("ak").zip(lookup("signature"));
        let of_config = lookup("Spas-AccessKey").zip(lookup("Spas-Signature"));
        let mut other_text = None;
        let ((key_name, signature), text, time) = match (of_naming, of_config) {
            (Some(key), _) => {
                let text = lookup("data").unwrap_or_default();
                let (time, signed) = text.split_once("@@").unwrap_or((text, ""));
                let service = fields.text("serviceName").unwrap_or_default();
                if without_group(signed) != without_group(&service) && !service.is_empty() {
                    return Err(NacosError::denied("the signature is for another service"));
                }
                (key, text.to_owned(), time)
            }
            (None, Some(key)) => {
                let time = lookup("Timestamp").unwrap_or_default();
                let parts = [fields.text("tenant"), fields.text("group")];
                let mut parts: Vec<&str> = parts.iter().flatten().map(|part| &**part).collect();
                // The client for Node.js signs this word if it names no tenant and no group.
                let version = lookup("Client-Version").unwrap_or_default();
                if parts.is_empty() && version.starts_with("nodejs") {
                    parts.push("undefined");
                }
                parts.push(time);
                let mut text = parts.join("+");
                // Java's client 1.x does not sign the tenant of a poll, and others do. A wrong
                // first try costs a request to the servers, and only Java sends a bare version.
                if parts.len() > 1 && fields.text("Listening-Configs").is_some() {
                    let other = other_text.insert(time.to_owned());
                    if version.starts_with(|c: char| c.is_ascii_digit()) {
                        std::mem::swap(&mut text, other);
                    } else if let [tenant, _] = parts[..]
                        && version.starts_with("Nacos-Go-Client")
                    {
                        // Go's client 1 also signs the group, which is empty in a poll.
                        *other = std::mem::replace(&mut text, format!("{tenant}++{time}"));
                    }
                }
                (key, text, time)
            }
            (None, None) => return Ok(Self::None),
        };
        let age = time.parse::<u64>().map(|ms| Duration::from_millis(ms.abs_diff(now_ms)));
        if !age.is_ok_and(|age| age <= SIGNATURE_AGE_MAX) {
            return Err(NacosError::denied("the time of the signature is off by over 15 minutes"));
        }
        let signature = BASE64_STANDARD.decode(signature.trim()).unwrap_or_default().into();
        let signed = SignedText { key_name: key_name.into(), text: text.into(), signature };
        Ok(Self::Signature(signed, other_text))
    }

    /// Returns the client with these credentials, in the namespace that `public` stands for: that of the
    /// listener, or the home of a token that has no rights there.
    pub(crate) async fn sender(
        self,
        context: &AdapterContext,
        address: IpAddr,
    ) -> NacosResult<Sender> {
        let (authorizer, address) = (&context.agent.cluster.authorizer, Some(address));
        let client = LoginClient { address, protocol: context.protocol };
        let token = match self {
            Self::None => None,
            Self::Token(token) => Some(token),
            Self::Password(name, password) => {
                Some(Box::pin(authorizer.log_in(&name, &password, client)).await?)
            }
            Self::Signature(signed, other_text) => {
                let other =
                    other_text.map(|text| SignedText { text: text.into(), ..signed.clone() });
                let mut result = Box::pin(authorizer.verify_signature(signed, client)).await;
                if let Some(other) = other.filter(|_| result.is_err()) {
                    result = Box::pin(authorizer.verify_signature(other, client)).await.or(result);
                }
                match result {
                    Err(LoginError::Refused) => return Err(NacosError::denied("wrong signature")),
                    result => Some(result?),
                }
            }
        };

        let mut sender = context.sender(token, address);
        if context.agent.acl_enabled && !sender.token.is_empty() {
            let home = Box::pin(home_elsewhere(context, &sender)).await;
            sender.namespace = home.unwrap_or(sender.namespace);
        }
        Ok(sender)
    }
}

/// Returns the home of a token that may read nothing in its listener's namespace. A token that cannot be
/// checked stays in that namespace, where it either belongs or is refused.
async fn home_elsewhere(context: &AdapterContext, sender: &Sender) -> Option<Name> {
    let caller = context.agent.cluster.authorizer.resolve(&sender.token).await.ok()?;
    let home = caller.home()?.chosen()?;

    let has_rights = caller.authority().in_namespace(&sender.namespace).allows_reading_something();
    (!has_rights).then(|| Name::clone(home))
}

/// Returns the name of a service without its group, which only some clients sign. Go's client 2 signs
/// the group both before and after the name.
fn without_group(service: &str) -> &str {
    service.split("@@").nth(1).unwrap_or(service)
}

#[cfg(test)]
mod tests {
    use adapter::http::HttpParams;

    use super::*;

    #[test]
    fn the_signed_text_is_that_of_each_client() {
        let config = "Spas-AccessKey=k&Spas-Signature=AA==&Timestamp=1000000";
        let naming = "ak=k&signature=AA==";
        for (common, query, wanted) in [
            (config, "tenant=dev&group=G", "dev+G+1000000"),
            (config, "tenant=&group=G", "G+1000000"),
            (config, "tenant=dev", "dev+1000000"),
            (config, "tenant=dev&Listening-Configs=a&Client-Version=1.4.8", "1000000"),
            (
                config,
                "tenant=dev&Listening-Configs=a&Client-Version=Nacos-Go-Client:v1",
                "dev++1000000",
            ),
            (config, "", "1000000"),
            (config, "Client-Version=nodejs-diamond-client/2.6.3", "undefined+1000000"),
            (naming, "data=1000000@@G@@web&serviceName=web&groupName=G", "1000000@@G@@web"),
            (naming, "data=1000000@@web&serviceName=G@@web", "1000000@@web"),
            (naming, "data=1000000@@G@@web@@G&serviceName=G@@web", "1000000@@G@@web@@G"),
            (naming, "data=1000000@@G@@web@@G&serviceName=G@@G", "refused"),
            (naming, "data=1000000", "1000000"),
            (naming, "data=1000000@@G@@web&serviceName=db", "refused"),
            (naming, "data=1000000&serviceName=db", "refused"),
            (naming, "data=99999", "refused"),
            (naming, "data=1900001", "refused"),
            (naming, "accessToken=t", "not signed"),
            ("Spas-AccessKey=&Spas-Signature=AA==", "", "not signed"),
        ] {
            let params = HttpParams::parse(format!("{common}&{query}").as_bytes());
            let lookup = |name: &str| params.filled(name);
            let found = match Credentials::parse(&lookup, RequestFields::Form(&params), 1_000_000) {
                Ok(Credentials::Signature(signed, _)) => signed.text,
                Ok(_) => "not signed".into(),
                Err(_) => "refused".into(),
            };
            assert_eq!(found, wanted, "{query}");
        }
    }
}
