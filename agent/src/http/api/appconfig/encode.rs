//! The JSON of responses. Most functions write the fields of one kind of object.

use cluster::appconfig::hash_text;
use model::api::json::{Json, ObjectWriter};
use model::appconfig::attributes::{self, FileAttributes};
use model::appconfig::{
    AppSummary, ClientDoubt, DataKeySummary, DraftView, FileSummary, FormatProblemV1, ListedClient,
    ReleaseView, TagSummary, labels,
};
use model::row::{
    AppAuthorV1, AppConditionV1, AppFileIdV1, AppFormatV1, AppPolicyV1, AppRuleV1, AppTagV1,
};
use model::text::date::rfc3339;
use model::text::duration::GoDuration;

/// Writes the fields of an object.
type Fields<T> = fn(&mut ObjectWriter<'_>, &T);

pub(super) fn object(fill: &dyn Fn(&mut ObjectWriter<'_>)) -> Vec<u8> {
    Json::build_object(fill)
}

pub(super) fn one<T>(item: &T, fill: Fields<T>) -> Vec<u8> {
    object(&|fields| fill(fields, item))
}

pub(super) fn list<T>(items: &[T], fill: Fields<T>) -> Vec<u8> {
    Json::build(|json| objects(json, items, fill))
}

pub(in crate::http::api) fn objects<T>(json: &mut Json, items: &[T], fill: Fields<T>) {
    json.array(items, |json, item| json.object(|fields| fill(fields, item)));
}

pub(in crate::http::api) fn file_name(fields: &mut ObjectWriter<'_>, file: &AppFileIdV1) {
    fields.text("App", &file.app);
    fields.text_unless_empty("Variant", &file.variant);
    fields.text("Name", &file.name);
}

pub(super) fn author_name(author: &AppAuthorV1) -> &str {
    if author.user.is_empty() { &author.accessor } else { &author.user }
}

pub(super) fn author(fields: &mut ObjectWriter<'_>, author: &AppAuthorV1, time_ms: u64) {
    fields.text("Author", author_name(author));
    fields.text("Time", &rfc3339(time_ms));
}

pub(super) fn app(fields: &mut ObjectWriter<'_>, app: &AppSummary) {
    fields.text("Name", &app.name);
    fields.number("Files", app.files);
    fields.number("Drafts", app.drafts);
    fields.number("Tags", app.tags);
    if let Some(policy) = &app.policy {
        fields.bool_if_true("Secret", policy.secret);
        fields.text_unless_empty("Prefix", &policy.key_prefix);
    }
}

pub(super) fn file(fields: &mut ObjectWriter<'_>, summary: &FileSummary) {
    let row = summary.file.as_ref().map(|view| &*view.file);
    let format = row.map_or_else(|| AppFormatV1::of_file_name(&summary.id.name), |row| row.format);
    file_name(fields, &summary.id);
    fields.text("Format", format.as_str());
    fields.text("Description", row.map_or("", |row| &*row.description));
    fields.number("Release", row.map_or(0, |row| row.current));
    fields.bool("Deleted", row.is_some_and(|row| row.deleted));
    fields.bool("Secret", row.is_some_and(|row| row.secret));
    fields.bool_if_true("Public", row.is_some_and(|row| row.public));
    fields.number("Draft", summary.draft_revision);
    let rules = row.into_iter().flat_map(|row| &row.rules).enumerate();
    fields.name("Rules").array(rules, |json, (place, one)| {
        let release = summary.file.as_ref().and_then(|view| view.grey.get(place));
        json.object(|fields| {
            rule(fields, one);
            fields.bool_if_true("Secret", release.is_some_and(|it| it.content.secret));
        });
    });
    if let Some(view) = &summary.file {
        let ReleaseView { info, content } = &view.current;
        let data = info.adapter_data.as_deref();
        attributes(fields, &labels::read(data), &attributes::read(data));
        fields.text("Hash", &hash_text(&content.hash));
        fields.number("Size", content.size);
        author(fields, &info.author, info.time_ms);
        fields.number("CreateIndex", view.file.create_index.0);
        fields.number("ModifyIndex", view.file.modify_index.0);
    }
}

pub(super) fn attributes(
    fields: &mut ObjectWriter<'_>,
    labels: &[String],
    others: &FileAttributes,
) {
    if !labels.is_empty() {
        fields.name("Labels").texts(labels);
    }
    if !others.is_empty() {
        fields.name("Attributes").object(|object| {
            others.iter().for_each(|(name, value)| object.key(name).text(value));
        });
    }
}

pub(super) fn release(fields: &mut ObjectWriter<'_>, release: &ReleaseView) {
    let ReleaseView { info, content } = release;
    fields.number("Release", info.number);
    fields.text("Kind", info.kind.as_str());
    fields.text("Hash", &hash_text(&content.hash));
    fields.number("Size", content.size);
    fields.bool("Secret", content.encrypted);
    fields.number("Base", if info.source > 0 { info.source } else { info.previous });
    author(fields, &info.author, info.time_ms);
    fields.text("AccessorID", &info.author.accessor);
    let (protocol, node) = info.author.protocol_and_node();
    fields.text("Protocol", protocol);
    fields.text_unless_empty("Node", node);
    fields.text("Address", &info.author.address.map(|it| it.to_string()).unwrap_or_default());
    fields.text("Comment", &info.comment);
    fields.number("Index", info.create_index.0);
    // The data can contain a key, so a token that gets no hash does not get it either.
    if let Some(data) = info.adapter_data.as_ref().filter(|_| content.hash != [0; 32]) {
        fields.name("AdapterData").bytes_as_text(data);
    }
}

pub(super) fn draft(fields: &mut ObjectWriter<'_>, draft: &DraftView) {
    fields.number("Revision", draft.revision);
    fields.number("Base", draft.base);
    fields.text("Format", draft.format.as_str());
    fields.bool("Secret", draft.content.secret);
    fields.number("Size", draft.content.size);
    author(fields, &draft.author, draft.time_ms);
}

pub(super) fn problem(fields: &mut ObjectWriter<'_>, problem: &FormatProblemV1) {
    fields.number("Line", problem.line);
    fields.number("Column", problem.column);
    fields.text("Text", &problem.text);
}

/// Returns the problems of a content that belongs to no file.
pub(super) fn problems(problems: &[formats::Problem]) -> Vec<u8> {
    object(&|fields| {
        objects(fields.name("Problems"), problems, |fields, problem| {
            fields.number("Line", problem.line);
            fields.number("Column", problem.column);
            fields.text("Text", &problem.text);
        });
    })
}

pub(super) fn rule(fields: &mut ObjectWriter<'_>, rule: &AppRuleV1) {
    fields.text("ID", &rule.id);
    objects(fields.name("Match"), &rule.conditions, condition);
    fields.number("Priority", rule.priority);
    fields.number("Release", rule.release);
    fields.text("Comment", &rule.comment);
}

fn condition(fields: &mut ObjectWriter<'_>, condition: &AppConditionV1) {
    if !condition.labels.is_empty() {
        fields.name("Labels").object(|labels| {
            for (name, values) in &condition.labels {
                labels.key(name).texts(values);
            }
        });
    }
    if !condition.addresses.is_empty() {
        fields.name("Addresses").array(&condition.addresses, |json, network| json.plain(network));
    }
    for (field, names) in [("Apps", &condition.apps), ("Nodes", &condition.nodes)] {
        if !names.is_empty() {
            fields.name(field).texts(names);
        }
    }
    if let Some(share) = condition.basis_points {
        fields.name("Percent").float(f64::from(share) / 100.0);
    }
}

pub(super) fn tag_summary(fields: &mut ObjectWriter<'_>, tag: &TagSummary) {
    fields.text("Name", &tag.name);
    author(fields, &tag.author, tag.time_ms);
    fields.text("Comment", &tag.comment);
}

pub(super) fn tag(fields: &mut ObjectWriter<'_>, tag: &AppTagV1) {
    fields.text("Name", &tag.name);
    author(fields, &tag.author, tag.time_ms);
    fields.text("Comment", &tag.comment);
    objects(fields.name("Files"), &tag.releases, |fields, (file, release)| {
        file_name(fields, file);
        fields.number("Release", *release);
    });
}

pub(super) fn subscriber(
    fields: &mut ObjectWriter<'_>,
    (listed, doubt): &(ListedClient, Option<ClientDoubt>),
) {
    let subscriber = &listed.subscriber;
    let (client, file) = (&subscriber.client, subscriber.files.first());
    fields.text("ID", &client.id);
    fields.text("App", &client.app);
    fields.name("Labels").object(|labels| {
        for (name, value) in &client.labels {
            labels.key(name).text(value);
        }
    });
    fields.text("Address", &client.address.map(|it| it.to_string()).unwrap_or_default());
    fields.text("Node", &client.node);
    fields.text("Protocol", &subscriber.protocol);
    fields.number("Release", file.map_or(0, |file| file.release));
    fields.text("Rule", file.map_or("", |file| &*file.rule));
    fields.text("Since", &rfc3339(file.map_or(0, |file| file.since_ms)));
    fields.text("State", listed.state.as_str());
    fields.text_unless_empty("Doubt", doubt.map_or("", ClientDoubt::as_str));
    fields.text_unless_empty("Error", &listed.error);
}

pub(super) fn policy(fields: &mut ObjectWriter<'_>, policy: &AppPolicyV1, approvals: u32) {
    fields.number("KeepReleases", policy.retention.releases_min);
    fields.name("KeepFor").plain(GoDuration::from_millis(policy.retention.age_ms));
    fields.number("MaxReleases", policy.retention.releases_max);
    fields.bool("Secret", policy.secret);
    fields.text("Prefix", &policy.key_prefix);
    fields.number("Approvals", approvals);
}

pub(super) fn data_key(fields: &mut ObjectWriter<'_>, key: &DataKeySummary) {
    fields.name("ID").plain(key.id);
    fields.text("MasterKey", &key.master_key);
    fields.bool("Active", key.active);
    fields.number("Contents", key.contents);
    fields.text("Time", &rfc3339(key.time_ms));
}
