//! A request of the open API, with its access to the servers.

use adapter::Sender;
use adapter::http::{HttpParams, HttpRequest};
use model::Name;
use model::appconfig::{
    AppChangeV1, AppRead, AppReply, AppWrite, DraftView, FileEditV1, FileView, PlainText,
    ReleaseSelector, ReleaseView,
};
use model::row::{AppFileIdV1, AppFormatV1};
use model::rpc::{Body, Op, RpcError};
use serde_json::Value;

use super::environment;
use crate::error::{ApolloError, ApolloResult};
use crate::reader::{FileReader, bytes_of};

/// The name under which lists show the only environment, unless the setting `envs` names others.
const USUAL_ENV: &str = "DEV";

/// A change of one file.
pub(super) type FileChange = (AppFileIdV1, FileEditV1<PlainText>);

/// A request in one environment.
#[derive(Clone)]
pub(super) struct OpenApiCall<'a> {
    pub(super) reader: &'a FileReader,
    pub(super) sender: Sender,
    pub(super) request: &'a HttpRequest,
    pub(super) query: &'a HttpParams,
    pub(super) body: &'a Value,
    /// The environment that the path names, if the setting `envs` does not keep environments apart.
    pub(super) unmapped_env: Option<&'a str>,
}

impl<'a> OpenApiCall<'a> {
    /// Returns the request in each environment, with the environment's name.
    pub(super) fn in_all_envs(&self) -> Vec<(&'a str, Self)> {
        let reader: &'a FileReader = self.reader;
        let mut all = Vec::new();
        for (env, namespace) in reader.context.settings.text_map("envs") {
            let namespace = namespace.to_ascii_lowercase().into();
            let sender = Sender { namespace, ..self.sender.clone() };
            all.push((env, Self { sender, ..self.clone() }));
        }
        if all.is_empty() {
            all.push((USUAL_ENV, self.clone()));
        }
        all
    }

    /// Returns the request in one environment. Without the setting `envs`, any name is accepted until
    /// the request writes; see [`environment`].
    pub(super) fn in_env(&self, env: &'a str) -> ApolloResult<Self> {
        if self.reader.context.settings.text_map("envs").is_empty() {
            return Ok(Self { unmapped_env: Some(env), ..self.clone() });
        }
        let found = self.in_all_envs().into_iter().find(|(name, _)| name.eq_ignore_ascii_case(env));
        let unknown = || ApolloError::invalid("the setting apollo.envs lacks this environment");
        found.map(|(_, call)| call).ok_or_else(unknown)
    }

    /// Returns a text of the body; empty if it is missing.
    pub(super) fn text(&self, field: &str) -> &'a str {
        let body: &'a Value = self.body;
        body[field].as_str().unwrap_or_default()
    }

    /// Returns a text of the body that must not be empty.
    pub(super) fn required(&self, field: &str) -> ApolloResult<&'a str> {
        let text = Some(self.text(field)).filter(|text| !text.is_empty());
        text.ok_or_else(|| ApolloError::invalid(format!("{field} must be a text and not be empty")))
    }

    pub(super) async fn ask(&self, op: Op) -> ApolloResult<AppReply> {
        match self.reader.context.ask(&self.sender, op).await?.body {
            Body::AppConfig(reply) => Ok(*reply),
            _ => Err(unexpected()),
        }
    }

    /// Returns a file, unless it is missing or deleted.
    pub(super) async fn file(&self, id: &AppFileIdV1) -> ApolloResult<Option<FileView>> {
        match self.ask(AppRead::File(id.clone()).into()).await? {
            AppReply::File(view) => Ok(view.filter(|view| !view.file.deleted)),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn release(
        &self,
        id: &AppFileIdV1,
        selector: ReleaseSelector,
    ) -> ApolloResult<Option<ReleaseView>> {
        match self.ask(AppRead::Release(id.clone(), selector).into()).await? {
            AppReply::Release(found) => Ok(found.map(|(_, release)| release)),
            _ => Err(unexpected()),
        }
    }

    /// Returns a draft. A token that may not read drafts sees none.
    pub(super) async fn draft(&self, id: &AppFileIdV1) -> ApolloResult<Option<DraftView>> {
        match self.ask(AppRead::Draft(id.clone()).into()).await {
            Ok(AppReply::Draft(draft)) => Ok(draft),
            Ok(_) => Err(unexpected()),
            Err(error) if error.is_denied() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the JSON with which a namespace was created; `null` if there is none.
    pub(super) async fn declaration(&self, app: &Name, name: &str) -> ApolloResult<Value> {
        let draft = self.draft(&declaration_id(app, name)).await?;
        let bytes = draft.and_then(|draft| bytes_of(&draft.content).ok());
        Ok(bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default())
    }

    /// Applies all changes or none. Returns the release and the revision of the draft that the first
    /// file has afterwards.
    pub(super) async fn write(
        &self,
        mut changes: Vec<FileChange>,
        comment: &str,
    ) -> ApolloResult<(u64, u64)> {
        if let Some((env, (file, _))) = self.unmapped_env.zip(changes.first()) {
            let claim = environment::claim(self, file, env).await?;
            changes.extend(claim);
        }

        let is_draft = |edit: &FileEditV1<PlainText>| matches!(edit, FileEditV1::SaveDraft { .. });
        let released = changes.iter().find(|(_, edit)| !is_draft(edit)).map(|(id, _)| id.clone());
        let changes = changes.into_iter().map(|(id, edit)| AppChangeV1::File(id, edit)).collect();
        let write = AppWrite { comment: comment.into(), ..AppWrite::new(changes) };
        let reply = self.reader.context.ask(&self.sender, write.into()).await?;
        if let Some(file) = released {
            self.reader.on_write(file, reply.meta.index);
        }
        if let Body::AppConfig(reply) = &reply.body
            && let AppReply::Written { outcome, .. } = &**reply
            && let Some(first) = outcome.files.first()
        {
            return Ok((first.release, first.draft_revision));
        }
        Err(unexpected())
    }
}

/// Returns the draft that says how a namespace was created.
pub(super) fn declaration_id(app: &Name, name: &str) -> AppFileIdV1 {
    AppFileIdV1 { app: Name::clone(app), name: name.into(), variant: "@declared".into() }
}

/// Returns the change that creates a draft, which must not exist yet.
pub(super) fn new_draft(id: AppFileIdV1, format: AppFormatV1, text: String) -> FileChange {
    let (content, format) = (PlainText(text.into()), Some(format));
    (id, FileEditV1::SaveDraft { content, format, secret: false, base: None, cas: Some(0) })
}

pub(super) fn unexpected() -> ApolloError {
    RpcError::unexpected_reply().into()
}
