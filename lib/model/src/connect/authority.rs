//! Changes of the list of roots, and its public part. The crate `tls` makes the certificates.

use serde::{Deserialize, Serialize};

use crate::id::Name;
use crate::row::{ConnectRootV1, SecretV1, ServiceCaV1, ServiceRootV1};
use crate::rpc::{ConnectRoot, ConnectRoots};

/// Maximum number of trusted roots. A further rotation removes the oldest early.
const ROOTS_MAX: usize = 16;

/// Maximum number of cross-signed certificates in a chain. Verifiers limit the length of chains.
const CROSS_SIGNED_MAX: usize = 4;

/// The public part of a [`ServiceCaV1`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaRoots {
    /// The trusted roots.
    pub trusted: ConnectRoots,
    /// The certificates that follow each leaf, in PEM format.
    pub chain: Vec<Name>,
    /// Id of the root from which new leaves descend. In a secondary datacenter, it follows the
    /// active root as soon as there is a new intermediate.
    pub signing_root: Name,
}

impl ServiceCaV1 {
    /// Returns the certificates that follow each leaf, in PEM format.
    pub fn chain(&self) -> impl Iterator<Item = &Name> {
        self.intermediate.iter().map(|own| &own.cert_pem).chain(&self.cross_signed)
    }

    /// Returns everything except keys and settings.
    pub fn public(&self) -> CaRoots {
        let active = self.active_root().map(|root| &root.id);
        let signing_root = self.intermediate.as_ref().map(|own| &own.root_id).or(active);
        CaRoots {
            trusted: ConnectRoots {
                cluster_id: Name::clone(&self.cluster_id),
                roots: self.roots.iter().map(|trusted| ConnectRoot::from(&trusted.root)).collect(),
                create_index: self.create_index,
                modify_index: self.modify_index,
            },
            chain: self.chain().cloned().collect(),
            signing_root: signing_root.cloned().unwrap_or_default(),
        }
    }

    /// Returns the root that a promoted datacenter has added, while that is trusted and not active yet.
    pub fn next_root(&self) -> Option<&ConnectRootV1> {
        let mut roots = self.roots.iter().map(|trusted| &trusted.root);
        roots.rfind(|root| !root.active && !root.key_pem.0.is_empty())
    }

    /// Adds the root for [`Self::next_root`].
    pub fn add_next_root(&mut self, root: ConnectRootV1) {
        let root = ConnectRootV1 { active: false, ..root };
        let before_active = self.roots.len().saturating_sub(1);
        self.roots.insert(before_active, ServiceRootV1 { root, removal_ms: None });
        self.roots.drain(..self.roots.len().saturating_sub(ROOTS_MAX));
    }

    /// Makes `root` the active root, and forgets the key of the previous one. That stays trusted
    /// until `removal_ms`. `cross_signed` is its certificate for the new key.
    pub fn rotate(&mut self, root: ConnectRootV1, cross_signed: Option<Name>, removal_ms: u64) {
        self.roots.retain(|trusted| trusted.root.id != root.id);
        for trusted in &mut self.roots {
            (trusted.root.active, trusted.root.key_pem) = (false, SecretV1::default());
            trusted.removal_ms.get_or_insert(removal_ms);
        }
        self.roots
            .push(ServiceRootV1 { root: ConnectRootV1 { active: true, ..root }, removal_ms: None });
        self.roots.drain(..self.roots.len().saturating_sub(ROOTS_MAX));
        match cross_signed {
            Some(certificate) => self.cross_signed.insert(0, certificate),
            None => self.cross_signed.clear(),
        }
        self.cross_signed.truncate(CROSS_SIGNED_MAX);
        self.intermediate = None;
    }

    /// Returns when the next root is to be removed, in Unix milliseconds.
    pub fn next_removal_ms(&self) -> Option<u64> {
        self.roots.iter().filter_map(|trusted| trusted.removal_ms).min()
    }

    /// Removes the roots whose time is over, and the certificates that they have cross-signed.
    pub fn remove_old_roots(&mut self, now_ms: u64) {
        self.roots.retain(|trusted| trusted.removal_ms.is_none_or(|at| at > now_ms));
        self.cross_signed.truncate(self.roots.len().saturating_sub(1));
    }

    /// Takes over the roots of the primary datacenter. If that has dropped the root under which this one still
    /// signs, as after a long absence, the root stays trusted here until the certificates under it have ended.
    pub fn copy_roots(&mut self, primary: &CaRoots, now_ms: u64) {
        let copy = |root: &ConnectRoot| ConnectRootV1 {
            id: root.id.clone(),
            name: root.name.clone(),
            serial: root.serial,
            signing_key_id: root.signing_key_id.clone(),
            not_before_ms: root.not_before_ms,
            not_after_ms: root.not_after_ms,
            cert_pem: root.cert_pem.clone(),
            key_pem: SecretV1::default(),
            key_type: root.key_type.clone(),
            key_bits: root.key_bits,
            active: root.active,
        };
        let roots = &primary.trusted.roots;
        let signing_root = self.intermediate.as_ref().map(|own| &own.root_id);
        let is_same_authority = self.cluster_id == primary.trusted.cluster_id;
        self.roots.retain_mut(|own| {
            if signing_root == Some(&own.root.id) {
                own.removal_ms = Some(now_ms.saturating_add(self.settings.leaf_ttl_ms));
            }
            own.root.active = false;
            own.root.key_pem = SecretV1::default();
            let is_dropped = roots.iter().all(|root| root.id != own.root.id);
            is_same_authority && is_dropped && own.removal_ms.is_some_and(|at| at > now_ms)
        });

        self.cluster_id = Name::clone(&primary.trusted.cluster_id);
        self.roots
            .extend(roots.iter().map(|root| ServiceRootV1 { root: copy(root), removal_ms: None }));
        self.cross_signed.clone_from(&primary.chain);
        self.intermediate.take_if(|own| self.roots.iter().all(|it| it.root.id != own.root_id));
    }
}
