//! One publication for all clients of a datacenter.

use archives::FileName;
use client::ApiResponse;
use cmdline::{CommandResult, Failure, out};
use reqwest::Method;

use super::api::{self, AppConfigApi, QueryParams};
use super::arguments::ContentArgument;
use super::wait::AwaitedClients;
use super::{display, secret};

/// The flags that become parameters of the request.
const PARAMETERS: [&str; 7] = ["cas", "type", "description", "labels", "public", "secret", "force"];

/// What becomes the next release of a file.
#[derive(Clone, Copy)]
pub(super) enum Publication<'a> {
    Content(&'a ContentArgument),
    Draft { revision: u64, deletes: bool },
}

/// What a publication or a rollout has done to a datacenter. A failure does not tell: clients can
/// refuse a release that exists, and a write can lose its response.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum PublicationEffect {
    #[default]
    Unchanged,
    Uncertain,
    Changed,
}

impl Publication<'_> {
    /// Lets the servers check permissions, format, `-cas` and approvals, without a change. Returns
    /// whether the file would get a new release.
    pub(super) fn would_change(self, api: &AppConfigApi, file: &FileName) -> Result<bool, Failure> {
        let response = self.request(api, file, &[("dry-run", "")])?;
        Ok(api.outcome(response, file, &self.label(file))?["Changed"] == true)
    }

    /// Publishes, and with `-wait` waits for the clients. Sets `effect` also if it fails.
    pub(super) fn send(
        self,
        api: &AppConfigApi,
        file: &FileName,
        effect: &mut PublicationEffect,
    ) -> CommandResult {
        let awaited = api.given.is("wait").then(|| AwaitedClients::note(api, file)).transpose()?;

        *effect = PublicationEffect::Uncertain;
        let response = self.request(api, file, &[])?;
        if api::is_refusal(&response) {
            *effect = PublicationEffect::Unchanged;
        }
        let outcome = api.outcome(response, file, &self.label(file))?;
        *effect = match outcome["Changed"] == true {
            true => PublicationEffect::Changed,
            false => PublicationEffect::Unchanged,
        };

        let deletes = matches!(self, Self::Draft { deletes: true, .. });
        let done = if deletes { "Deleted" } else { "Published" };
        display::outcome(file, &outcome, &format!("{done} {file}"));
        if api.given.is("secret") {
            // The release exists, also if the token may not read the history.
            if let Err(Failure::Message(error)) = secret::offer_removal(api, file) {
                out::error(format!("warning: earlier releases may be unencrypted: {error}"));
            }
        }
        awaited.map_or(Ok(()), |awaited| awaited.wait(api, file))
    }

    fn request(
        self,
        api: &AppConfigApi,
        file: &FileName,
        further: &QueryParams,
    ) -> Result<ApiResponse, Failure> {
        let (revision, body) = match self {
            Self::Content(content) => (None, content.bytes.clone()),
            Self::Draft { revision, .. } => (Some(revision.to_string()), Vec::new()),
        };

        let mut query = api.flags(&PARAMETERS);
        query.extend(revision.as_deref().map(|revision| ("draft", revision)));
        query.extend(further);
        api.call_file(Method::PUT, ("file", file), &query, Some(body))
    }

    /// Returns the name under which the problems of the content are shown.
    fn label(self, file: &FileName) -> String {
        match self {
            Self::Content(content) => content.label(file),
            Self::Draft { .. } => file.to_string(),
        }
    }
}
