//! Shares the secrets of one Vault between templates. Equal requests get the same secret, so that a
//! certificate in one file fits the key in another.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use rt::{Clock, Tasks};
use template::{DataAnswer, VaultAnswer, VaultOperation, VaultRequest};
use tokio::sync::watch;

use super::secret::SecretKeeper;
use super::token::{self, TokenUpdates};
use crate::config::VaultClientSettings;

/// A secret is kept for at least this time after a template has asked for it. During a reload, all
/// reads end and begin again.
const UNUSED_TIME: Duration = Duration::from_secs(120);

const NO_VAULT: &str = "there are no valid settings for Vault; set vault.address or VAULT_ADDR";

/// A request, with the template's file if that can have its certificate.
type SecretKey = (VaultRequest, Option<PathBuf>);

struct SharedSecret {
    answers: watch::Sender<Option<VaultAnswer>>,
    /// Whether a template has used the secret at or since the last look.
    was_used: bool,
}

/// The secrets of all templates. It sends nothing before the first request, and stops when it is
/// dropped.
pub struct VaultSession {
    settings: Option<watch::Sender<Arc<VaultClientSettings>>>,
    tokens: OnceLock<TokenUpdates>,
    secrets: Arc<Mutex<HashMap<SecretKey, SharedSecret>>>,
    clock: Clock,
    tasks: Tasks,
}

impl VaultSession {
    /// Creates a session. Without settings, all its requests fail.
    pub fn new(settings: Option<Arc<VaultClientSettings>>, clock: Clock, tasks: &Tasks) -> Self {
        let settings = settings.map(watch::Sender::new);
        Self {
            settings,
            tokens: OnceLock::new(),
            secrets: Arc::default(),
            clock,
            tasks: tasks.child(),
        }
    }

    /// Applies the settings of a reload. Returns false if they are not for this session's Vault.
    pub(crate) fn reload(&self, new: Option<&Arc<VaultClientSettings>>) -> bool {
        let (Some(settings), Some(new)) = (&self.settings, new) else { return false };
        settings.send_if_modified(|old| {
            let is_same = old.address == new.address && old.namespace == new.namespace;
            if is_same {
                *old = Arc::clone(new);
            }
            is_same
        })
    }

    /// Returns the current answer to a request of the template that writes `file`.
    pub async fn answer(&self, request: &VaultRequest, file: Option<&Path>) -> DataAnswer {
        let answer = async { next(&mut self.subscribe(request, file)?).await };
        answer.await.unwrap_or_else(|| DataAnswer::Failed(NO_VAULT.into()))
    }

    /// Reports that answer, and each later one.
    pub(crate) async fn follow(
        &self,
        request: &VaultRequest,
        file: &Path,
        report: &(dyn Fn(DataAnswer) + Sync),
    ) {
        let Some(mut answers) = self.subscribe(request, Some(file)) else {
            return report(DataAnswer::Failed(NO_VAULT.into()));
        };
        while let Some(answer) = next(&mut answers).await {
            report(answer);
        }
    }

    fn subscribe(
        &self,
        request: &VaultRequest,
        file: Option<&Path>,
    ) -> Option<watch::Receiver<Option<VaultAnswer>>> {
        let settings = self.settings.as_ref()?;
        let file = file.filter(|_| request.operation == VaultOperation::Certificate);
        let mut secrets = rt::lock(&self.secrets);
        let entry = secrets.entry((request.clone(), file.map(Path::to_owned)));
        let secret = entry.or_insert_with_key(|key| self.start(key.clone(), settings.subscribe()));
        secret.was_used = true;
        let mut answers = secret.answers.subscribe();
        answers.mark_changed();
        Some(answers)
    }

    fn start(
        &self,
        key: SecretKey,
        settings: watch::Receiver<Arc<VaultClientSettings>>,
    ) -> SharedSecret {
        let start_tokens = || token::start(settings.clone(), self.clock.clone(), &self.tasks);
        let tokens = self.tokens.get_or_init(start_tokens).clone();
        let answers = watch::Sender::new(None);
        let keeper = SecretKeeper {
            request: key.0.clone(),
            settings,
            tokens,
            answers: answers.clone(),
            clock: self.clock.clone(),
        };
        let secrets = Arc::clone(&self.secrets);
        self.tasks.spawn_until_stop("vault-secret", async move {
            tokio::select! {
                () = keeper.run(key.1.as_deref()) => {}
                () = remove_when_unused(&secrets, &key) => {}
            }
        });
        SharedSecret { answers, was_used: true }
    }
}

impl Drop for VaultSession {
    fn drop(&mut self) {
        self.tasks.stop();
    }
}

async fn next(answers: &mut watch::Receiver<Option<VaultAnswer>>) -> Option<DataAnswer> {
    loop {
        answers.changed().await.ok()?;
        if let Some(answer) = &*answers.borrow_and_update() {
            return Some(DataAnswer::Vault(answer.clone()));
        }
    }
}

async fn remove_when_unused(secrets: &Mutex<HashMap<SecretKey, SharedSecret>>, key: &SecretKey) {
    loop {
        tokio::time::sleep(UNUSED_TIME).await;
        let mut secrets = rt::lock(secrets);
        let Some(secret) = secrets.get_mut(key) else { return };
        if !secret.was_used {
            secrets.remove(key);
            return;
        }
        secret.was_used = !secret.answers.is_closed();
    }
}
