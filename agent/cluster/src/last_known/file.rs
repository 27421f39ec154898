//! The file with the stored answers, `last-known.redb`. The README describes its format.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use model::rpc::Body;
use redb::{Database, ReadableDatabase as _, ReadableTable as _, TableDefinition};

use super::answer_records::{AnswerRecords, ListBase, decode_answer, differences_key};
use super::erasure::HandledErasures;
use super::stored_answers::AnswerInfo;
use super::values::AnswerEdit;
use crate::record::{decode, encode};

const META: TableDefinition<&str, &[u8]> = TableDefinition::new("meta");
const ANSWERS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("answers");
const INFOS: TableDefinition<&[u8], &[u8]> = TableDefinition::new("infos");

/// Value of `format` in the table `meta`.
const FORMAT: &[u8] = b"muster last-known 1";

/// Key of the [`HandledErasures`] in the table `meta`.
const ERASURES: &str = "erasures";

/// Size of redb's cache. It is small, because each answer is read only once.
const CACHE_BYTES: usize = 1 << 20;

/// The key of a stored answer, and what is known about the answer.
type StoredInfo = (Arc<[u8]>, AnswerInfo);

/// Gets the key and the record of an answer, and decides what a copy has of it.
type RecordEdit<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> AnswerEdit<Vec<u8>>;

/// Gets the key and the record of an answer.
type RecordVisit<'a> = &'a mut dyn FnMut(&[u8], &[u8]);

/// Changes that are written together.
#[derive(Debug, Default)]
pub(super) struct AnswerFileEdits {
    /// Keys to delete, after everything else was written.
    pub(super) removed: Vec<Arc<[u8]>>,
    pub(super) answers: Vec<(Arc<[u8]>, AnswerRecords)>,
    pub(super) infos: Vec<StoredInfo>,
    /// It is only written together with other changes.
    pub(super) erasures: HandledErasures,
}

impl AnswerFileEdits {
    pub(super) fn is_empty(&self) -> bool {
        self.removed.is_empty() && self.answers.is_empty() && self.infos.is_empty()
    }
}

/// The file. Its functions block the thread.
///
/// Everything in it can be requested from the servers again. So a damaged file is replaced by an
/// empty one, and a failed write has no further consequences.
#[derive(Debug)]
pub(super) struct AnswerFile {
    path: PathBuf,
    /// `None` before the file is opened, and after a failure.
    database: Mutex<Option<Arc<Database>>>,
    /// The bases of the long lists that this process has written, by the keys of their answers.
    bases: Mutex<BTreeMap<Arc<[u8]>, ListBase>>,
}

