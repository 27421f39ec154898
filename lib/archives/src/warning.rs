//! What an import leaves out.

use std::fmt;

/// A part of an export that is not imported. The texts are paths or names of files.
#[derive(Debug, PartialEq, Eq)]
pub enum ImportWarning {
    /// A link, a device or the like.
    Irregular(String),
    /// A file that is not in the folder of an app.
    NoApp(String),
    /// A hidden file or a backup that the export does not list.
    Unlisted(String),
    /// A file that the metadata of Nacos lists, but that the export lacks.
    Missing(String),
    /// A namespace of Apollo that its clients never get.
    Empty(String),
    /// An export of Apollo does not say which namespaces are public.
    AllPrivate,
}

impl fmt::Display for ImportWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Irregular(path) => write!(f, "skipped {path}: it is no regular file"),
            Self::NoApp(path) => {
                write!(f, "skipped {path}: it is not in the folder of an app; see -app")
            }
            Self::Unlisted(path) => {
                write!(f, "skipped {path}: it is imported only if .muster.json lists it")
            }
            Self::Missing(path) => {
                write!(
                    f,
                    "skipped the entry {path} of .metadata.yml: no file has exactly this path"
                )
            }
            Self::Empty(file) => write!(f, "skipped {file}: it is empty"),
            Self::AllPrivate => f.write_str(
                "the export does not say which namespaces are public, so all become private; \
                 see muster appconfig publish -public",
            ),
        }
    }
}
