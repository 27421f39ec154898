//! Reads the directory of an existing cluster, to which `init -primary` adds a datacenter.

use std::path::Path;

use model::text::encoding;

use super::acl_setup::AclSetup;
use super::cluster::{ADMIN, CLIENTS, PrimaryDatacenter};
use super::config::{CA_FILE, CONFIG_FILE};
use super::folders::{CA_KEY_FILE, MANAGEMENT_FILE, SETUP_FILE};
use crate::config_file::ConfigBlock;
use crate::console::input;
use crate::offline::certificates::CertificateWithKey;

impl PrimaryDatacenter {
    pub(super) fn read(dir: &Path) -> Result<Self, String> {
        let (admin, file) = (dir.join(ADMIN), dir.join(CLIENTS).join(CONFIG_FILE));
        let shown = file.display().to_string();
        let (settings, _) = ConfigBlock::of_file(&shown, &text(&file)?)?;
        let setting = |name: &str| {
            let value = settings.value()[name].as_str().map(str::to_owned);
            value.ok_or_else(|| format!("{shown} has no setting {name}"))
        };
        let name = setting("datacenter")?;
        if let Some(primary) = setting("primary_datacenter").ok().filter(|other| *other != name) {
            return Err(format!(
                "{name} is not the primary datacenter; name the directory of {primary}"
            ));
        }
        Ok(Self {
            name,
            servers: AclSetup::read(&admin.join(SETUP_FILE), "primary")?.servers,
            gossip_key: setting("encrypt")?,
            management_token: text(&admin.join(MANAGEMENT_FILE))?.trim().to_owned(),
            authority: CertificateWithKey {
                certificate: text(&admin.join(CA_FILE))?,
                key: text(&admin.join(CA_KEY_FILE))?,
            },
        })
    }
}

fn text(path: &Path) -> Result<String, String> {
    let fail = |why: String| {
        format!("cannot read {}: {why}; -primary names a directory that init wrote", path.display())
    };
    let bytes = input::file(path, input::BYTES_MAX).map_err(|error| fail(error.to_string()))?;
    Ok(encoding::decode(&bytes).map_err(fail)?.into_owned())
}