impl AnswerFile {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, database: Mutex::default(), bases: Mutex::default() }
    }

    pub(super) fn exists(&self) -> bool {
        self.path.exists()
    }

    /// Opens or creates the file. Returns the information about all stored answers, without their
    /// rows.
    pub(super) fn open(&self) -> Result<Vec<StoredInfo>, redb::Error> {
        // A crash may have left a copy.
        _ = std::fs::remove_file(self.draft_path());

        // redb may panic on a damaged file.
        let damage = match rt::panic_as_error(|| self.load()) {
            Ok(Ok(infos)) => return Ok(infos),
            Ok(Err(cause)) if !is_damage(&cause) => return Err(cause),
            Ok(Err(cause)) => cause.to_string(),
            Err(panic) => panic,
        };
        metrics::counter!("muster.last_known.damaged").increment(1);
        tracing::warn!(path = %self.path.display(), %damage,
            "the file with the last known answers of the servers is damaged; replacing it");
        std::fs::remove_file(&self.path)?;
        self.load()
    }

    fn load(&self) -> Result<Vec<StoredInfo>, redb::Error> {
        let database = connect(&self.path)?;
        let read = database.begin_read()?;
        let format = match read.open_table(META) {
            Ok(meta) => meta.get("format")?.map(|found| found.value() == FORMAT),
            Err(redb::TableError::TableDoesNotExist(_)) => None,
            Err(cause) => return Err(cause.into()),
        };
        let infos = match format {
            Some(true) => {
                let infos = read.open_table(INFOS)?;
                let decoded = infos.iter()?.map(|row| {
                    let (key, info) = row?;
                    let info = decode(info.value()).map_err(redb::Error::Corrupted)?;
                    Ok((Arc::<[u8]>::from(key.value()), info))
                });
                decoded.collect::<Result<_, redb::Error>>()?
            }
            Some(false) => {
                return Err(redb::Error::Corrupted("the file has another format".to_owned()));
            }
            None => {
                drop(read);
                create_tables(&database)?;
                Vec::new()
            }
        };
        *rt::lock(&self.database) = Some(database);
        Ok(infos)
    }

    /// Writes all changes in one transaction. After a failure, the next call opens the file again.
    pub(super) fn write(&self, changes: &AnswerFileEdits) -> Result<(), redb::Error> {
        let written = rt::panic_as_error(|| put(&*self.connected()?, changes));
        let written = written.unwrap_or_else(|panic| Err(redb::Error::Corrupted(panic)));
        if written.is_ok() {
            self.note_bases(changes);
        } else {
            *rt::lock(&self.database) = None;
            rt::lock(&self.bases).clear();
        }
        written
    }

    /// Returns the base that the file has for an answer, unless that must be written again.
    pub(super) fn base_of(&self, key: &[u8]) -> Option<ListBase> {
        rt::lock(&self.bases).get(key).cloned()
    }

    fn note_bases(&self, written: &AnswerFileEdits) {
        let mut bases = rt::lock(&self.bases);
        for (key, records) in &written.answers {
            match &records.differences {
                Some((base, _)) => bases.insert(Arc::clone(key), base.clone()),
                None => bases.remove(key),
            };
        }
        for key in &written.removed {
            bases.remove(key);
        }
        bases.retain(|_, base| base.is_in_use());
    }

    /// Replaces the file by a copy of its answers, which has nothing of earlier ones.
    pub(super) fn replace_by_copy(
        &self,
        edit: RecordEdit<'_>,
        erasures: &HandledErasures,
    ) -> Result<(), redb::Error> {
        let draft = self.draft_path();
        let replaced = rt::panic_as_error(|| {
            let old = self.connected()?;
            // An existing file would be opened with its contents.
            _ = std::fs::remove_file(&draft);
            copy(&old, &*connect(&draft)?, edit, erasures)?;
            drop(old);

            // Windows cannot replace an open file. Readers wait for the lock meanwhile.
            let mut database = rt::lock(&self.database);
            *database = None;
            let renamed = rt::os::rename(&draft, &self.path);
            *database = Some(connect(&self.path)?);
            Ok(renamed?)
        });

        _ = std::fs::remove_file(&draft);
        replaced.unwrap_or_else(|panic| Err(redb::Error::Corrupted(panic)))
    }

    /// Visits all answers.
    pub(super) fn for_each_record(&self, visit: RecordVisit<'_>) -> Result<(), redb::Error> {
        let visited = rt::panic_as_error(|| {
            let database = self.connected()?;
            let answers = database.begin_read()?.open_table(ANSWERS)?;
            for row in answers.iter()? {
                let (key, record) = row?;
                visit(key.value(), record.value());
            }
            Ok(())
        });
        visited.unwrap_or_else(|panic| Err(redb::Error::Corrupted(panic)))
    }

    /// Returns what the last write has recorded. `None` if the previous release has made it.
    pub(super) fn handled_erasures(&self) -> Option<HandledErasures> {
        let database = rt::lock(&self.database).clone()?;
        let read = || {
            let meta = database.begin_read().ok()?.open_table(META).ok()?;
            let record = meta.get(ERASURES).ok()??;
            decode(record.value()).ok()
        };
        rt::panic_as_error(read).ok()?
    }

    /// Returns the open database, and opens it again after a failure.
    fn connected(&self) -> Result<Arc<Database>, redb::Error> {
        let mut open = rt::lock(&self.database);
        if let Some(database) = &*open {
            return Ok(Arc::clone(database));
        }

        let database = connect(&self.path)?;
        create_tables(&database)?;
        Ok(Arc::clone(open.insert(database)))
    }

    fn draft_path(&self) -> PathBuf {
        self.path.with_added_extension("tmp")
    }

    /// Returns the rows of an answer. `None` if they cannot be read.
    pub(super) fn read(&self, key: &[u8]) -> Option<Body> {
        let database = rt::lock(&self.database).clone()?;
        let read = || -> Result<Option<Body>, redb::Error> {
            let answers = database.begin_read()?.open_table(ANSWERS)?;
            let Some(body) = answers.get(key)? else { return Ok(None) };
            let differences = answers.get(differences_key(key).as_slice())?;
            let decoded = decode_answer(body.value(), differences.as_ref().map(|it| it.value()));
            decoded.map(Some).map_err(redb::Error::Corrupted)
        };
        let found = rt::panic_as_error(read);
        match found.unwrap_or_else(|panic| Err(redb::Error::Corrupted(panic))) {
            Ok(body) => body,
            Err(cause) => {
                rt::lock(&self.bases).remove(key);
                metrics::counter!("muster.last_known.damaged").increment(1);
                tracing::warn!(path = %self.path.display(), %cause,
                    "cannot read a stored answer of the servers; requests for this data wait for a \
                     server");
                None
            }
        }
    }
}

