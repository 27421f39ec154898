//! Finds the cluster and its credentials.

use std::fs;
use std::io::ErrorKind;
use std::path::{MAIN_SEPARATOR, Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cmdline::input;
use kube::Config;
use kube::config::{KubeConfigOptions, Kubeconfig, KubeconfigError};
use model::text::encoding::decode;
use sha2::{Digest as _, Sha256};

/// The API server ends each watch after this time, and so shows that it is alive.
pub(super) const WATCH_SECONDS: u32 = 15;
/// A connection that is silent for longer has failed. It must be less than five seconds above
/// [`WATCH_SECONDS`], because `kube` then starts another watch without reporting an error.
const SILENCE_MAX: Duration = Duration::from_secs(19);
const CONNECT_MAX: Duration = Duration::from_secs(10);
/// Maximum size of a kubeconfig in bytes. One with a thousand clusters and their certificates has half.
const KUBECONFIG_BYTES_MAX: u64 = 16 << 20;
/// Maximum size of a file with a token, a key or certificates, in bytes.
const CREDENTIAL_BYTES_MAX: u64 = 1 << 20;

/// The settings of one cluster, and where they have come from.
#[derive(Clone)]
pub(super) struct ClusterConfig {
    pub(super) config: Config,
    /// The kubeconfigs. There are none for the account of a pod.
    files: Vec<PathBuf>,
    context: Option<String>,
}

impl ClusterConfig {
    /// Reads `KUBECONFIG`, or else `~/.kube/config`, or else the service account of this pod. An empty
    /// `context` stands for the current one.
    #[expect(
        clippy::disallowed_methods,
        reason = "the environment of the command line is read here"
    )]
    pub(super) async fn load(context: &str) -> Result<Self, String> {
        let context = Some(context.to_owned()).filter(|context| !context.is_empty());
        let variable = std::env::var_os("KUBECONFIG").unwrap_or_default();
        let mut files: Vec<PathBuf> =
            std::env::split_paths(&variable).filter(|path| !path.as_os_str().is_empty()).collect();
        if files.is_empty() {
            let usual = std::env::home_dir().unwrap_or_default().join(".kube/config");
            let is_absent = fs::File::open(&usual).is_err_and(|it| {
                matches!(it.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied)
            });
            // A file with a mistake must not lead to the pod's own cluster.
            if is_absent
                && context.is_none()
                && let Ok(config) = Config::incluster()
            {
                return Ok(Self { config: with_limits(config), files, context });
            }
            files.push(usual);
        }
        let loaded = Self::from_files(files, context).await;
        loaded.map_err(|why| {
            format!("cannot use the configuration of Kubernetes: {why}; check KUBECONFIG")
        })
    }

    /// Returns the settings with the credentials that the files have now. It never turns to another
    /// cluster or namespace, also not after `kubectl config use-context`.
    pub(super) async fn reloaded(self) -> Self {
        if self.files.is_empty() || !self.files.iter().all(|path| path.is_file()) {
            return self;
        }
        match Self::from_files(self.files.clone(), self.context.clone()).await {
            Ok(mut new) if new.config.cluster_url == self.config.cluster_url => {
                new.config.default_namespace = self.config.default_namespace;
                new
            }
            _ => self,
        }
    }

    /// Returns a hash of the cluster's certificate authority, or else of its URL. The URL alone would
    /// not do: the pods of most clusters reach their API at the same address.
    pub(super) fn cluster_id(&self) -> String {
        let url = || self.config.cluster_url.to_string().into_bytes();
        let identity = self.config.root_cert.as_ref().map_or_else(url, |roots| roots.concat());
        STANDARD.encode(Sha256::digest(identity))
    }

    async fn from_files(files: Vec<PathBuf>, context: Option<String>) -> Result<Self, String> {
        let mut merged = Kubeconfig::default();
        for path in &files {
            merged = merged.merge(read(path)?).map_err(explain)?;
        }
        let context = context.or_else(|| merged.current_context.clone());
        check_credential_files(&merged, context.as_deref())?;
        let options =
            KubeConfigOptions { context: context.clone(), ..KubeConfigOptions::default() };
        let config = Config::from_custom_kubeconfig(merged, &options).await.map_err(explain)?;
        Ok(Self { config: with_limits(config), files, context })
    }
}

fn with_limits(mut config: Config) -> Config {
    config.connect_timeout = Some(CONNECT_MAX);
    config.read_timeout = Some(SILENCE_MAX);
    config.write_timeout = Some(SILENCE_MAX);
    config.reset_reader_on_write = true;
    // The driver retries, and checks its lock first.
    config.default_retry = false;
    // `kube` is built without proxies, and would refuse to work wherever HTTPS_PROXY is set.
    config.proxy_url = None;
    config
}

/// Reads one kubeconfig. The library's own function has no limit of size.
fn read(path: &Path) -> Result<Kubeconfig, String> {
    let about_file = |why: String| format!("{}: {why}", path.display());
    let bytes = input::file(path, KUBECONFIG_BYTES_MAX).map_err(|it| about_file(it.to_string()))?;
    let text = decode(&bytes).map_err(about_file)?;
    let mut config = Kubeconfig::from_yaml(&text).map_err(|error| about_file(explain(error)))?;
    // Paths are relative to the file that has them. The bare name of a program is searched in PATH.
    let clusters = config.clusters.iter_mut().filter_map(|it| it.cluster.as_mut());
    let mut paths: Vec<&mut String> =
        clusters.filter_map(|it| it.certificate_authority.as_mut()).collect();
    for user in config.auth_infos.iter_mut().filter_map(|it| it.auth_info.as_mut()) {
        let program = user.exec.as_mut().and_then(|exec| exec.command.as_mut());
        paths.extend(program.filter(|program| program.contains(MAIN_SEPARATOR)));
        paths.extend(
            [&mut user.client_certificate, &mut user.client_key, &mut user.token_file]
                .into_iter()
                .flatten(),
        );
    }
    for named in paths {
        *named = path.parent().unwrap_or(path).join(&*named).to_string_lossy().into_owned();
    }
    Ok(config)
}

/// Fails if the context names a file that the library could not read in bounded time and memory.
fn check_credential_files(config: &Kubeconfig, context: Option<&str>) -> Result<(), String> {
    let context = config.contexts.iter().find(|it| Some(&*it.name) == context);
    let Some(context) = context.and_then(|it| it.context.as_ref()) else { return Ok(()) };
    let clusters = config.clusters.iter().filter(|it| it.name == context.cluster);
    let authorities =
        clusters.filter_map(|it| it.cluster.as_ref()).map(|it| &it.certificate_authority);
    let users = config.auth_infos.iter().filter(|it| Some(&it.name) == context.user.as_ref());
    let users = users.filter_map(|it| it.auth_info.as_ref());
    let of_user = users.flat_map(|it| [&it.client_certificate, &it.client_key, &it.token_file]);
    for path in authorities.chain(of_user).flatten() {
        if fs::metadata(path).is_ok_and(|it| !it.is_file() || it.len() > CREDENTIAL_BYTES_MAX) {
            return Err(format!("{path} must be a file with at most {CREDENTIAL_BYTES_MAX} bytes"));
        }
    }
    Ok(())
}

fn explain(error: KubeconfigError) -> String {
    match error {
        // The parser's text quotes lines of the file, which can contain a token.
        KubeconfigError::Parse(error) => match error.location() {
            Some(location) => format!("line {} is not valid", location.line()),
            None => "it is not valid".to_owned(),
        },
        KubeconfigError::LoadContext(_) => "it has no such context".to_owned(),
        error => error.to_string(),
    }
}
