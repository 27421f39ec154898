//! `login` and `logout`: exchange a password or other credentials for a token, and delete a token.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::Path;

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use reqwest::Method;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::oidc::{LISTEN_DEFAULT, LoginPage};
use super::{Command, CommandResult, Failure, body, file_text, no_arguments, password, required};

static LOGIN: [Flag; 8] = [
    flag(
        "user",
        Kind::Value,
        "Name of a user, to log in with a password. With -method, a user of that LDAP directory.",
    ),
    password::FILE,
    flag("method", Kind::Value, "Name of the auth method."),
    flag(
        "bearer-token-file",
        Kind::Value,
        "File with the credentials, such as a JSON Web Token. - for stdin.",
    ),
    flag("token-sink-file", Kind::Value, "File that receives the secret of the new token."),
    flag("meta", Kind::List, "Metadata for the description of the token, key=value."),
    flag(
        "type",
        Kind::Value,
        "Type of the auth method. Only oidc has an effect: the login needs a browser.",
    ),
    flag(
        "oidc-callback-listen-addr",
        Kind::Value,
        "For -type=oidc: where to wait for the browser, on this machine. Default: localhost:8550.",
    ),
];

pub(super) const COMMANDS: [Command; 2] = [
    Command {
        name: "login",
        summary: "Exchanges a password, or credentials of another system, for a token.
Writes the secret of the token to a file that only its owner can read.

    muster login -user=ann -token-sink-file=token
    muster login -user=ann -method=company -token-sink-file=token
    muster login -method=ci -bearer-token-file=jwt -token-sink-file=token
    muster kv get -token-file=token web/limit

People can log in with a browser, at an OpenID Connect provider.

    muster login -type=oidc -method=staff -token-sink-file=token",
        arguments: "",
        flags: || LOGIN.to_vec(),
        client: true,
        run: login,
    },
    Command {
        name: "logout",
        summary: "Deletes the token of the command, which must be from a login with an auth method.

    muster logout -token-file=token",
        arguments: "",
        flags: Vec::new,
        client: true,
        run: logout,
    },
];

/// The part of the new token that is written to the file.
#[derive(Deserialize)]
struct NewToken {
    #[serde(rename = "SecretID")]
    secret: String,
}

fn login(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    if given.get("user").is_some() {
        return login_with_password(given);
    }
    let method = required(given, "method")?;
    if given.get("type") == Some("oidc") {
        return login_with_browser(given, method);
    }
    let source = required(given, "bearer-token-file")?;
    let sink = Path::new(required(given, "token-sink-file")?);
    let meta = meta(given.list("meta"))?;
    let bearer = file_text(source)?;
    let bearer = bearer.trim();
    if bearer.is_empty() {
        return Err(format!("No bearer token found in {source}").into());
    }
    let mut fields = Map::from_iter([
        ("AuthMethod".to_owned(), json!(method)),
        ("BearerToken".to_owned(), json!(bearer)),
    ]);
    if !meta.is_empty() {
        fields.insert("Meta".to_owned(), Value::Object(meta));
    }
    let agent = BlockingClient::new(given)?;
    write_secret(sink, || {
        let answer = agent.ok(Method::POST, "/v1/acl/login", &[], body(fields))?;
        Ok(parse::<NewToken>(&answer)?.secret)
    })
}

fn login_with_password(given: &ParsedArgs) -> CommandResult {
    let mut others = ["type", "bearer-token-file"].into_iter();
    if let Some(other) = others.find(|name| given.get(name).is_some()) {
        return Err(format!("-{other} cannot be used with -user").into());
    }
    let (name, sink) = (required(given, "user")?, Path::new(required(given, "token-sink-file")?));
    let agent = BlockingClient::new(given)?;
    let password = password::read(given, false)?;
    let (path, login) = match given.get("method") {
        Some(method) => {
            let meta = meta(given.list("meta"))?;
            (
                "/v1/acl/login",
                json!({"AuthMethod": method, "Username": name, "Password": password, "Meta": meta}),
            )
        }
        None => ("/v1/acl/login/password", json!({"Name": name, "Password": password})),
    };
    write_secret(sink, || {
        let answer = agent.ok(Method::POST, path, &[], Some(login.to_string().into()))?;
        Ok(parse::<NewToken>(&answer)?.secret)
    })
}

