//! The address of another system, and the flags with the credentials for it.

use client::{ApiClient, Credential};
use cmdline::flags::{self, Flag, Kind, ParsedArgs, flag};
use model::text::network::HostPort;
use percent_encoding::percent_decode_str;

/// The credentials for the other system.
pub(crate) static CREDENTIAL_FLAGS: &[Flag] = &[
    flag(
        "from-token",
        Kind::Value,
        "Token for the other system, or the password of the user in its address.",
    ),
    flag("from-token-file", Kind::Value, "File that holds this token."),
    flag("from-ca-file", Kind::Value, "Like -ca-file, for the other system."),
    flag("from-ca-path", Kind::Value, "Like -ca-path, for the other system."),
    flag("from-client-cert", Kind::Value, "Like -client-cert, for the other system."),
    flag("from-client-key", Kind::Value, "Like -client-key, for the other system."),
    flag("from-tls-server-name", Kind::Value, "Like -tls-server-name, for the other system."),
];

/// The end of an error about a source that hides its data from a reader without a token.
pub(crate) const TOKEN_ADVICE: &str = "give a token with -from-token-file";

/// Flags that only make sense with TLS, so that they turn it on.
const TLS_FLAGS: [&str; 5] = ["ca-file", "ca-path", "client-cert", "client-key", "tls-server-name"];

/// The parts of `SCHEME[+https]://[user[:password]@]host[:port][/path]`.
#[derive(Clone)]
pub(crate) struct SourceAddress {
    /// `http://host:port/path` or `https://…`, without the login and without a final slash.
    pub(crate) base: String,
    /// User and password. If the address has no password, it is `-from-token`, or else empty.
    pub(crate) login: Option<(String, Credential)>,
}

