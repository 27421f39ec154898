//! Replaces each setting `NAME_file` by the secret `NAME`, with the text of that file. The rest of the
//! program sees only the secrets, so it hides them wherever they come from.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::tree::SettingsTree;
use super::{file_contents, keys, text};

/// Maximum size of the file of a secret, in bytes. The longest secrets are signed tokens of some KiB.
const SECRET_BYTES_MAX: u64 = 64 << 10;

/// The blocks that have a `token` of their own.
const BLOCKS: [&str; 4] = ["services", "checks", "watches", "template"];
/// The keys that lead from a service to further blocks with a token.
const INNER_BLOCKS: [&str; 5] = ["check", "checks", "connect", "sidecar_service", "sidecarservice"];

/// Reads the files of all secrets, and notes their paths in the tree.
pub(super) fn read_files(tree: &mut SettingsTree) -> Result<(), String> {
    let mut reader = SecretReader::default();
    for (secret, file) in keys::secrets_with_files() {
        let read = reader.setting(tree, secret, file);
        let value = read.map_err(|why| tree.locate_at(&[file, secret], why))?;
        tree.replace_setting(file, secret, value);
    }

    for path in keys::current_paths().filter(|path| path.ends_with(".listeners")) {
        let read = tree.value_mut(path).map_or(Ok(()), |entries| reader.tokens(entries));
        read.map_err(|why| tree.locate_at(&[path], format!("{path}: {why}")))?;
    }
    for kind in BLOCKS {
        for block in tree.blocks_mut(kind) {
            reader.tokens(block.value_mut()).map_err(|why| format!("{}: {why}", block.origin()))?;
        }
    }

    tree.secret_files = reader.files;
    Ok(())
}

/// Reads secrets, and collects the paths of their files.
#[derive(Default)]
struct SecretReader {
    files: Vec<PathBuf>,
}

impl SecretReader {
    /// Returns the value for the setting `secret`, if the setting `file` names files.
    fn setting(
        &mut self,
        tree: &SettingsTree,
        secret: &str,
        file: &str,
    ) -> Result<Option<Value>, String> {
        if let Some(path) = tree.filled(file) {
            if tree.filled(secret).is_some() {
                return Err(format!("set only one of {secret} and {file}"));
            }
            // Whitespace around a setting never counts.
            return Ok(Some(self.read(file, path)?.trim().into()));
        }

        let files = tree.text_map(file);
        let mut secrets = tree.object(secret).cloned().unwrap_or_default();
        for (name, path) in &files {
            let text = self.read(&format!("{file}.{name}"), path)?;
            if secrets.insert(name.clone(), text.into()).is_some() {
                return Err(format!("set only one of {secret}.{name} and {file}.{name}"));
            }
        }
        Ok((!files.is_empty()).then_some(secrets.into()))
    }

    /// Replaces `token_file` by `token` in a block or a list of blocks. Their keys may have any case.
    fn tokens(&mut self, blocks: &mut Value) -> Result<(), String> {
        let block = match blocks {
            Value::Array(list) => return list.iter_mut().try_for_each(|it| self.tokens(it)),
            Value::Object(block) => block,
            _ => return Ok(()),
        };
        for (key, inner) in block.iter_mut() {
            if INNER_BLOCKS.iter().any(|name| key.eq_ignore_ascii_case(name)) {
                self.tokens(inner)?;
            }
        }

        let mut take = |name: &str| {
            let key = block.keys().find(|key| key.eq_ignore_ascii_case(name))?.clone();
            block.remove(&key).filter(|value| !value.is_null() && value != "")
        };
        let Some(path) = take("token_file") else { return Ok(()) };
        if take("token").is_some() {
            return Err("set only one of token and token_file".to_owned());
        }

        let token = self.read("token_file", path.as_str().ok_or("token_file must be a string")?)?;
        block.insert("token".to_owned(), token.trim().into());
        Ok(())
    }

