//! Shows URLs without their passwords.

use std::borrow::Cow;

use super::network::HostPort;

/// Returns a URL with `***` instead of its password. The URL need not be valid: a password with an
/// unescaped `#`, `?` or `/` is a common reason for the error that quotes it.
pub fn without_password(url: &str) -> Cow<'_, str> {
    let is_scheme = |text: &str| !text.contains([':', '@']);
    let rest = url.split_once("://").filter(|(start, _)| is_scheme(start)).map_or(url, |it| it.1);
    let scheme = &url[..url.len() - rest.len()];

    let Some(end) = login_end(rest) else { return url.into() };
    let (login, host) = rest.split_at(end);
    match login.split_once(':') {
        Some((user, _)) => format!("{scheme}{user}:***{host}").into(),
        None => url.into(),
    }
}

/// Returns the position of the `@` that ends the login. `rest` follows the scheme.
fn login_end(rest: &str) -> Option<usize> {
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    let has_bad_port = HostPort::split(host).is_some_and(|it| it.port.parse::<u16>().is_err());
    // Servers never get a fragment, so one with an `@` is hardly meant as such.
    let ends_in_fragment = rest.split_once('#').is_some_and(|(_, fragment)| fragment.contains('@'));

    if has_bad_port || ends_in_fragment { rest.rfind('@') } else { authority.rfind('@') }
}

#[cfg(test)]
mod tests {
    use super::without_password;

    #[test]
    fn password_is_hidden_whatever_characters_it_has() {
        for password in
            ["pw", "pa#ss", "12#34", "pa/ss", "pa?ss", "p@ss", "p@s#s", "a:b", "/a", "a://b"]
        {
            for scheme in ["http://", ""] {
                let url = format!("{scheme}mon:{password}@db:1/health");
                assert_eq!(without_password(&url), format!("{scheme}mon:***@db:1/health"), "{url}");
            }
        }
    }

    #[test]
    fn other_parts_stay() {
        for url in ["http://db:1/a@b:c", "http://[::1]/?to=a@b", "http://me@db:1/", "db:x/", ""] {
            assert_eq!(without_password(url), url);
        }
    }
}
