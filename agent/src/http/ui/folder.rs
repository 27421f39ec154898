//! Files of the web UI in a folder of the operator (`ui_config.dir`).

use std::io;
use std::path::{Component, Path};

use bytes::Bytes;

/// Maximum size of a file, in bytes. A larger one is not served.
const FILE_BYTES_MAX: u64 = 32 << 20;

/// Reads a file of the folder. Returns `None` if there is no such file, if it is too large, or if
/// it is outside the folder.
pub(super) async fn read(dir: &Path, name: &str) -> Option<Bytes> {
    if !rt::os::is_literal_path(name) {
        return None;
    }
    match read_below(dir, Path::new(name)).await {
        Ok(file) => file,
        Err(error) => {
            let is_missing =
                matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory);
            if !is_missing {
                tracing::warn!(name, %error,
                    "cannot read a file of the web UI; treating it as missing");
            }
            None
        }
    }
}

async fn read_below(dir: &Path, name: &Path) -> io::Result<Option<Bytes>> {
    if !name.components().all(|part| matches!(part, Component::Normal(_))) {
        return Ok(None);
    }
    // Resolve symbolic links, because they could lead out of the folder.
    let dir = tokio::fs::canonicalize(dir).await?;
    let path = tokio::fs::canonicalize(dir.join(name)).await?;
    if !path.starts_with(&dir) {
        return Ok(None);
    }
    let file = tokio::fs::metadata(&path).await?;
    if !file.is_file() || file.len() > FILE_BYTES_MAX {
        return Ok(None);
    }
    Ok(Some(tokio::fs::read(&path).await?.into()))
}
