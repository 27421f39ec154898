//! `/configs` and `/configfiles`: the released values of a namespace.

use std::sync::Mutex;

use adapter::Sender;
use adapter::http::{
    HeaderValue, HttpParams, HttpResponse, StatusCode, empty, header, response, text,
};
use bytes::Bytes;
use cluster::appconfig::HeldRelease;
use formats::properties::write_property;
use model::LogIndex;
use model::appconfig::ContentBody;
use model::row::AppFormatV1;
use rt::{BoundedCache, MemoryShare};
use serde_json::{Map, Value};

use crate::document::ParsedFile;
use crate::error::{ApolloError, ApolloResult, JSON};
use crate::layers::{NamespaceQuery, ReleasedFile, release_key};
use crate::names;
use crate::reader::{FileReader, bytes_of};

/// The form of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResponseForm {
    /// The values in JSON, with the release key.
    Config,
    /// Only the values in JSON.
    Json,
    /// The values as a properties file.
    Properties,
    /// The file itself, or its values if it is a properties file.
    Raw,
}

/// The hash of each layer's content with whether it has properties, and whether the result is JSON.
type CacheKey = (Vec<([u8; 32], bool)>, bool);

/// Encoded values. All clients that get the same contents share them.
pub(crate) struct ValueCache(Mutex<BoundedCache<CacheKey, Bytes>>);

impl Default for ValueCache {
    fn default() -> Self {
        Self(Mutex::new(BoundedCache::new("apollo_values", MemoryShare(64))))
    }
}

/// A request for the values of a namespace.
pub(crate) struct ConfigRequest<'a> {
    pub(crate) reader: &'a FileReader,
    pub(crate) cache: &'a ValueCache,
    pub(crate) sender: &'a Sender,
    pub(crate) query: &'a HttpParams,
}

