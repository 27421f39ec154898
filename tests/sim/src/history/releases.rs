//! The releases of configuration files that clients were told about. None of them may ever be lost
//! or get another content.

use std::collections::BTreeMap;

use bytes::Bytes;
use model::appconfig::{AppRead, AppReply, ContentBody, ReleaseSelector};
use model::row::AppFileIdV1;
use model::rpc::Body;
use state::State;

/// A client's knowledge of the content of a release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum KnownContent {
    /// The client has published or read these bytes.
    Bytes(Bytes),
    /// The client has rolled the file back to the release with this number.
    CopyOf(u64),
}

/// Everything that clients were told about releases.
#[derive(Default)]
pub(crate) struct Releases {
    /// By file and number of the release. Has each claim once.
    known: BTreeMap<(AppFileIdV1, u64), Vec<KnownContent>>,
    /// The highest acknowledged release of each file.
    acknowledged: BTreeMap<AppFileIdV1, u64>,
}

impl Releases {
    /// Records a release that a client has read.
    pub(crate) fn see(&mut self, file: &AppFileIdV1, number: u64, content: KnownContent) {
        let known = self.known.entry((file.clone(), number)).or_default();
        if !known.contains(&content) {
            known.push(content);
        }
    }

    /// Records a release that a client has created.
    pub(crate) fn acknowledge(&mut self, file: &AppFileIdV1, number: u64, content: KnownContent) {
        self.see(file, number, content);
        let highest = self.acknowledged.entry(file.clone()).or_default();
        *highest = number.max(*highest);
    }

    /// Returns the highest acknowledged release of each file.
    pub(crate) fn acknowledged(&self) -> BTreeMap<AppFileIdV1, u64> {
        self.acknowledged.clone()
    }

    /// Checks that the final state has each release with the content that clients know.
    pub(super) fn judge(&self, state: &State) -> Result<(), String> {
        for ((file, number), claims) in &self.known {
            let stored = content(state, file, *number);
            for claim in claims {
                let wanted = match claim {
                    KnownContent::Bytes(bytes) => Some(bytes.clone()),
                    KnownContent::CopyOf(source) => content(state, file, *source),
                };
                if stored.is_none() || stored != wanted {
                    return Err(format!(
                        "a release is lost: release {number} of {file} was {claim:?}, and is now \
                         {stored:?}"
                    ));
                }
            }
        }
        Ok(())
    }
}

fn content(state: &State, file: &AppFileIdV1, number: u64) -> Option<Bytes> {
    let read = AppRead::Release(file.clone(), ReleaseSelector::Number(number));
    let found = state::query(state, model::DEFAULT_NAMESPACE, &read.into())?;
    let Body::AppConfig(reply) = found.body else { return None };
    let AppReply::Release(Some((_, release))) = *reply else { return None };
    let ContentBody::Plain(text) = release.content.body else { return None };
    Some(text.0)
}
