//! Reads how a client describes itself to grey rules: `X-Muster-Client:
//! id=i7;app=shop;labels=a=1,b=2`.

use cluster::appconfig::FileClient;
use http::HeaderName;
use model::Name;
use model::appconfig::AppClient;
use model::rpc::ClientProtocol;
use model::text::network::forwarded_client;
use percent_encoding::percent_decode;

use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;

/// Maximum size of the header in bytes. The leader keeps its parts for each subscriber.
const HEADER_BYTES_MAX: usize = 2_048;

/// Maximum number of labels of a client.
const LABELS_MAX: usize = 32;

/// Returns the client of a request as grey rules see it.
pub(super) fn identity(call: &Call) -> Result<AppClient, ApiError> {
    static CLIENT: HeaderName = HeaderName::from_static("x-muster-client");
    static FORWARDED: HeaderName = HeaderName::from_static("x-forwarded-for");
    let header = |name: &HeaderName| call.headers.get(name).map_or(&[][..], |it| it.as_bytes());
    let proxies = &call.context.config.http_access.trusted_proxies;
    let peer = call.client.map(|peer| forwarded_client(peer, header(&FORWARDED), proxies));
    let client = parse(header(&CLIENT)).map_err(ApiError::BadRequest)?;
    Ok(client.located(peer, call.context.files.node(), call.context.config.advertise))
}

/// Returns the client of a request that waits for changes.
pub(super) fn follower(call: &Call, identity: AppClient, options: &Options) -> FileClient {
    FileClient {
        identity,
        protocol: ClientProtocol::HTTP,
        dc: Name::clone(&options.dc),
        namespace: Name::clone(&options.namespace),
        token: Name::clone(&options.token),
        is_remote: call.is_remote(),
        hold: options.hold,
    }
}

/// Parses the header. Skips unknown parts, which later releases may add.
pub(in crate::http) fn parse(header: &[u8]) -> Result<AppClient, String> {
    if header.len() > HEADER_BYTES_MAX {
        return Err(format!("the header X-Muster-Client has more than {HEADER_BYTES_MAX} bytes"));
    }
    let mut client = AppClient::default();
    for (name, value) in pairs(header, b';') {
        match name.to_ascii_lowercase().as_slice() {
            b"id" => client.id = decoded(value),
            b"app" => client.app = decoded(value),
            b"labels" => {
                let labels = pairs(value, b',');
                client.labels.extend(labels.map(|(name, value)| (decoded(name), decoded(value))));
            }
            _ => {}
        }
    }
    if client.labels.len() > LABELS_MAX {
        return Err(format!("the header X-Muster-Client has more than {LABELS_MAX} labels"));
    }
    Ok(client)
}

/// Splits a list into names and values. An entry without `=` has an empty value.
fn pairs(list: &[u8], separator: u8) -> impl Iterator<Item = (&[u8], &[u8])> {
    list.split(move |byte| *byte == separator).filter_map(|entry| {
        let mut parts = entry.splitn(2, |byte| *byte == b'=').map(<[u8]>::trim_ascii);
        let name = parts.next().filter(|name| !name.is_empty())?;
        Some((name, parts.next().unwrap_or_default()))
    })
}

fn decoded(text: &[u8]) -> Name {
    Name::from(&*percent_decode(text).decode_utf8_lossy())
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn spaces_case_and_unknown_parts_do_not_matter() {
        let client =
            parse(b" ID = i7 ; new=1;; labels= canary=true , url=a=b,bare,").expect("valid");
        let labels = [("canary", "true"), ("url", "a=b"), ("bare", "")];
        let labels = labels.map(|(name, value)| (Name::from(name), Name::from(value))).to_vec();
        assert_eq!(client, AppClient { id: "i7".into(), labels, ..AppClient::default() });
        assert!(parse(format!("labels={}", "a,".repeat(LABELS_MAX + 1)).as_bytes()).is_err());
        assert!(parse(&[b'a'; HEADER_BYTES_MAX + 1]).is_err());
    }

    proptest! {
        #[test]
        fn escaped_texts_arrive_unchanged(id in ".{0,20}", name in ".{1,20}", value in ".{0,20}") {
            let [a, b, c] = [&id, &name, &value].map(|it| utf8_percent_encode(it, NON_ALPHANUMERIC));
            let client = parse(format!("id={a};labels={b}={c}").as_bytes()).expect("valid");
            prop_assert_eq!(&*client.id, id.as_str());
            prop_assert_eq!(client.labels, vec![(Name::from(name), Name::from(value))]);
        }
    }
}
