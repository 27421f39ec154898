//! The long poll with which clients of Nacos 1 wait for changes of files.

use std::future::poll_fn;
use std::time::Duration;

use model::row::AppFileIdV1;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::HttpApi;
use super::call::{HttpAnswer, HttpCall};
use crate::config::listeners::{FileListeners, LISTENED_MAX, ListenedFile, too_many_files};
use crate::error::{NacosError, NacosResult};

/// Ends the entry of a file.
const ENTRY_END: char = '\u{1}';

/// Stands between the fields of an entry.
const SEPARATOR: char = '\u{2}';

/// The shortest and the longest wait, in milliseconds.
const WAIT_MS: (u64, u64) = (10_000, 600_000);

/// The answer comes this many milliseconds before the client's time is over.
const MARGIN_MS: u64 = 500;

impl HttpApi {
    pub(super) async fn long_poll(&self, call: &HttpCall) -> NacosResult<HttpAnswer> {
        let (context, sender) = (&self.access.context, &call.scope.in_public());
        let text = call.fields().required("Listening-Configs")?;
        let (mut files, client) = (parse_listened(&text)?, call.identity(context));
        context.agent.cluster.dismissal.admit_read(sender.address, &text, true)?;
        let compared = self.configs.compare(sender, &client, &mut files).await;
        if !compared.as_ref().is_ok_and(Vec::is_empty) {
            self.configs.expect_next_poll(sender, &client, &files);
        }
        let mut changed = compared?;
        let timeout = call.lookup("Long-Pulling-Timeout").and_then(|ms| ms.parse::<u64>().ok());
        let no_wait = call.lookup("Long-Pulling-Timeout-No-Hangup") == Some("true");
        match timeout.filter(|_| changed.is_empty() && !no_wait) {
            None if changed.is_empty() => {}
            None => call.request.connection.pace(context, text.as_bytes()).await,
            Some(ms) => {
                let _permit = call.request.connection.admit_long_poll(context, sender)?;
                let wait = ms.saturating_sub(MARGIN_MS).clamp(WAIT_MS.0, WAIT_MS.1);
                let mut listeners = FileListeners::of_poll(&self.configs);
                listeners.add(sender, &client, files.clone())?;
                tokio::select! {
                    biased;
                    file = poll_fn(|cx| listeners.poll_change(cx)) => changed.push(file?),
                    () = tokio::time::sleep(Duration::from_millis(wait)) => {}
                    () = call.request.connection.closing() => {}
                }
                // The wait must have ended before its answer is recorded.
                drop(listeners);
                self.configs.expect_next_poll(sender, &client, &files);
            }
        }
        Ok(HttpAnswer::Value(encode_changed(&changed).into()))
    }
}

/// Parses the parameter `Listening-Configs`. Each entry has the name, the group, the MD5 sum and
/// optionally the namespace.
pub(crate) fn parse_listened(text: &str) -> NacosResult<Vec<ListenedFile>> {
    let mut files = Vec::new();
    for entry in text.split(ENTRY_END).filter(|entry| !entry.trim().is_empty()) {
        let (name, group, md5, tenant) = match entry.splitn(5, SEPARATOR).collect::<Vec<_>>()[..] {
            [name, group, md5] => (name, group, md5, ""),
            [name, group, md5, tenant] => (name, group, md5, tenant),
            _ => return Err(NacosError::invalid("invalid probeModify")),
        };
        if files.len() >= LISTENED_MAX {
            return Err(too_many_files());
        }
        // A file with an invalid name can never exist, and must not hold up the client's other
        // files.
        let file = AppFileIdV1::new(group, name);
        if file.validate().is_ok() {
            files.push(ListenedFile::new(tenant, file, md5));
        }
    }
    Ok(files)
}

fn encode_changed(files: &[ListenedFile]) -> String {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');
    let mut text = String::new();
    for ListenedFile { tenant, file, .. } in files {
        text.push_str(&format!("{}{SEPARATOR}{}", file.name, file.app));
        if !tenant.trim().is_empty() {
            text.push_str(&format!("{SEPARATOR}{tenant}"));
        }
        text.push(ENTRY_END);
    }
    if text.is_empty() { text } else { format!("{}\n", utf8_percent_encode(&text, ESCAPED)) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn changed_files_are_named_as_the_client_has_named_them() {
        let files = parse_listened("a b+.yml\u{2}G\u{2}\u{2}\u{1}d\u{2}G\u{2}ab\u{2}public\u{1}");
        let wanted = "a%20b%2B.yml%02G%01d%02G%02public%01\n";
        assert_eq!(encode_changed(&files.expect("valid")), wanted);
        assert_eq!(encode_changed(&[]), "");
    }

    #[test]
    fn entries_have_three_or_four_fields_and_a_limit() {
        let entry = "d\u{2}G\u{2}\u{1}";
        assert!(parse_listened(&entry.repeat(LISTENED_MAX)).is_ok());
        for text in ["d\u{2}G\u{1}", "d\u{2}G\u{2}\u{2}\u{2}\u{1}", &entry.repeat(LISTENED_MAX + 1)]
        {
            assert!(parse_listened(text).is_err());
        }
    }

    proptest! {
        #[test]
        fn every_entry_is_read_back(
            entries in prop::collection::vec(
                ("[a-z%+é ]{0,4}a", "[A-Z]{1,4}", "[0-9]{0,32}", "[a-z]{0,4}"),
                0..4,
            ),
        ) {
            let (mut text, mut wanted) = (String::new(), Vec::new());
            for (name, group, md5, tenant) in &entries {
                text.push_str(&format!("{name}\u{2}{group}\u{2}{md5}\u{2}{tenant}\u{1}"));
                wanted.push(ListenedFile::new(tenant, AppFileIdV1::new(&**group, &**name), md5));
            }
            prop_assert_eq!(parse_listened(&text), Ok(wanted));
        }
    }
}