impl SourceAddress {
    /// Returns `None` if the address has another scheme. `port` is for an address without one.
    pub(crate) fn parse(
        given: &ParsedArgs,
        address: &str,
        scheme: &str,
        port: u16,
    ) -> Result<Option<Self>, String> {
        let Some((written, rest)) = address.split_once("://") else { return Ok(None) };
        let is_secure = match written.strip_prefix(scheme) {
            Some("") => has_tls_flags(given),
            Some("+https") => true,
            _ => return Ok(None),
        };
        let (login, rest) = rest.rsplit_once('@').map_or((None, rest), |(a, b)| (Some(a), b));
        let (host, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        if host.is_empty() || host.contains(',') || rest.contains('?') {
            return Err(format!("the address must name one host: {scheme}://host:port"));
        }
        let has_port = HostPort::split(host).is_some();
        let port = if has_port { String::new() } else { format!(":{port}") };
        let base = client::address::base(&format!("{host}{port}{path}"), is_secure);
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let login = match login.map(|login| (login, login.split_once(':'))) {
            Some((_, Some((user, password)))) => {
                Some((decoded(user), Credential::fixed(&decoded(password))))
            }
            Some((user, None)) => Some((decoded(user), source_token(given)?)),
            None => None,
        };
        Ok(Some(Self { base, login }))
    }

    /// Like [`source_client`], and sends the login with each request.
    pub(crate) async fn client(
        &self,
        given: &ParsedArgs,
        name: &str,
        url: &str,
    ) -> Result<ApiClient, String> {
        let mut agent = source_client(given, name, url).await?;
        if let Some((user, password)) = &self.login {
            agent.set_login(user, password.clone());
        }
        Ok(agent)
    }

    /// Like [`SourceAddress::client`], for a system with Muster's API. `own` is the command's client.
    ///
    /// If the address is that of the command's own agent, its token and TLS settings are the defaults.
    /// No other address ever gets that token.
    pub(crate) async fn cluster_client(
        &self,
        given: &ParsedArgs,
        name: &str,
        own: &ApiClient,
    ) -> Result<ApiClient, String> {
        let has_token = given.get("from-token").or(given.get("from-token-file")).is_some();
        let is_own = own.has_address(&self.base) && self.login.is_none();
        if !is_own || has_tls_flags(given) {
            let mut agent = self.client(given, name, &self.base).await?;
            if is_own && !has_token {
                agent.replace_token(own.token().clone());
            }
            return Ok(agent);
        }

        let mut agent = own.clone();
        if has_token {
            agent.replace_token(source_token(given).map_err(|why| about_source(name, &why))?);
        }
        at_source(agent, given).await.map_err(|why| about_source(name, &why))
    }

    /// Returns the user and the current password.
    pub(crate) fn user_and_password(&self) -> Option<(String, String)> {
        let (user, password) = self.login.as_ref()?;
        Some((user.clone(), password.value().unwrap_or_default()))
    }

    /// Returns the base, with `path` if the address has no path of its own.
    pub(crate) fn base_or(&self, path: &str) -> String {
        let has_path = self.base.matches('/').count() > 2;
        format!("{}{}", self.base, if has_path { "" } else { path })
    }
}

fn has_tls_flags(given: &ParsedArgs) -> bool {
    TLS_FLAGS.iter().any(|flag| given.get(&format!("from-{flag}")).is_some())
}

/// Sends the requests of a client to `-from-datacenter` and `-from-namespace`.
async fn at_source(mut agent: ApiClient, given: &ParsedArgs) -> Result<ApiClient, String> {
    if let Some(datacenter) = given.get("from-datacenter") {
        agent.refuse_all_datacenters(datacenter).await?;
        agent.enter_datacenter(datacenter);
    }

    agent.leave_namespace();
    if let Some(namespace) = given.get("from-namespace") {
        let name = agent.namespace_for(namespace).await?;
        agent.enter_namespace(&name);
    }
    Ok(agent)
}

/// Returns an address as it may be shown and stored: without login, query and fragment.
pub(crate) fn public_form(address: &str) -> String {
    let (scheme, rest) = address.split_once("://").unwrap_or(("", address));
    let rest = rest.rsplit_once('@').map_or(rest, |(_, rest)| rest);
    let rest = rest.split(['?', '#']).next().unwrap_or_default();
    if scheme.is_empty() { rest.to_owned() } else { format!("{scheme}://{rest}") }
}

/// Creates a client of the system `name` at this URL. It ignores the environment, so that Muster's
/// token is never sent there.
pub(crate) async fn source_client(
    given: &ParsedArgs,
    name: &str,
    url: &str,
) -> Result<ApiClient, String> {
    let agent = ApiClient::with_environment(&client_flags(given, url)?, |_| None).await;
    agent.map_err(|error| about_source(name, &error))
}

/// Returns `-from-token`, or the contents of `-from-token-file`.
pub(crate) fn source_token(given: &ParsedArgs) -> Result<Credential, String> {
    Credential::token(&client_flags(given, "")?, |_| None)
}

/// Returns the flags `-from-NAME` as the flags `-NAME` of a client of this address.
pub(crate) fn client_flags(given: &ParsedArgs, address: &str) -> Result<ParsedArgs, String> {
    let mut args = vec![format!("-http-addr={address}")];
    for flag in client::FLAGS {
        let value = given.get(&format!("from-{}", flag.name));
        args.extend(value.map(|value| format!("-{}={value}", flag.name)));
    }
    Ok(flags::parse(&[client::FLAGS], &args)?)
}

/// Rewrites an error of a client of the system `name`, so that its advice names the right flags.
pub(crate) fn about_source(name: &str, error: &str) -> String {
    let mut text = format!("{name}: {error}");
    for flag in TLS_FLAGS {
        text = text.replace(&format!(" -{flag}"), &format!(" -from-{flag}"));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_taken_apart() {
        for (args, wanted) in [
            ("etcd://db1", "http://db1:2379"),
            ("etcd://[::1]/a/", "http://[::1]:2379/a"),
            ("etcd+https://[::1]:1", "https://[::1]:1"),
            ("-from-ca-file=ca.pem etcd://db1:1", "https://db1:1"),
            ("etcd://me:p%3A@w/d@db1", "http://db1:2379 me p:@w/d"),
            ("-from-token=secret etcd://me@db1", "http://db1:2379 me secret"),
            ("etcd://db1,db2", "refused"),
            ("etcd://db1/?token=secret", "refused"),
            ("etcds://db1", "another source"),
            ("db1:8500", "another source"),
        ] {
            let args: Vec<String> = args.split(' ').map(str::to_owned).collect();
            let given = flags::parse(&[CREDENTIAL_FLAGS], &args).expect("known flags");
            let found = match SourceAddress::parse(&given, &given.rest[0], "etcd", 2379) {
                Ok(Some(address)) => match address.user_and_password() {
                    Some((user, password)) => format!("{} {user} {password}", address.base),
                    None => address.base,
                },
                Ok(None) => "another source".to_owned(),
                Err(_) => "refused".to_owned(),
            };
            assert_eq!(found, wanted, "{args:?}");
        }
    }

    #[test]
    fn public_form_has_no_secret() {
        for address in
            ["git+https://me:p@s?s@git/a", "git+https://git/a?token=p", "git+https://git/a"]
        {
            assert_eq!(public_form(address), "git+https://git/a");
        }
        assert_eq!(public_form("me:secret@db1:8500"), "db1:8500");
    }
}
