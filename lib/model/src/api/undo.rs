//! The JSON of undo: what can be taken back, the versions of a key, snapshots, and reports.

use super::json::{Json, ObjectWriter};
use crate::LogIndex;
use crate::text::date::rfc3339;
use crate::undo::{
    KeyGaps, KeyVersions, SnapshotList, UndoItemV1, UndoOverview, UndoReportV1, UndoRoom,
};

/// Encodes what can be taken back.
pub fn overview(overview: &UndoOverview) -> Vec<u8> {
    Json::build_object(|fields| {
        fields.bool("Enabled", overview.is_enabled);
        fields.name("Events").array(&overview.events, |json, event| {
            json.object(|fields| {
                fields.number("Index", event.index.0);
                time(fields, "Time", Some(event.wall_ms));
                fields.text("Kind", event.kind.name());
                fields.text("Namespace", &event.namespace);
                fields.name("Prefix").bytes_as_text(&event.prefix);
                fields.number("DeletedKeys", event.deleted_keys);
                fields.number("WrittenKeys", event.written_keys - event.deleted_acl_objects());
                fields.number("DeletedACLObjects", event.deleted_acl_objects());
                fields.bool("Available", !overview.unavailable.contains(&event.index));
            });
        });

        time(fields, "KeysSince", overview.is_enabled.then_some(overview.keys_since_ms));
        fields.name("ShorterHistories").array(
            &overview.shorter_histories,
            |json, (name, since_ms)| {
                json.object(|fields| {
                    fields.text("Namespace", name);
                    time(fields, "Since", Some(*since_ms));
                });
            },
        );
        time(fields, "FilesSince", overview.is_enabled.then_some(overview.files_since_ms));
        time(fields, "SnapshotsSince", overview.snapshots_since_ms);
        fields.name("Unreachable").texts(&overview.unreachable);

        fields.bool("HasData", overview.has_data);
        fields.bool("LacksRoom", overview.lacks_room);
        fields.name("Servers").array(&overview.servers, |json, id| json.plain(id));
    })
}

/// Encodes whether a deletion could be taken back.
pub fn room(room: UndoRoom) -> Vec<u8> {
    Json::build_object(|fields| fields.bool("LacksRoom", room.is_lacking))
}

/// Encodes the keys whose history is shorter than that of their namespace.
pub fn gaps(gaps: &KeyGaps) -> Vec<u8> {
    Json::build_object(|fields| {
        fields.name("Gaps").array(&gaps.newest, |json, gap| {
            json.object(|fields| {
                fields.text("Namespace", &gap.namespace);
                fields.name("Key").bytes_as_text(&gap.key);
                fields.bool("Prefix", gap.is_prefix);
                time(fields, "Since", Some(gap.since_ms));
            });
        });
        fields.number("Count", gaps.count);
    })
}

/// Encodes the versions of a key.
pub fn versions(found: &KeyVersions) -> Vec<u8> {
    Json::build_object(|fields| {
        fields.name("Versions").array(&found.versions, |json, version| {
            json.object(|fields| {
                fields.number("Index", version.index.0);
                time(fields, "Time", version.wall_ms);
                fields.bool("Deleted", version.row.is_none());
                fields.number("Flags", version.row.as_ref().map_or(0, |row| row.flags));
                fields
                    .name("Value")
                    .base64_or_null(version.row.as_ref().map_or(&[], |row| &row.value));
            });
        });
        fields.bool("More", found.has_more);
        time(fields, "Since", found.since_ms);
    })
}

/// Encodes the scheduled snapshots of all servers.
pub fn snapshots(list: &SnapshotList) -> Vec<u8> {
    Json::build_object(|fields| {
        fields.name("Snapshots").array(&list.snapshots, |json, (snapshot, servers)| {
            json.object(|fields| {
                fields.text("Name", &snapshot.name);
                time(fields, "Time", Some(snapshot.wall_ms));
                fields.number("Index", snapshot.index.0);
                fields.number("Bytes", snapshot.bytes);
                fields.text("Origin", snapshot.origin.name());
                fields.name("Servers").texts(servers);
            });
        });
        fields.name("Unreachable").texts(&list.unreachable);
    })
}

/// Encodes a report. `index` is that of its log entry; a preview has none.
pub fn report(index: Option<LogIndex>, report: &UndoReportV1) -> Vec<u8> {
    Json::build_object(|fields| {
        fields.number("Index", index.map_or(0, |index| index.0));
        fields.name("Counts").array(&report.counts, |json, counted| {
            json.object(|fields| {
                fields.text("Kind", counted.kind.name());
                fields.text("Effect", counted.effect.name());
                fields.bool("Skipped", counted.effect.is_skipped());
                fields.number("Count", counted.count);
            });
        });
        fields.name("Changed").array(&report.changed, item);
        fields.name("Skipped").array(&report.skipped, item);
    })
}

fn item(json: &mut Json, item: &UndoItemV1) {
    json.object(|fields| {
        fields.text("Kind", item.kind.name());
        fields.text("Effect", item.effect.name());
        fields.name("Name").bytes_as_text(&item.name);
    });
}

fn time(fields: &mut ObjectWriter<'_>, name: &str, wall_ms: Option<u64>) {
    match wall_ms {
        Some(wall_ms) => fields.text(name, &rfc3339(wall_ms)),
        None => fields.name(name).null(),
    }
}
