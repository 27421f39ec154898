//! Finds the file that a path of the open API names.

use std::collections::BTreeSet;

use model::Name;
use model::appconfig::{AppRead, AppReply, FileSummary};
use model::row::AppFileIdV1;

use super::call::{OpenApiCall, unexpected};
use crate::error::{ApolloError, ApolloResult};
use crate::names;

/// The end of the name of a branch, after the name of its cluster.
const BRANCH_SUFFIX: &str = "@branch";

/// The files and drafts of an app, as far as the token may see them.
pub(super) struct AppInventory {
    pub(super) app: Name,
    pub(super) rows: Vec<FileSummary>,
}

impl AppInventory {
    pub(super) async fn read(call: &OpenApiCall<'_>, app: &str) -> ApolloResult<Self> {
        let (app, limit) = (names::app(app)?, u32::MAX);
        let list =
            AppRead::List { app: app.clone(), variant: None, deleted: false, after: None, limit };
        match call.ask(list.into()).await? {
            AppReply::List(rows) => Ok(Self { app, rows }),
            _ => Err(unexpected()),
        }
    }

    /// Like [`AppInventory::read`], but fails unless the app has this cluster.
    pub(super) async fn with_cluster(
        call: &OpenApiCall<'_>,
        app: &str,
        cluster: &str,
    ) -> ApolloResult<Self> {
        let inventory = Self::read(call, app).await?;
        if inventory.clusters().contains(cluster) {
            return Ok(inventory);
        }
        if !inventory.rows.is_empty() {
            return Err(ApolloError::not_found(format!("cluster not found for name:{cluster}")));
        }
        // This read fails if the list is only empty because the token lacks a permission.
        call.file(&AppFileIdV1::new(app, names::APPLICATION)).await?;
        Err(ApolloError::not_found(format!("app not found for appId:{app}")))
    }

    /// Returns the clusters; none if the app does not exist.
    pub(super) fn clusters(&self) -> BTreeSet<&str> {
        let variants = self.rows.iter().map(|row| &*row.id.variant);
        variants
            .map(|it| if it.contains('@') { "default" } else { names::cluster(it) })
            .chain(self.rows.first().map(|_| "default"))
            .collect()
    }

    /// Returns the files that are namespaces. Each exists in all clusters.
    pub(super) fn files(&self) -> BTreeSet<&str> {
        let all = self.rows.iter().map(|row| &*row.id.name).chain([names::APPLICATION]);
        all.filter(|name| names::is_namespace(name)).collect()
    }

    /// Returns the app's spelling of the name of a file.
    pub(super) fn find(&self, name: &str) -> Option<&str> {
        let found = self.files().into_iter().filter(|own| own.eq_ignore_ascii_case(name));
        found.min_by_key(|own| *own != name)
    }

    pub(super) fn location(&self, name: &str, cluster: &str) -> NamespaceLocation {
        let (app, variant) = (Name::clone(&self.app), names::variant(cluster));
        let files = self.rows.iter().filter(|row| &*row.id.name == name);
        let mut views = files.filter_map(|row| row.file.as_ref());
        NamespaceLocation {
            file: AppFileIdV1 { app, name: name.into(), variant },
            is_branch: false,
            is_public: views.clone().any(|view| view.file.public),
            is_secret: views.any(|view| view.file.secret),
        }
    }
}

/// A namespace in one cluster, or its branch.
#[derive(Debug, Clone)]
pub(super) struct NamespaceLocation {
    /// The file that clients get.
    pub(super) file: AppFileIdV1,
    pub(super) is_branch: bool,
    /// Whether the app has published the namespace as a public one, in any cluster.
    pub(super) is_public: bool,
    /// Whether the namespace is secret in any cluster.
    pub(super) is_secret: bool,
}

impl NamespaceLocation {
    /// Finds a namespace of the app, or a public one whose values the app can replace. `cluster` can
    /// be the name of a branch.
    pub(super) async fn find(
        call: &OpenApiCall<'_>,
        app: &str,
        cluster: &str,
        namespace: &str,
    ) -> ApolloResult<Self> {
        let (name, parent) = (names::file(namespace)?, cluster.strip_suffix(BRANCH_SUFFIX));
        let cluster = parent.unwrap_or(cluster);
        let inventory = AppInventory::with_cluster(call, app, cluster).await?;
        let location = match inventory.find(&name) {
            Some(own) => inventory.location(own, cluster),
            None => match public_file(call, &inventory.app, name).await? {
                Some(public) => inventory.location(&public.name, cluster),
                None => {
                    return Err(ApolloError::not_found(format!(
                        "namespace not found: {namespace}"
                    )));
                }
            },
        };
        Ok(Self { is_branch: parent.is_some(), ..location })
    }

    /// Returns the name of the cluster or the branch.
    pub(super) fn cluster(&self) -> String {
        let suffix = if self.is_branch { BRANCH_SUFFIX } else { "" };
        [names::cluster(&self.file.variant), suffix].concat()
    }

    /// Returns the draft that has the items.
    pub(super) fn draft(&self) -> AppFileIdV1 {
        AppFileIdV1 { variant: names::variant(&self.cluster()), ..self.file.clone() }
    }

    pub(super) fn main(&self) -> Self {
        Self { is_branch: false, ..self.clone() }
    }

    pub(super) fn branch(&self) -> Self {
        Self { is_branch: true, ..self.clone() }
    }

    pub(super) fn named_branch(&self, name: &str) -> ApolloResult<Self> {
        let branch = Some(self.branch()).filter(|branch| branch.cluster() == name);
        branch.ok_or_else(no_branch)
    }
}

pub(super) fn no_branch() -> ApolloError {
    ApolloError::not_found("the namespace has no such branch")
}

/// Returns a public file with this name that another app has published for the cluster `default`.
pub(super) async fn public_file(
    call: &OpenApiCall<'_>,
    app: &Name,
    name: Name,
) -> ApolloResult<Option<AppFileIdV1>> {
    let read = AppRead::Layers { app: Name::clone(app), name, variants: vec![Name::default()] };
    let AppReply::Files(views) = call.ask(read.into()).await? else { return Err(unexpected()) };
    let found = views
        .iter()
        .find(|view| view.file.id.app != *app && view.file.public && !view.file.deleted);
    Ok(found.map(|view| view.file.id.clone()))
}
