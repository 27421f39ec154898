//! Lists a template as a subscriber of the configuration files that it reads.

use std::collections::HashMap;
use std::sync::Arc;

use cluster::appconfig::{FileSubscribers, HeldRelease, SubscriberGuard};
use model::appconfig::AppClient;
use model::{DEFAULT_NAMESPACE, Name};
use template::{AppFileOrigin, DataAnswer, DataRequest, KnownAnswers};

/// The error of a template that has no output. The real cause can quote other data, which readers of
/// the list may not be allowed to see.
pub(super) const NOT_RENDERED: &str = "the template cannot be rendered; see the log of its agent";

/// The entries of one template in the list of subscribers.
pub(super) struct TemplateListing {
    subscribers: Arc<FileSubscribers>,
    client: AppClient,
    files: HashMap<DataRequest, ListedRead>,
}

struct ListedRead {
    namespace: Name,
    guard: SubscriberGuard,
    /// The release in the last rendering; `None` if the file could not be read.
    rendered: Option<HeldRelease>,
}

impl TemplateListing {
    pub(super) fn new(subscribers: &Arc<FileSubscribers>, client: &AppClient) -> Self {
        Self { subscribers: Arc::clone(subscribers), client: client.clone(), files: HashMap::new() }
    }

    /// Notes the releases in the answers with which a rendering begins. If the template's token chooses
    /// the namespace of a file, only an answer with a content tells which one that is.
    pub(super) fn on_rendering(&mut self, answers: &KnownAnswers, token_chooses_namespace: bool) {
        for (read, answer) in answers {
            let DataRequest::AppFile { file, namespace } = read else { continue };
            let origin = match answer {
                DataAnswer::AppFile(Some(found)) => found.origin.as_ref(),
                _ => None,
            };

            let known = self.files.get(read).map(|listed| &listed.namespace);
            let namespace = match origin.map(|it| &it.namespace).or(known) {
                Some(namespace) => Name::clone(namespace),
                None if !namespace.is_empty() => Name::clone(namespace),
                None if token_chooses_namespace => continue,
                None => DEFAULT_NAMESPACE.into(),
            };
            if known != Some(&namespace) {
                let mut guard =
                    self.subscribers.enlist_template(self.client.clone(), Name::clone(&namespace));
                guard.add(file);
                self.files.insert(read.clone(), ListedRead { namespace, guard, rendered: None });
            }
            if let Some(listed) = self.files.get_mut(read) {
                listed.rendered = origin.map(held_release);
            }
        }
    }

    /// Records how the last rendering has ended. Without an error, its file is installed and reloaded.
    pub(super) fn on_finished(
        &mut self,
        error: Option<&str>,
        is_read: impl Fn(&DataRequest) -> bool,
    ) {
        self.files.retain(|read, _| is_read(read));
        for (read, ListedRead { guard, rendered, .. }) in &mut self.files {
            if let (DataRequest::AppFile { file, .. }, Some(held), None) = (read, rendered, error) {
                guard.confirm(file, held.clone());
            }
            guard.set_error(error.unwrap_or_default());
        }
    }
}

fn held_release(origin: &AppFileOrigin) -> HeldRelease {
    HeldRelease { number: origin.release, hash: Some(origin.hash), rule: Name::clone(&origin.rule) }
}
