//! `migrate -from=nacos://…`: copies the configuration files of a Nacos server, and mirrors its
//! instances.

mod client;

use std::sync::mpsc;
use std::thread;

use model::appconfig::limits::TEXT_BYTES_MAX;
use model::row::{AppFileIdV1, AppFormatV1};
use model::{DEFAULT_NAMESPACE, Name};
use reqwest::Method;
use serde_json::{Map, Value, json};

use self::client::{NAME, NacosClient, SourceNamespace, api_url};
use super::cluster::Cluster;
use super::fields::text;
use super::inventory::Omission;
use super::mirror::InstanceSource;
use super::plan::Difference;
use super::source::{Mode, Source, SourceAddress};
use super::{compare, copy, write};
use crate::cli::client::path;
use crate::cli::console::flags::ParsedArgs;
use crate::cli::console::out;
use crate::cli::{CommandResult, Failure};

pub(super) const SOURCE: Source = Source { scheme: "nacos", port: 8848, run };

/// A namespace of Nacos, and the namespace of Muster that gets its data.
type NamespacePair = (SourceNamespace, Name);

fn run(given: &ParsedArgs, address: &SourceAddress, mode: Mode) -> CommandResult {
    let muster = Cluster::target(&given.with("namespace", DEFAULT_NAMESPACE))?;
    let mut nacos = NacosClient::connect(given, address)?;
    let pairs = namespaces(given, &mut nacos)?;
    let mut copier = FileCopy { mode, total: 0, lines: Vec::new(), omissions: Vec::new() };
    for (source, name) in &pairs {
        let files = nacos.files(&source.id)?;
        let exists = &**name == DEFAULT_NAMESPACE
            || muster.find::<Value>(&path("/v1/namespace", name), &[])?.is_some();
        let creates = !exists && matches!(mode, Mode::Copy | Mode::Follow);
        if creates {
            create_namespace(&muster, source, name)?;
        }
        let target = (exists || creates).then(|| Cluster::target(&given.with("namespace", name)));
        let target = target.transpose()?;
        for file in &files {
            copier.file(target.as_ref(), name, file)?;
        }
    }
    let FileCopy { total, mut lines, mut omissions, .. } = copier;
    if mode == Mode::Compare {
        lines.extend(omissions.iter().map(Omission::line));
        return compare::report(lines);
    }
    let written = lines.len();
    if mode == Mode::DryRun {
        out::lines(lines);
    }
    copy::summary_for(NAME, "Files", total, written, mode == Mode::DryRun);
    let what = "history, beta and tag releases, and users";
    omissions.push(Omission::note(what, "only the current content of each file is copied"));
    let errors = copy::report(&omissions);
    if mode == Mode::Follow { follow(given, address, pairs) } else { copy::verdict(errors) }
}

/// Returns all namespaces, or the one that the flags select.
fn namespaces(given: &ParsedArgs, nacos: &mut NacosClient) -> Result<Vec<NamespacePair>, Failure> {
    let (id, target) = (given.get("from-nacos-namespace"), given.get("namespace"));
    let sources = match (id, target) {
        (None, None) => nacos.namespaces()?,
        _ => vec![SourceNamespace { id: id.unwrap_or_default().to_owned(), ..Default::default() }],
    };
    let mut pairs: Vec<NamespacePair> = Vec::new();
    for mut source in sources {
        let own = ::nacos::namespace_name(&source.id);
        // Before version 3, Nacos finds the files of `public` only under the empty id.
        if own.is_none() && id.is_some() {
            source.id.clear();
        }
        let chosen = target.map(|name| Name::from(name.to_ascii_lowercase()));
        let name = chosen.or(own).unwrap_or(DEFAULT_NAMESPACE.into());
        if pairs.iter().any(|(_, other)| *other == name) {
            let text = format!(
                "two namespaces of Nacos would become {name}; move them one by one with \
                 -from-nacos-namespace and -namespace"
            );
            return Err(text.into());
        }
        pairs.push((source, name));
    }
    Ok(pairs)
}

