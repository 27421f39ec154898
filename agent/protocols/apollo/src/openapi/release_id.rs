//! The numbers by which the open API names releases (no I/O).
//!
//! The path of a rollback names nothing but this number. So it has 11 bits of the hash of the app,
//! 26 bits of the hash of the file, and the lowest 16 bits of the release's number. With 53 bits in
//! all, JavaScript can read it.

use model::hash::short_hash;
use model::row::AppFileIdV1;
use sha2::{Digest as _, Sha256};

const APP_BITS: u32 = 11;
const FILE_BITS: u32 = 26;
const NUMBER_BITS: u32 = 16;

/// Identifies a release within an environment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ReleaseId(pub(super) u64);

impl ReleaseId {
    pub(super) fn new(file: &AppFileIdV1, number: u64) -> Self {
        let of_file = hash(&[&*file.app, &*file.name, &*file.variant].join("\n"), FILE_BITS);
        let of_both = (hash(&file.app, APP_BITS) << FILE_BITS) | of_file;
        Self((of_both << NUMBER_BITS) | (number % (1 << NUMBER_BITS)))
    }

    /// Whether the release can belong to this app.
    pub(super) fn fits_app(self, app: &str) -> bool {
        self.0 >> (FILE_BITS + NUMBER_BITS) == hash(app, APP_BITS)
    }

    /// Whether the release can belong to this file.
    pub(super) fn fits_file(self, file: &AppFileIdV1) -> bool {
        Self::new(file, self.0) == self
    }
}

fn hash(text: &str, bits: u32) -> u64 {
    short_hash(Sha256::new_with_prefix(text)) >> (u64::BITS - bits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_leads_back_to_its_file() {
        let file = AppFileIdV1::new("shop", "application.properties");
        let id = ReleaseId::new(&file, 70_000);
        assert!(id.0 < 1 << 53 && id.fits_app("shop") && id.fits_file(&file));
        assert_eq!(ReleaseId::new(&file, 70_001).0, id.0 + 1);
        assert!(
            !id.fits_app("web") && !id.fits_file(&AppFileIdV1 { variant: "eu".into(), ..file })
        );
    }
}
