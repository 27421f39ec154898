//! Reads certificates and private keys from PEM files.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use model::text::encoding::decode;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::SigningKey;

use crate::error::TlsError;
use crate::provider::provider;
use crate::settings::Settings;

/// Largest file that is read, in bytes. All authorities of an operating system take about 250 KiB.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// Maximum number of files and folders in a directory of authorities.
const FILES_MAX: usize = 1_000;

/// Reads the authorities that the settings name, each with its file. As in Consul, `ca_path` is only
/// used without `ca_file`, and includes its sub-folders.
pub(crate) fn authorities(
    settings: &Settings,
) -> Result<Vec<(CertificateDer<'static>, PathBuf)>, TlsError> {
    let files = match (&settings.ca_file, &settings.ca_path) {
        (Some(file), _) => vec![file.clone()],
        (None, Some(directory)) => files_in(directory)?,
        (None, None) => Vec::new(),
    };
    let mut found = Vec::new();
    for path in files {
        found.extend(certificates(&path)?.into_iter().map(|one| (one, path.clone())));
    }
    Ok(found)
}

/// Returns all files in a directory and its sub-folders. Fails if there is none.
fn files_in(directory: &Path) -> Result<Vec<PathBuf>, TlsError> {
    let (mut files, mut folders, mut seen) = (Vec::new(), vec![directory.to_owned()], 0);
    while let Some(folder) = folders.pop() {
        let failed = |cause| TlsError::Read { path: folder.clone(), cause };
        for entry in fs::read_dir(&folder).map_err(failed)? {
            let entry = entry.map_err(failed)?;
            seen += 1;
            if seen > FILES_MAX {
                let cause = format!("it contains more than {FILES_MAX} files");
                return Err(TlsError::Unusable { path: directory.to_owned(), cause });
            }
            // Do not follow links to folders, which could form a circle.
            if entry.file_type().map_err(failed)?.is_dir() {
                folders.push(entry.path());
            } else if entry.path().is_file() {
                files.push(entry.path());
            }
        }
    }
    if files.is_empty() {
        return Err(TlsError::Pem { path: directory.to_owned(), wanted: "certificate" });
    }
    files.sort();
    Ok(files)
}

/// Reads all certificates of a file. Fails if there is none.
pub(crate) fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(path)?).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(_) => Err(TlsError::Pem { path: path.to_owned(), wanted: "certificate" }),
        Err(cause) => Err(damaged(path, &cause)),
    }
}

/// Reads the first private key of a file.
pub(crate) fn signing_key(path: &Path) -> Result<Arc<dyn SigningKey>, TlsError> {
    provider().key_provider.load_private_key(private_key(path)?).map_err(|_| TlsError::Unusable {
        path: path.to_owned(),
        cause: "the key is damaged or not supported; supported are RSA with 2048 to 8192 bits, \
                ECDSA with P-256, P-384 or P-521, and Ed25519"
            .to_owned(),
    })
}

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let bytes = read(path)?;
    match PrivateKeyDer::from_pem_slice(&bytes) {
        Ok(key) => Ok(key),
        // `ENCRYPTED PRIVATE KEY` and `Proc-Type: 4,ENCRYPTED` are the two formats of keys with a
        // password.
        Err(_) if bytes.windows(9).any(|part| part == b"ENCRYPTED") => Err(TlsError::Unusable {
            path: path.to_owned(),
            cause: "the key has a password; remove the password with `openssl pkey`".to_owned(),
        }),
        Err(pem::Error::NoItemsFound) => {
            Err(TlsError::Pem { path: path.to_owned(), wanted: "private key" })
        }
        Err(cause) => Err(damaged(path, &cause)),
    }
}

/// Describes an error without the damaged text, which may be part of a private key.
fn damaged(path: &Path, cause: &pem::Error) -> TlsError {
    let cause = match cause {
        pem::Error::MissingSectionEnd { .. } => "the line with END is missing",
        pem::Error::IllegalSectionStart { .. } => "a line with BEGIN is damaged",
        _ => "its text is damaged",
    };
    TlsError::Unusable { path: path.to_owned(), cause: cause.to_owned() }
}

fn read(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    let read: io::Result<_> =
        File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match read {
        Ok(length) if length as u64 > FILE_BYTES_MAX => Err(TlsError::Unusable {
            path: path.to_owned(),
            cause: format!("it has more than {FILE_BYTES_MAX} bytes"),
        }),
        // Decode the text, because some Windows editors save PEM files in UTF-16.
        Ok(_) => Ok(decode(&bytes).map(|text| text.as_bytes().to_vec()).unwrap_or(bytes)),
        Err(cause) => Err(TlsError::Read { path: path.to_owned(), cause }),
    }
}