fn create_namespace(muster: &Cluster, source: &SourceNamespace, name: &str) -> CommandResult {
    let settings = ::nacos::namespace_settings(&source.id, &source.title, &source.description);
    let settings = settings.unwrap_or_default();
    let meta = settings.meta.iter().map(|(key, value)| (key.to_string(), Value::from(&**value)));
    let body = json!({"Name": name, "Description": &*settings.description,
        "Meta": meta.collect::<Map<_, _>>()});
    muster.write(Method::PUT, "/v1/namespace", &body)?;
    out::line(format!("Created the namespace {name}"));
    Ok(())
}

/// The files that were compared so far.
struct FileCopy {
    mode: Mode,
    total: usize,
    /// One line for each file that was written, or would be.
    lines: Vec<String>,
    omissions: Vec<Omission>,
}

impl FileCopy {
    /// Compares a file, and writes it if the mode says so. Without a `target`, its namespace does
    /// not exist.
    fn file(&mut self, target: Option<&Cluster>, namespace: &str, file: &Value) -> CommandResult {
        self.total += 1;
        let id = AppFileIdV1::new(text(file, "group"), text(file, "dataId"));
        let (what, content) = (format!("file {id} in {namespace}"), text(file, "content"));
        let mut problem = id.validate().err();
        if !text(file, "encryptedDataKey").is_empty() {
            problem = Some("it is encrypted; publish it again with its client".to_owned());
        }
        if let Some(why) = problem {
            self.omissions.push(Omission::error(what, why));
            return Ok(());
        }
        // `-follow` is restarted while programs move, and must not undo what they have published or
        // deleted. So it looks for the history, which deleted files have too.
        let route = if self.mode == Mode::Follow { "history" } else { "file" };
        let location = path(&format!("/v1/appconfig/{route}"), &id.path());
        let present = target.map(|target| target.find_bytes(&location)).transpose()?.flatten();
        let (verb, difference) = match present {
            None => ("create", Difference::OnlyInSource),
            Some(present) if present == content.as_bytes() || self.mode == Mode::Follow => {
                return Ok(());
            }
            Some(_) => ("update", Difference::Fields(vec!["content".to_owned()])),
        };
        if let (Some(target), Mode::Copy | Mode::Follow) = (target, self.mode)
            && let Some(why) = write::refusal(target.write_bytes(
                Method::PUT,
                "/v1/appconfig/batch",
                &[("import", ""), ("force", ""), ("comment", "Copied from Nacos")],
                json!({"Files": [batch_entry(&id, file)]}).to_string().into_bytes(),
            ))?
        {
            self.omissions.push(Omission::error(what, why));
            return Ok(());
        }
        self.lines.push(match self.mode {
            Mode::Compare => difference.line_for(NAME, &what),
            _ => format!("{verb} {what}"),
        });
        Ok(())
    }
}

fn batch_entry(id: &AppFileIdV1, file: &Value) -> Value {
    // Nacos reports `text` if no type was chosen, and then the name says more.
    let format = AppFormatV1::parse(text(file, "type")).filter(|it| *it != AppFormatV1::Text);
    let description = file["desc"].as_str().filter(|it| (1..=TEXT_BYTES_MAX).contains(&it.len()));
    json!({"App": &*id.app, "Name": &*id.name, "Content": file["content"],
        "Format": format.map(AppFormatV1::as_str), "Description": description,
        "Secret": id.name.starts_with("cipher-").then_some(true)})
}

/// Mirrors each namespace on a thread of its own, until a signal or until one of them cannot begin.
fn follow(given: &ParsedArgs, address: &SourceAddress, pairs: Vec<NamespacePair>) -> CommandResult {
    let (report, results) = mpsc::sync_channel(1);
    for (source, name) in pairs {
        let (given, address) = (given.with("namespace", &name), address.clone());
        let report = report.clone();
        let mirror = move || -> CommandResult {
            let mut nacos = NacosClient::connect(&given, &address)?;
            let read = &mut || nacos.instances(&source.id);
            let origin = api_url(&address);
            InstanceSource { scheme: SOURCE.scheme, origin: &origin, read }.follow(&given)
        };
        let thread = thread::Builder::new().name("instances".to_owned());
        let started = thread.spawn(move || drop(report.send(mirror())));
        started.map_err(|error| format!("cannot start a thread: {error}"))?;
    }
    drop(report);
    results.recv().unwrap_or(Ok(()))
}
