//! The limits of the configuration centre, and the check of a request against them. The size of a
//! file and the budget of a namespace are in [`NamespaceLimitsV1`](crate::row::NamespaceLimitsV1).

use std::collections::BTreeSet;
use std::time::Duration;

use super::command::{AppChangeV1, AppEditV1, FileEditV1, PolicyUpdateV1};
use super::names::check_short_name;
use super::outcome::AppRejectionV1;
use super::request::{AppWrite, PlainText};
use super::review::ReviewChangeV1;
use crate::row::AppConditionV1;

// The state enforces the limits of this group. All servers must agree on them, so they never change.

/// Maximum size of a file's name in bytes.
pub const FILE_NAME_BYTES_MAX: usize = 512;
/// Maximum number of files of an app, without deleted ones.
pub const APP_FILES_MAX: usize = 10_000;
/// Maximum number of files of a namespace, without deleted ones.
pub const NAMESPACE_FILES_MAX: usize = 200_000;
/// Maximum number of grey rules of a file. One read returns the contents of all of them.
pub const RULES_MAX: usize = 10;
/// Maximum size of the current and grey contents of a file together, in bytes. With its rules, the
/// reply to that read must fit into one frame of RPC.
pub const ACTIVE_BYTES_MAX: u64 = 15 << 20;
/// Maximum number of tags of an app.
pub const TAGS_MAX: usize = 100;
/// Maximum number of changes in a request, and of files that its outcome lists.
pub const BATCH_FILES_MAX: usize = 256;
/// Maximum number of releases that [`AppChangeV1::Trim`] removes.
pub const TRIMMED_MAX: usize = 1_000;
/// Maximum number of tokens that edit a draft that needs approval.
pub const EDITORS_MAX: usize = 64;
/// Maximum number of votes on one revision of a draft.
pub const VOTES_MAX: usize = 16;

/// Highest number of approvals that an app can require.
pub const APPROVALS_MAX: u32 = 10;
/// Maximum number of proposed changes, or of reviews of releases, in a reply.
pub const LISTED_REVIEWS_MAX: usize = 1_000;
/// Maximum size of the name of an app, variant, tag or grey rule, in bytes.
pub const SHORT_NAME_BYTES_MAX: usize = 128;
/// Maximum size of all contents of a request in bytes, and so also of a file.
pub const BATCH_BYTES_MAX: usize = 8 << 20;
/// Maximum size of all contents in a reply with several files, in bytes.
pub const REPLY_CONTENT_BYTES_MAX: usize = 8 << 20;
/// Maximum size in bytes of a comment, a description, a bound prefix, or the data of an adapter.
pub const TEXT_BYTES_MAX: usize = 4 << 10;
/// Maximum number of conditions of a grey rule.
pub const CONDITIONS_MAX: usize = 64;
/// Maximum encoded size of the conditions of a grey rule in bytes. This is enough for 5,000 IPv4
/// addresses.
pub const CONDITIONS_BYTES_MAX: u64 = 32 << 10;
/// Number of releases after which a list of new releases ends with the current log entry.
pub const NEW_RELEASES_MAX: usize = 256;
/// Number of releases in such a list if the client has seen none yet.
pub const LATEST_RELEASES: usize = 10;
/// Highest number of releases that a policy can keep for each file.
pub const RETAINED_RELEASES_MAX: u32 = 10_000;
/// Maximum number of files in an agent's report of its subscribers, over all of them.
pub const REPORT_FILES_MAX: usize = 20_000;
/// Time between two reports of an agent's subscribers.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(10);
/// Time after which the leader forgets a report that was not repeated.
pub const REPORT_LIFETIME: Duration = Duration::from_secs(30);
/// Longest pause between two polls of one [stay](super::ClientStay). Two agents' times can differ by as much.
pub const STAY_PAUSE_MAX: Duration = Duration::from_millis(500);
/// Time for which an agent reports a read. Apollo's client for Java reads every five minutes.
pub const READ_LIFETIME: Duration = Duration::from_secs(330);

impl AppWrite {
    /// Checks names, grey rules, policies and sizes: everything that depends neither on the state
    /// nor on settings.
    pub fn validate(&self) -> Result<(), AppRejectionV1> {
        let contents = self.changes.iter().filter_map(AppChangeV1::content);
        let is_review = |change: &&AppChangeV1<_>| matches!(change, AppChangeV1::Review(_));
        let reviews = self.changes.iter().filter(is_review).count();
        if reviews > 1 {
            let text = "a request can have only one change that concerns approvals";
            return Err(AppRejectionV1::Invalid(text.into()));
        }
        let (count, bytes) =
            (self.changes.len() - reviews, contents.map(|it| it.0.len()).sum::<usize>());
        if count > BATCH_FILES_MAX || bytes > BATCH_BYTES_MAX {
            return Err(AppRejectionV1::TooLarge(format!(
                "the request has {count} files and {bytes} bytes of content, but at most \
                 {BATCH_FILES_MAX} files and {BATCH_BYTES_MAX} bytes are allowed"
            )));
        }
        self.check_changes(count > 1).map_err(AppRejectionV1::Invalid)
    }