fn connect(path: &Path) -> Result<Arc<Database>, redb::Error> {
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
    let database = builder.create(path)?;
    // Some file systems have no permissions.
    _ = rt::os::make_private(path);
    Ok(Arc::new(database))
}

fn copy(
    old: &Database,
    new: &Database,
    edit: RecordEdit<'_>,
    erasures: &HandledErasures,
) -> Result<(), redb::Error> {
    create_tables(new)?;
    let read = old.begin_read()?;
    let write = new.begin_write()?;

    {
        let old_infos = read.open_table(INFOS)?;
        let mut answers = write.open_table(ANSWERS)?;
        let mut infos = write.open_table(INFOS)?;
        for row in read.open_table(ANSWERS)?.iter()? {
            let (key, record) = row?;
            match edit(key.value(), record.value()) {
                AnswerEdit::Keep => _ = answers.insert(key.value(), record.value())?,
                AnswerEdit::Replace(edited) => {
                    _ = answers.insert(key.value(), edited.as_slice())?
                }
                AnswerEdit::Remove => continue,
            }
            if let Some(info) = old_infos.get(key.value())? {
                infos.insert(key.value(), info.value())?;
            }
        }
    }
    write.open_table(META)?.insert(ERASURES, encode(erasures).as_slice())?;
    Ok(write.commit()?)
}

fn create_tables(database: &Database) -> Result<(), redb::Error> {
    let write = database.begin_write()?;
    write.open_table(META)?.insert("format", FORMAT)?;
    write.open_table(ANSWERS)?;
    write.open_table(INFOS)?;
    write.commit()?;
    Ok(())
}

fn put(database: &Database, changes: &AnswerFileEdits) -> Result<(), redb::Error> {
    let write = database.begin_write()?;
    {
        let mut answers = write.open_table(ANSWERS)?;
        let mut infos = write.open_table(INFOS)?;
        for (key, AnswerRecords { body, differences, .. }) in &changes.answers {
            if let Some(record) = body {
                answers.insert(&**key, record.as_slice())?;
            }
            match differences {
                Some((_, record)) => {
                    answers.insert(differences_key(key).as_slice(), record.as_slice())?
                }
                None => answers.remove(differences_key(key).as_slice())?,
            };
        }
        for (key, info) in &changes.infos {
            infos.insert(&**key, encode(info).as_slice())?;
        }
        for key in &changes.removed {
            answers.remove(&**key)?;
            answers.remove(differences_key(key).as_slice())?;
            infos.remove(&**key)?;
        }
    }
    write.open_table(META)?.insert(ERASURES, encode(&changes.erasures).as_slice())?;
    write.commit()?;
    Ok(())
}

/// Whether the file is damaged or has another format, as opposed to a problem of the disk or the
/// system.
fn is_damage(cause: &redb::Error) -> bool {
    match cause {
        redb::Error::Corrupted(_)
        | redb::Error::UpgradeRequired(_)
        | redb::Error::RepairAborted
        | redb::Error::TableDoesNotExist(_)
        | redb::Error::TableTypeMismatch { .. }
        | redb::Error::TableIsMultimap(_) => true,
        redb::Error::Io(cause) => {
            matches!(cause.kind(), ErrorKind::InvalidData | ErrorKind::UnexpectedEof)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests;