impl ConfigRequest<'_> {
    pub(crate) async fn answer(
        &self,
        form: ResponseForm,
        [app, cluster, namespace]: [&str; 3],
    ) -> ApolloResult<HttpResponse> {
        let asked = NamespaceQuery::new(app, cluster, self.query.filled("dataCenter"), namespace)?;
        let announced = self.query.filled("messages").map_or(LogIndex::ZERO, newest_message);
        let answer = self.reader.files(self.sender, &asked, announced).await?;
        let client = self.reader.client(self.sender, &asked.app, self.query);
        let mut layers = asked.layers(answer.files(), &client);
        // The public file of another app must not cost the client its own values.
        if layers.get(1).is_some_and(|it| matches!(it.release.content.body, ContentBody::Hidden(_)))
        {
            layers.truncate(1);
        }
        let Some(first) = layers.first().copied() else {
            return Err(ApolloError::not_found(format!(
                "Could not load configurations with appId: {app}, clusterName: {cluster}, \
                 namespace: {namespace}"
            )));
        };
        // A token that may not read a secret must not get it from the cache either.
        for content in layers.iter().map(|layer| &layer.release.content) {
            if content.secret && content.body != ContentBody::Omitted {
                bytes_of(content)?;
            }
        }
        let response =
            self.respond(form, &asked, [app, cluster, namespace], first, &layers).await?;

        let context = &self.reader.context;
        let releases =
            layers.iter().map(|it| (&it.view.file.id, HeldRelease::of((it.release, it.rule))));
        let client = context.file_client(self.sender, client);
        context.agent.cluster.files.subscribers.on_read(&client, releases);
        Ok(response)
    }

    /// Returns the values of `layers`, which begin with `first`, unless the client has them already.
    async fn respond(
        &self,
        form: ResponseForm,
        asked: &NamespaceQuery,
        [app, cluster, namespace]: [&str; 3],
        first: ReleasedFile<'_>,
        layers: &[ReleasedFile<'_>],
    ) -> ApolloResult<HttpResponse> {
        let content_type = match first.release.info.format {
            AppFormatV1::Properties => None,
            AppFormatV1::Json => Some(JSON),
            AppFormatV1::Yaml => Some("application/yaml;charset=UTF-8"),
            AppFormatV1::Xml => Some("application/xml;charset=UTF-8"),
            AppFormatV1::Text | AppFormatV1::Toml => Some("text/plain;charset=UTF-8"),
        };
        Ok(match (form, content_type) {
            (ResponseForm::Raw, Some(content_type)) => {
                let mut raw =
                    response(StatusCode::OK, content_type, self.document(first).await?.text);
                // A browser would run the scripts in an XML file.
                let policy = HeaderValue::from_static("sandbox");
                raw.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
                raw
            }
            (ResponseForm::Raw | ResponseForm::Properties, _) => {
                text(StatusCode::OK, self.values(layers, false).await?)
            }
            (ResponseForm::Json, _) => {
                response(StatusCode::OK, JSON, self.values(layers, true).await?)
            }
            (ResponseForm::Config, _) => {
                let key = release_key(layers);
                // Some clients do not escape the plus sign between two keys.
                if self.query.get("releaseKey").is_some_and(|own| own.replace(' ', "+") == key) {
                    return Ok(empty(StatusCode::NOT_MODIFIED));
                }
                let id = &first.view.file.id;
                let used = if id.app.eq_ignore_ascii_case(&asked.app) {
                    names::cluster(&id.variant)
                } else {
                    cluster
                };
                let head = format!(
                    r#"{{"appId":"{app}","cluster":{},"namespaceName":{},"releaseKey":"{key}","configurations":"#,
                    Value::from(used),
                    Value::from(namespace),
                );
                let values = self.values(layers, true).await?;
                response(StatusCode::OK, JSON, [head.as_bytes(), &values[..], &b"}"[..]].concat())
            }
        })
    }

    async fn document(&self, layer: ReleasedFile<'_>) -> ApolloResult<ParsedFile> {
        let content = Box::pin(self.reader.content(self.sender, layer)).await?;
        ParsedFile::parse(layer.release.info.format, &content).map_err(|error| {
            ApolloError::new(error.status, format!("{}: {}", layer.view.file.id, error.message))
        })
    }

    /// Returns the values of all layers as JSON, or else as properties. Earlier layers win.
    async fn values(&self, layers: &[ReleasedFile<'_>], as_json: bool) -> ApolloResult<Bytes> {
        let mut key: CacheKey = (Vec::new(), as_json);
        for ReleasedFile { release, .. } in layers {
            key.0.push((release.content.hash, release.info.format == AppFormatV1::Properties));
        }
        // Last known answers lack the hashes of some secrets.
        let has_hashes = key.0.iter().all(|(hash, _)| *hash != [0; 32]);
        if let Some(values) = rt::lock(&self.cache.0).get(&key).cloned() {
            return Ok(values);
        }
        let mut all = Map::new();
        for (place, layer) in layers.iter().enumerate().rev() {
            match self.document(*layer).await {
                Err(error) if place > 0 && error.status == StatusCode::UNPROCESSABLE_ENTITY => {
                    let file = &layer.view.file.id;
                    tracing::warn!(%file, "ignoring a malformed public file");
                }
                document => document?.add_to(&mut all),
            }
        }
        let values =
            Bytes::from(if as_json { Value::Object(all).to_string() } else { lines(&all) });
        if has_hashes {
            let bytes = size_of_val(&*key.0) + values.len();
            rt::lock(&self.cache.0).put(key, values.clone(), bytes);
        }
        Ok(values)
    }
}

fn lines(values: &Map<String, Value>) -> String {
    let mut text = String::new();
    for (key, value) in values {
        write_property(&mut text, key, value.as_str().unwrap_or_default(), true);
    }
    text
}

/// Returns the highest id in the messages that the client got with its notifications.
fn newest_message(messages: &str) -> LogIndex {
    let messages: Value = serde_json::from_str(messages).unwrap_or_default();
    let ids = messages["details"].as_object().into_iter().flat_map(Map::values);
    LogIndex(ids.filter_map(Value::as_u64).max().unwrap_or(0))
}