    fn check_changes(&self, is_batch: bool) -> Result<(), String> {
        check_size("the comment", self.comment.len())?;
        if self.changes.is_empty() {
            return Err("the request names no file".into());
        }
        let mut files = BTreeSet::new();
        for change in &self.changes {
            match change {
                AppChangeV1::File(file, edit) => {
                    file.validate()?;
                    check_file_edit(edit)?;
                    if !files.insert(file) {
                        return Err(format!("the request names the file {file} twice"));
                    }
                }
                // Such a change can concern thousands of files.
                AppChangeV1::App(..) if is_batch => {
                    return Err("a change of a whole app cannot be part of a batch".into());
                }
                AppChangeV1::App(app, edit) => {
                    check_short_name("app", app)?;
                    check_app_edit(edit)?;
                }
                AppChangeV1::Review(change) => check_review(change)?,
                AppChangeV1::AddDataKey(_)
                | AppChangeV1::RewrapDataKey(_)
                | AppChangeV1::Trim
                | AppChangeV1::PrepareRestore(_) => {
                    return Err("only the leader can make this change".into());
                }
            }
        }
        Ok(())
    }
}

fn check_size(what: &str, bytes: usize) -> Result<(), String> {
    if bytes > TEXT_BYTES_MAX {
        return Err(format!("{what} has {bytes} bytes, but at most {TEXT_BYTES_MAX} are allowed"));
    }
    Ok(())
}

fn check_review(change: &ReviewChangeV1) -> Result<(), String> {
    match change {
        ReviewChangeV1::Require { approvals, .. } if *approvals > APPROVALS_MAX => {
            Err(format!("an app can need at most {APPROVALS_MAX} approvals"))
        }
        ReviewChangeV1::Require { app, .. } if &**app == super::ALL_APPS => Ok(()),
        ReviewChangeV1::Require { app, .. } => check_short_name("app", app),
        ReviewChangeV1::ProposeDeletion { file, .. } | ReviewChangeV1::Vote { file, .. } => {
            file.validate()
        }
        ReviewChangeV1::Override { reason } if reason.trim().is_empty() => {
            Err("an override needs a reason".into())
        }
        ReviewChangeV1::Override { reason } => check_size("the reason", reason.len()),
    }
}

fn check_file_edit(edit: &FileEditV1<PlainText>) -> Result<(), String> {
    let check_data =
        |data: Option<&[u8]>| check_size("the adapter's data", data.map_or(0, <[u8]>::len));
    match edit {
        FileEditV1::PublishDraft { content: Some(_), .. } => {
            Err("a request cannot publish both a draft and other content".into())
        }
        FileEditV1::Publish { attributes, .. } | FileEditV1::PublishDraft { attributes, .. } => {
            check_size("the description", attributes.description.as_deref().map_or(0, str::len))?;
            check_data(attributes.adapter_data.as_deref())
        }
        FileEditV1::SetRule(rule) => {
            rule.id.iter().try_for_each(|id| check_short_name("rule id", id))?;
            rule.conditions.as_deref().map_or(Ok(()), check_conditions)?;
            check_data(rule.adapter_data.as_deref())
        }
        FileEditV1::EndRule { id: Some(id) } | FileEditV1::Promote { id, .. } => {
            check_short_name("rule id", id)
        }
        FileEditV1::SaveDraft { .. }
        | FileEditV1::DropDraft { .. }
        | FileEditV1::Delete { .. }
        | FileEditV1::Rollback { .. }
        | FileEditV1::EndRule { id: None }
        | FileEditV1::RemoveReleases(_) => Ok(()),
    }
}

fn check_conditions(conditions: &[AppConditionV1]) -> Result<(), String> {
    if !(1..=CONDITIONS_MAX).contains(&conditions.len()) {
        return Err(format!("a grey rule needs 1 to {CONDITIONS_MAX} conditions"));
    }
    if crate::wire::size(&conditions) > CONDITIONS_BYTES_MAX {
        return Err(format!("the conditions have more than {CONDITIONS_BYTES_MAX} bytes"));
    }
    for condition in conditions {
        if *condition == AppConditionV1::default() {
            return Err("a condition is empty; to match all clients, use 100 percent".into());
        }
        if condition.labels.iter().any(|(name, values)| name.is_empty() || values.is_empty()) {
            return Err("each label of a condition needs a name and at least one value".into());
        }
        if condition.apps.iter().chain(&condition.nodes).any(|name| name.is_empty()) {
            return Err("a condition has an empty name of an app or node".into());
        }
        if condition.addresses.iter().any(|network| network.checked().is_none()) {
            return Err("a network of a condition has a longer prefix than its address".into());
        }
        if condition.basis_points.is_some_and(|share| share > AppConditionV1::ALL_CLIENTS) {
            return Err("a percentage must be between 0 and 100".into());
        }
    }
    Ok(())
}