fn login_with_browser(given: &ParsedArgs, method: &str) -> CommandResult {
    if given.get("bearer-token-file").is_some() {
        return Err("-bearer-token-file cannot be used with -type=oidc".into());
    }
    let sink = Path::new(required(given, "token-sink-file")?);
    let meta = meta(given.list("meta"))?;
    let address = given.get("oidc-callback-listen-addr").unwrap_or(LISTEN_DEFAULT);
    let agent = BlockingClient::new(given)?;
    let page = LoginPage::request(&agent, address, method, meta)?;
    let (mut browser, callback) = page.wait(&agent)?;
    let done = write_secret(sink, || {
        let answer = agent.ok(Method::POST, "/v1/acl/oidc/callback", &[], body(callback))?;
        Ok(parse::<NewToken>(&answer)?.secret)
    });
    browser.show_result(&agent, done.is_ok());
    done
}

fn logout(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    BlockingClient::new(given)?.ok(Method::POST, "/v1/acl/logout", &[], Some(Vec::new()))?;
    Ok(())
}

fn meta(pairs: &[String]) -> Result<Map<String, Value>, String> {
    let split = |pair: &String| {
        let (key, value) = pair.split_once('=').ok_or(format!("-meta {pair}: use key=value"))?;
        Ok((key.to_owned(), json!(value)))
    };
    pairs.iter().map(split).collect()
}

/// Gets a secret from `fetch`, and writes it to a file that only its owner can read. Other programs
/// never see a partly written file.
///
/// The new file is created before `fetch` is called. If the file cannot be created, there is no
/// login, so no token is lost.
pub(crate) fn write_secret(
    file: &Path,
    fetch: impl FnOnce() -> Result<String, Failure>,
) -> CommandResult {
    let failed = |error: io::Error| format!("cannot write {}: {error}", file.display());
    let target = match fs::metadata(file) {
        // A pipe or device, such as /dev/stdout, cannot be replaced, so write to it directly.
        Ok(found) if !found.is_file() => {
            let mut device = OpenOptions::new().write(true).open(file).map_err(failed)?;
            return Ok(device.write_all(fetch()?.as_bytes()).map_err(failed)?);
        }
        // Follow links, so that the link itself is not replaced.
        Ok(_) => file.canonicalize().map_err(failed)?,
        Err(_) => file.to_owned(),
    };
    let extension = format!("{}.tmp", std::process::id());
    let new = rt::disk::FileReplacement::begin(&target, &extension).map_err(failed)?;
    Ok(new.finish(fetch()?.as_bytes()).map_err(failed)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[test]
    fn metadata_is_given_as_pairs() {
        let pairs =
            |texts: &[&str]| meta(&texts.iter().map(|&text| text.to_owned()).collect::<Vec<_>>());
        assert_eq!(pairs(&[]), Ok(Map::new()));
        let parsed = pairs(&["pod=default/web", "q=a=b"]).map(Value::Object);
        assert_eq!(parsed, Ok(json!({"pod": "default/web", "q": "a=b"})));
        assert_eq!(pairs(&["pod"]), Err("-meta pod: use key=value".to_owned()));
    }

    #[test]
    fn only_the_owner_can_read_the_secret() {
        let dir = tempfile::tempdir().expect("a directory");
        let (file, link) = (dir.path().join("token"), dir.path().join("link"));
        fs::write(&file, "an older and longer secret").expect("written");
        fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).expect("changed");
        symlink(&file, &link).expect("linked");
        let refused = write_secret(&file, || Err("refused".into()));
        assert!(refused.is_err());
        assert_eq!(fs::read_to_string(&file).expect("kept"), "an older and longer secret");
        for path in [&file, &link, &dir.path().join("new")] {
            write_secret(path, || Ok("s3cret".to_owned())).expect("written");
            assert_eq!(fs::read_to_string(path).expect("readable"), "s3cret");
            let mode = fs::metadata(path).expect("there").permissions().mode();
            assert_eq!(mode & 0o777, 0o600, "{}", path.display());
        }
        assert!(fs::symlink_metadata(&link).expect("there").is_symlink());
        assert_eq!(fs::read_dir(dir.path()).expect("readable").count(), 3, "no drafts are left");
    }
}
