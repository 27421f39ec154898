//! The keys that encrypt secret files. The state only stores them, and counts their uses.

use std::sync::Arc;

use bytes::Bytes;
use model::Name;
use model::appconfig::{AppRejectionV1, WrappedKeyV1};
use model::row::AppDataKeyV1;

use super::{AppEditor, EditResult};

impl AppEditor<'_, '_> {
    pub(super) fn add_data_key(&mut self, key: &WrappedKeyV1) -> EditResult {
        let previous = self.tables().data_keys().next_back().map(|row| AppDataKeyV1::clone(row));
        if let Some(previous) = previous {
            let id = previous.id;
            if key.id <= id {
                return Err(AppRejectionV1::DataKeysChanged);
            }
            self.store_data_key(AppDataKeyV1 { active: false, ..previous });
            self.remove_unused_data_key(Some(id));
        }
        self.store_data_key(AppDataKeyV1 {
            id: key.id,
            wrapped: Bytes::copy_from_slice(&key.wrapped),
            master_key: Name::clone(&key.master_key),
            active: true,
            encryptions: 0,
            time_ms: self.wall_ms,
            create_index: self.context.index,
            modify_index: self.context.index,
        });
        Ok(())
    }

    pub(super) fn rewrap_data_key(&mut self, key: &WrappedKeyV1) {
        let Some(old) = self.tables().data_key(key.id) else { return };
        if old.wrapped != key.wrapped || old.master_key != key.master_key {
            let wrapped = Bytes::copy_from_slice(&key.wrapped);
            let master_key = Name::clone(&key.master_key);
            let row = AppDataKeyV1 { wrapped, master_key, ..**old };
            self.store_data_key(row);
        }
    }

    /// Counts new content that is encrypted with this key. Fails if the key was removed after the
    /// leader had used it.
    pub(super) fn count_encryption(&mut self, id: u32) -> EditResult {
        let old = self.tables().data_key(id).ok_or(AppRejectionV1::DataKeysChanged)?;
        let encryptions = old.encryptions.saturating_add(1);
        let row = AppDataKeyV1 { encryptions, ..AppDataKeyV1::clone(old) };
        self.store_data_key(row);
        Ok(())
    }

    /// Removes a key if it is neither active nor needed by any content.
    pub(super) fn remove_unused_data_key(&mut self, id: Option<u32>) {
        let Some(id) = id else { return };
        let tables = self.tables();
        if tables.data_key(id).is_some_and(|key| !key.active) && tables.data_key_users(id) == 0 {
            let before = self.tables_mut().set_data_key(id, None);
            self.context.changed(before, None);
        }
    }

    pub(super) fn store_data_key(&mut self, key: AppDataKeyV1) {
        let row = Arc::new(AppDataKeyV1 { modify_index: self.context.index, ..key });
        let before = self.tables_mut().set_data_key(row.id, Some(Arc::clone(&row)));
        self.context.changed(before, Some(row));
    }
}