fn check_app_edit(edit: &AppEditV1) -> Result<(), String> {
    match edit {
        AppEditV1::Rollback { name_prefix, variant, .. } => {
            let mut named = variant.iter().filter(|variant| !variant.is_empty());
            named.try_for_each(|variant| check_short_name("variant", variant))?;
            check_size("the prefix", name_prefix.len())
        }
        AppEditV1::SetTag(tag) | AppEditV1::DeleteTag(tag) | AppEditV1::ApplyTag(tag) => {
            super::check_tag_name(tag)
        }
        AppEditV1::SetPolicy(update) => check_policy(update),
        AppEditV1::DeletePolicy => Ok(()),
    }
}

fn check_policy(update: &PolicyUpdateV1) -> Result<(), String> {
    let mut counts = update.releases_min.into_iter().chain(update.releases_max);
    if counts.any(|count| !(1..=RETAINED_RELEASES_MAX).contains(&count)) {
        return Err(format!("a policy can keep 1 to {RETAINED_RELEASES_MAX} releases of a file"));
    }
    let prefix = update.key_prefix.as_deref().unwrap_or_default();
    check_size("the prefix", prefix.len())?;
    // Without the slash, `config/shop` would also bind the keys below `config/shopping/`.
    if !prefix.is_empty() && (prefix.starts_with('/') || !prefix.ends_with('/')) {
        return Err(format!(
            "invalid prefix {prefix:?}: it must end with a slash and not begin with one, as in \
             \"config/shop/\""
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::appconfig::RuleUpdateV1;
    use crate::row::{AppFileIdV1, AppNetworkV1};

    type Change = AppChangeV1<PlainText>;

    fn publish(name: &str, bytes: usize) -> Change {
        let edit = FileEditV1::publish(PlainText(vec![0; bytes].into()));
        AppChangeV1::File(AppFileIdV1::new("shop", name), edit)
    }

    fn rule(conditions: Vec<AppConditionV1>) -> Change {
        let conditions = Some(conditions);
        let update = RuleUpdateV1 {
            id: None,
            priority: None,
            conditions,
            content: None,
            adapter_data: None,
        };
        AppChangeV1::File(AppFileIdV1::new("shop", "f"), FileEditV1::SetRule(update))
    }

    fn bind(prefix: &str) -> Change {
        let update = PolicyUpdateV1 { key_prefix: Some(prefix.into()), ..Default::default() };
        AppChangeV1::App("shop".into(), AppEditV1::SetPolicy(update))
    }

    fn files(count: usize) -> Vec<Change> {
        (0..count).map(|n| publish(&n.to_string(), BATCH_BYTES_MAX / BATCH_FILES_MAX)).collect()
    }

    fn networks(count: usize, bits: u8) -> AppConditionV1 {
        let network = AppNetworkV1 { address: [10, 0, 0, 1].into(), bits };
        AppConditionV1 { addresses: vec![network; count], ..Default::default() }
    }

    #[test]
    fn requests_at_the_limits_are_accepted() {
        let addresses = rule(vec![networks(5_000, 32)]);
        for changes in [files(256), vec![addresses], vec![bind("config/shop/")], vec![bind("")]] {
            assert_eq!(AppWrite::new(changes).validate(), Ok(()));
        }
    }

    #[test]
    fn invalid_requests_are_refused_with_the_reason() {
        let share = AppConditionV1 { basis_points: Some(10_001), ..Default::default() };
        for (changes, status, reason) in [
            (files(257), 413, "257 files"),
            (vec![publish("f", BATCH_BYTES_MAX + 1)], 413, "8388609 bytes"),
            (vec![], 400, "no file"),
            (vec![publish("f", 1), publish("f", 2)], 400, "shop/f twice"),
            (vec![publish("../f", 1)], 400, "invalid file name"),
            (vec![publish("f", 1), bind("a/")], 400, "whole app"),
            (vec![AppChangeV1::Trim], 400, "only the leader"),
            (vec![rule(vec![])], 400, "1 to 64 conditions"),
            (vec![rule(vec![AppConditionV1::default()])], 400, "is empty"),
            (vec![rule(vec![share])], 400, "between 0 and 100"),
            (vec![rule(vec![networks(1, 33)])], 400, "longer prefix"),
            (vec![rule(vec![networks(6_000, 32)])], 400, "more than 32768 bytes"),
            (vec![bind("config/shop")], 400, "end with a slash"),
        ] {
            let error = AppWrite::new(changes).validate().expect_err(reason);
            assert_eq!(error.status(), status, "{error}");
            assert!(error.to_string().contains(reason), "{error}");
        }
    }
}
