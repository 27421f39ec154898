//! Saves drafts, and publishes them. The content that a client of Polaris creates or updates is the
//! draft of the file, so others can approve it before the client publishes it.

use adapter::{Sender, if_namespace_exists};
use model::appconfig::{
    AppAttributesV1, AppChangeV1, AppRead, AppReply, AppWrite, DraftView, FileEditV1, FileView,
    PlainText,
};
use model::hash::md5_text;
use model::row::AppFileIdV1;
use model::rpc::RpcError;

use super::{file_id, not_found, response, text_of};
use crate::call::Call;
use crate::error::{Code, PolarisError, PolarisResult};
use crate::messages::{FileResponse, PublishRequest, ReleaseRequest, SaveRequest, text};

/// A file that a client changes.
struct EditedFile {
    call: Call,
    sender: Sender,
    id: AppFileIdV1,
}

pub(crate) async fn create(call: Call, request: SaveRequest) -> PolarisResult<FileResponse> {
    let file = EditedFile::new(call, &request.namespace, &request.group, &request.name)?;
    if file.draft().await?.is_some() || file.current().await?.is_some() {
        return Err(PolarisError::new(Code::Exists, format!("file {} exists already", file.id)));
    }
    file.edit(save(request, None, Some(0))).await
}

pub(crate) async fn update(call: Call, request: SaveRequest) -> PolarisResult<FileResponse> {
    let file = EditedFile::new(call, &request.namespace, &request.group, &request.name)?;
    let base = file.current().await?.map(|view| view.file.current);
    match file.draft().await? {
        None if base.is_none() => Err(not_found(&file.id)),
        // Saving would end the approvals, so a program that repeats its steps could never publish.
        Some(draft)
            if base.is_none_or(|base| base == draft.base)
                && (draft.content.secret || request.encrypted != Some(true))
                && text_of(&draft.content).is_ok_and(|own| own == text(&request.content)) =>
        {
            Ok(response(Code::Success, None))
        }
        _ => file.edit(save(request, base, None)).await,
    }
}

/// Publishes the draft. Without one, the file has its newest content already.
pub(crate) async fn release(call: Call, request: ReleaseRequest) -> PolarisResult<FileResponse> {
    let file = EditedFile::new(call, &request.namespace, &request.group, &request.name)?;
    let Some(DraftView { revision, .. }) = file.draft().await? else {
        file.current().await?.ok_or_else(|| not_found(&file.id))?;
        return Ok(response(Code::Success, None));
    };
    let (content, attributes, cas) = (None, AppAttributesV1::default(), None);
    file.edit(FileEditV1::PublishDraft { revision, content, attributes, force: false, cas }).await
}

/// Publishes a content without a draft.
pub(crate) async fn at_once(call: Call, request: PublishRequest) -> PolarisResult<FileResponse> {
    let file = EditedFile::new(call, &request.namespace, &request.group, &request.name)?;
    let cas = match text(&request.md5) {
        "" => None,
        md5 => Some(match file.current().await? {
            None => 0,
            Some(view) if md5_text(text_of(&view.current.content)?.as_bytes()) == md5 => {
                view.file.current
            }
            Some(_) => {
                let text = format!("file {} has another MD5 sum", file.id);
                return Err(PolarisError::new(Code::Conflict, text));
            }
        }),
    };
    let content = PlainText(request.content.unwrap_or_default().into());
    let secret = request.encrypted.filter(|is_encrypted| *is_encrypted);
    let attributes = AppAttributesV1 { secret, ..AppAttributesV1::default() };
    file.edit(FileEditV1::Publish { content, attributes, import: false, force: false, cas }).await
}

fn save(request: SaveRequest, base: Option<u64>, cas: Option<u64>) -> FileEditV1<PlainText> {
    let content = PlainText(request.content.unwrap_or_default().into());
    let secret = request.encrypted == Some(true);
    FileEditV1::SaveDraft { content, format: None, secret, base, cas }
}

impl EditedFile {
    fn new(
        call: Call,
        namespace: &Option<String>,
        group: &Option<String>,
        name: &Option<String>,
    ) -> PolarisResult<Self> {
        Ok(Self { sender: call.sender(text(namespace))?, id: file_id(group, name)?, call })
    }

    /// Reads the file from the leader. Returns `None` if it is missing or deleted.
    async fn current(&self) -> Result<Option<FileView>, RpcError> {
        Ok(match self.read(AppRead::File(self.id.clone())).await? {
            Some(AppReply::File(view)) => view.filter(|view| !view.file.deleted),
            _ => None,
        })
    }

    async fn draft(&self) -> Result<Option<DraftView>, RpcError> {
        Ok(match self.read(AppRead::Draft(self.id.clone())).await? {
            Some(AppReply::Draft(draft)) => draft,
            _ => None,
        })
    }

    async fn read(&self, read: AppRead) -> Result<Option<AppReply>, RpcError> {
        let body = if_namespace_exists(self.call.ask(&self.sender, read.into()).await)?;
        body.map(AppReply::try_from).transpose()
    }

    async fn edit(&self, edit: FileEditV1<PlainText>) -> PolarisResult<FileResponse> {
        let changes = vec![AppChangeV1::File(self.id.clone(), edit)];
        // Polaris does not check contents against their formats.
        let write = AppWrite { ignore_problems: true, ..AppWrite::new(changes) };
        let send = || self.call.ask(&self.sender, write.clone().into());
        self.call.write_creating(&self.sender, send).await?;
        Ok(response(Code::Success, None))
    }
}
