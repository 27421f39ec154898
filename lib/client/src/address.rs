//! Addresses of agents, as URLs to which the paths of requests are added.

/// Maximum number of addresses in a list.
const ADDRESSES_MAX: usize = 64;

/// Returns the base URLs of one address, or of several with commas between them. An address with a
/// login or a path is never split, because these can contain commas. If one address has `https://`,
/// all use HTTPS, so that a forgotten scheme cannot reveal the token.
pub fn bases(addresses: &str, https: bool) -> Result<Vec<String>, String> {
    let parts: Vec<&str> = addresses.split(',').map(str::trim).collect();
    let is_plain = |part: &&str| {
        let host = part.split_once("://").map_or(*part, |(_, host)| host);
        !host.trim_end_matches('/').contains(['/', '@'])
    };
    if parts.len() == 1 || !parts.iter().all(is_plain) {
        return Ok(vec![base(addresses, https)]);
    }
    if parts.len() > ADDRESSES_MAX || parts.contains(&"") {
        return Err(format!(
            "a list must have 1 to {ADDRESSES_MAX} addresses, and none may be empty"
        ));
    }
    let https = https || parts.iter().any(|part| part.starts_with("https://"));
    Ok(parts.iter().map(|part| base(part, https)).collect())
}

/// Returns the base URL, to which the paths of requests are added. An address without a host, such
/// as `:8500`, means this machine. With `https`, an address with `http://` also means HTTPS, as in
/// Consul.
pub fn base(address: &str, https: bool) -> String {
    let (https, address) = match address.split_once("://") {
        Some(("https", address)) => (true, address),
        Some(("http", address)) => (https, address),
        _ => (https, address),
    };
    let scheme = if https { "https" } else { "http" };
    let host = if address.starts_with(':') { "127.0.0.1" } else { "" };
    format!("{scheme}://{host}{}", address.trim_end_matches('/'))
}

/// Returns a base URL without the user and password that it may contain.
pub fn without_login(base: &str) -> String {
    match (base.split_once("://"), base.rsplit_once('@')) {
        (Some((scheme, _)), Some((_, host))) => format!("{scheme}://{host}"),
        _ => base.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::{base, bases, without_login};

    #[test]
    fn lists_are_split_unless_a_comma_can_be_part_of_one_address() {
        for (addresses, urls) in [
            ("a:1, b:2", "http://a:1 http://b:2"),
            ("a:1,https://[::1]:2/", "https://a:1 https://[::1]:2"),
            ("http://me:p,w@a:1", "http://me:p,w@a:1"),
            ("proxy/a,b", "http://proxy/a,b"),
        ] {
            assert_eq!(bases(addresses, false).expect("valid").join(" "), urls);
        }
        bases("a:1,", false).expect_err("an empty address");
    }

    #[test]
    fn address_without_a_host_is_this_machine() {
        for (address, https, url) in [
            (":8500", false, "http://127.0.0.1:8500"),
            ("http://:8500/", false, "http://127.0.0.1:8500"),
            ("[::1]:8500", false, "http://[::1]:8500"),
            ("http://proxy/consul/", false, "http://proxy/consul"),
            ("https://:8501", false, "https://127.0.0.1:8501"),
            ("db1:8501", true, "https://db1:8501"),
            ("http://db1:8501", true, "https://db1:8501"),
        ] {
            assert_eq!(base(address, https), url, "{address}");
        }
        assert_eq!(without_login(&base("me:s3cret@db1:8500", false)), "http://db1:8500");
        assert_eq!(without_login(&base("https://me:s3cret@db1", false)), "https://db1");
        assert_eq!(without_login(&base("db1:8500", false)), "http://db1:8500");
    }
}
