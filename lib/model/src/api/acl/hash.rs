//! Hashes of the content of objects. Clients compare them to notice changes.

use sha2::{Digest as _, Sha256};

use crate::id::{AclId, Name};
use crate::row::{
    AclPolicyV1, AclRoleV1, AclTokenV1, NodeIdentityV1, ServiceIdentityV1, TemplatedPolicyV1,
};

/// A SHA-256 hash.
type Hash = [u8; 32];

/// Hashes the description, the scope and the permissions of a token. The names of its policies are
/// not included, so renaming a policy does not change the hash.
pub(super) fn token(row: &AclTokenV1) -> Hash {
    let mut content = FieldHasher::default();
    content.text(&row.description);
    content.text(if row.local { "local" } else { "global" });
    content.ids(&row.policies);
    content.ids(&row.roles);
    content.grants(&row.service_identities, &row.node_identities, &row.templated_policies);
    content.finish()
}

/// Hashes everything that operators write into a policy.
pub(super) fn policy(row: &AclPolicyV1) -> Hash {
    let mut content = FieldHasher::default();
    content.text(&row.name);
    content.text(&row.description);
    content.text(&row.rules);
    content.texts(&row.datacenters);
    content.finish()
}

/// Hashes everything that operators write into a role.
pub(super) fn role(row: &AclRoleV1) -> Hash {
    let mut content = FieldHasher::default();
    content.text(&row.name);
    content.text(&row.description);
    content.ids(&row.policies);
    content.grants(&row.service_identities, &row.node_identities, &row.templated_policies);
    content.finish()
}

/// Hashes fields. The length of each text and list is hashed before its content, so that different
/// fields never result in the same bytes.
#[derive(Default)]
struct FieldHasher(Sha256);

impl FieldHasher {
    fn length(&mut self, length: usize) {
        self.0.update((length as u64).to_le_bytes());
    }

    fn text(&mut self, text: &str) {
        self.length(text.len());
        self.0.update(text);
    }

    fn texts(&mut self, texts: &[Name]) {
        self.length(texts.len());
        texts.iter().for_each(|text| self.text(text));
    }

    fn ids(&mut self, ids: &[AclId]) {
        self.length(ids.len());
        ids.iter().for_each(|id| self.0.update(id.0));
    }

    fn grants(
        &mut self,
        services: &[ServiceIdentityV1],
        nodes: &[NodeIdentityV1],
        templated: &[TemplatedPolicyV1],
    ) {
        self.length(services.len());
        for ServiceIdentityV1 { service, datacenters } in services {
            self.text(service);
            self.texts(datacenters);
        }
        self.length(nodes.len());
        for NodeIdentityV1 { node, datacenter } in nodes {
            self.text(node);
            self.text(datacenter);
        }
        self.length(templated.len());
        for TemplatedPolicyV1 { template, name, datacenters } in templated {
            self.text(template);
            self.text(name);
            self.texts(datacenters);
        }
    }

    fn finish(self) -> Hash {
        self.0.finalize().into()
    }
}