    /// Returns the text of a file without the line breaks at its end. Errors never quote the text.
    fn read(&mut self, setting: &str, path: &str) -> Result<String, String> {
        let failed = |why: String| format!("{setting}: cannot read {path}: {why}");
        let bytes = file_contents::read(Path::new(path), SECRET_BYTES_MAX);
        let bytes = bytes.map_err(|error| failed(error.to_string()))?;
        let text = text::decode(&bytes).map_err(failed)?;

        if text.trim().is_empty() {
            return Err(format!("{setting}: {path} is empty"));
        }
        if setting.contains("token") && text.trim().contains(['\r', '\n']) {
            return Err(format!(
                "{setting}: {path} has several lines, but must have only the token"
            ));
        }
        self.files.push(path.into());
        Ok(text.trim_end_matches(['\r', '\n']).to_owned())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Reads settings in which each `FILE` is a file with this content.
    fn read(settings: &Value, content: &[u8]) -> Result<SettingsTree, String> {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("secret");
        std::fs::write(&path, content).expect("written");
        let text = settings.to_string().replace("\"FILE\"", &json!(path).to_string());

        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", &serde_json::from_str(&text).expect("JSON"))?;
        read_files(&mut tree).map(|()| tree)
    }

    fn nested(path: &str, value: Value) -> Value {
        path.rsplit('.').fold(value, |inner, key| json!({ key: inner }))
    }

    #[test]
    fn each_secret_can_come_from_a_file() {
        for (secret, file) in keys::secrets_with_files() {
            let is_map = keys::find(secret).is_some_and(|key| key.kind.is_merged());
            let of = |text: &str| if is_map { json!({"ann": text}) } else { json!(text) };
            for content in ["s3cret", "s3cret\n", "\u{feff}s3cret\r\n"] {
                let tree = read(&nested(file, of("FILE")), content.as_bytes()).expect(file);
                assert_eq!((tree.value(secret), tree.value(file)), (Some(&of("s3cret")), None));
            }
        }
    }

    #[test]
    fn each_token_is_known_as_a_secret() {
        let is_token = |path: &&str| path.ends_with(".token") || path.starts_with("acl.tokens.");
        for path in keys::current_paths().filter(is_token).filter(|it| !it.ends_with("_file")) {
            let is_built = keys::find(path).expect(path).support == keys::SettingSupport::Built;
            assert_eq!(keys::find(&format!("{path}_file")).is_some(), is_built, "{path}");
        }
    }

    #[test]
    fn tokens_of_blocks_can_come_from_files() {
        let settings = json!({"etcd": {"listeners": [{"token_file": "FILE"}]},
            "service": {"Token_File": "FILE", "checks": [{"token_file": "FILE"}],
                "meta": {"token_file": "kept"}}});
        let tree = read(&settings, b"t\n").expect("valid");

        assert_eq!(tree.value("etcd.listeners"), Some(&json!([{"token": "t"}])));
        let service =
            json!({"token": "t", "checks": [{"token": "t"}], "meta": {"token_file": "kept"}});
        assert_eq!(tree.blocks("services")[0].value(), &service);
    }

    #[test]
    fn mistakes_name_the_setting_but_not_the_secret() {
        let large = "s3cret".repeat(20_000);
        for (settings, content, said) in [
            (json!({"encrypt_file": "FILE"}), " \n", "secret is empty"),
            (json!({"encrypt_file": "FILE"}), &large, "too large"),
            (
                json!({"encrypt_file": "/no/such/file"}),
                "",
                "encrypt_file: cannot read /no/such/file",
            ),
            (json!({"encrypt_file": "FILE", "encrypt": "s3cret"}), "a", "only one of encrypt and"),
            (
                json!({"check": {"token_file": "FILE", "token": "s3cret"}}),
                "a",
                "only one of token and",
            ),
            (nested("acl.tokens.dns_file", json!("FILE")), "a\ns3cret", "several lines"),
        ] {
            let error = read(&settings, content.as_bytes()).expect_err(said);
            assert!(error.starts_with("a.json") && error.contains(said), "{error}");
            assert!(!error.contains("s3cret"), "{error}");
        }
    }
}
