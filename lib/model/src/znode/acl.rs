//! The ACLs of znodes, and the identities of a connection that they are compared with.

use std::net::IpAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ACL_ENTRIES_MAX, DIGESTS_MAX, ID_BYTES_MAX, ZnodeErrorV1};
use crate::id::Name;

/// The bits of [`AclEntryV1::permissions`].
pub mod permission {
    /// Read the data, the children and the ACL.
    pub const READ: i32 = 1;
    /// Set the data.
    pub const WRITE: i32 = 2;
    /// Create children.
    pub const CREATE: i32 = 4;
    /// Delete children.
    pub const DELETE: i32 = 8;
    /// Read and set the ACL.
    pub const ADMIN: i32 = 16;
    /// All of these.
    pub const ALL: i32 = 31;
}

/// The ACL of a znode. Clones share their entries. The default allows everything to everyone, and
/// needs no memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ZnodeAclV1(Option<Arc<Vec<AclEntryV1>>>);

/// An entry of an ACL.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AclEntryV1 {
    /// The bits of [`permission`], as the client has sent them.
    pub permissions: i32,
    /// The connections that have these permissions.
    pub grantee: GranteeV1,
}

/// The connections to which an entry of an ACL applies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum GranteeV1 {
    /// All.
    World,
    /// Those that have this entry in [`ZnodeCallerV1::digests`].
    Digest(Name),
    /// Those from a network.
    Ip {
        /// The network as the client has written it.
        text: Name,
        /// An address in the network.
        address: IpAddr,
        /// Length of the network's prefix in bits.
        bits: u8,
    },
}

/// The identities of a connection.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ZnodeCallerV1 {
    /// Address of the client.
    pub address: Option<IpAddr>,
    /// `user:base64(SHA-1(user:password))` for each password that the client has sent, and an
    /// [`identity`] for each other login; at most [`DIGESTS_MAX`], each of at most [`ID_BYTES_MAX`].
    pub digests: Vec<Name>,
    /// Whether the ACLs of znodes do not apply. Servers ignore this unless ACLs are enabled and the
    /// token has `acl:write`. Set it only for a token that the client itself has sent.
    pub is_super: bool,
}

/// Returns the stored form of an id in the scheme `x509` or `sasl`.
///
/// It takes the place of a digest, so servers and agents of all releases enforce it. No digest has
/// this form, because the only colon of a digest is followed by its hash.
pub fn identity(scheme: &str, id: &str) -> Name {
    format!("{scheme}::{id}").into()
}

/// Returns the scheme and the id of a digest or an [`identity`].
pub fn split_identity(stored: &str) -> (&'static str, &str) {
    match stored.split_once("::") {
        Some(("x509", id)) => ("x509", id),
        Some(("sasl", id)) => ("sasl", id),
        _ => ("digest", stored),
    }
}

static OPEN: [AclEntryV1; 1] =
    [AclEntryV1 { permissions: permission::ALL, grantee: GranteeV1::World }];

impl ZnodeAclV1 {
    /// Creates an ACL from a client's permissions, schemes and ids. Replaces the scheme `auth` by the
    /// caller's logins, and drops repeated entries.
    pub fn parse(
        entries: &[(i32, &str, &str)],
        caller: &ZnodeCallerV1,
    ) -> Result<Self, ZnodeErrorV1> {
        if matches!(entries, [(permission::ALL, "world", "anyone")]) {
            return Ok(Self::default());
        }
        let mut list = Vec::new();
        for (permissions, scheme, id) in entries {
            let grantees: Vec<GranteeV1> = match *scheme {
                "auth" => caller.digests.iter().cloned().map(GranteeV1::Digest).collect(),
                scheme => GranteeV1::parse(scheme, id).into_iter().collect(),
            };
            if grantees.is_empty() || list.len() > ACL_ENTRIES_MAX {
                return Err(ZnodeErrorV1::InvalidAcl);
            }
            for grantee in grantees {
                let entry = AclEntryV1 { permissions: *permissions, grantee };
                if !list.contains(&entry) {
                    list.push(entry);
                }
            }
        }
        let acl = Self::new(list);
        if acl.is_within_limits() { Ok(acl) } else { Err(ZnodeErrorV1::InvalidAcl) }
    }

    fn new(entries: Vec<AclEntryV1>) -> Self {
        Self((entries != OPEN).then(|| Arc::new(entries)))
    }

    /// Returns the entries in their order.
    pub fn entries(&self) -> &[AclEntryV1] {
        self.0.as_deref().map_or(&OPEN[..], |entries| &entries[..])
    }

    /// Whether this is the default ACL.
    pub fn is_open(&self) -> bool {
        self.0.is_none()
    }

    /// Whether the caller has at least one of these permissions.
    pub fn allows(&self, caller: &ZnodeCallerV1, permissions: i32) -> bool {
        let grants = |it: &AclEntryV1| it.permissions & permissions != 0 && it.grantee.is(caller);
        self.is_open() || caller.is_super || self.entries().iter().any(grants)
    }

    /// Returns the ACL with `x` in place of each hash of a password.
    pub fn without_hashes(&self) -> Self {
        let mut entries = self.entries().to_vec();
        for entry in &mut entries {
            if let GranteeV1::Digest(id) = &mut entry.grantee
                && split_identity(id).0 == "digest"
            {
                *id = format!("{}:x", id.split(':').next().unwrap_or_default()).into();
            }
        }
        Self::new(entries)
    }

    /// Returns the size that counts towards limits, in bytes. The formula can never change.
    pub fn bytes(&self) -> usize {
        self.0.iter().flat_map(|list| list.iter()).map(|it| 16 + it.grantee.stored_id().len()).sum()
    }

    pub(super) fn is_within_limits(&self) -> bool {
        (1..=ACL_ENTRIES_MAX).contains(&self.entries().len())
            && self.entries().iter().all(|entry| entry.grantee.stored_id().len() <= ID_BYTES_MAX)
    }
}

impl GranteeV1 {
    fn parse(scheme: &str, id: &str) -> Option<Self> {
        match scheme {
            "world" if id == "anyone" => Some(Self::World),
            // ZooKeeper requires exactly two parts, and ignores empty ones at the end.
            "digest" if id.trim_end_matches(':').matches(':').count() == 1 => {
                Some(Self::Digest(id.into()))
            }
            "x509" if id.contains('=') => Some(Self::Digest(identity(scheme, id))),
            "sasl" if !id.is_empty() => Some(Self::Digest(identity(scheme, id))),
            "ip" => {
                let (address, bits) = id.split_once('/').map_or((id, None), |(a, b)| (a, Some(b)));
                let address: IpAddr = address.parse().ok()?;
                let all = if address.is_ipv4() { 32 } else { 128 };
                let bits: u8 = bits.map_or(Ok(all), str::parse).ok()?;
                (bits <= all).then(|| Self::Ip { text: id.into(), address, bits })
            }
            _ => None,
        }
    }

    /// Returns the scheme as clients see it.
    pub fn scheme(&self) -> &'static str {
        match self {
            Self::World => "world",
            Self::Digest(stored) => split_identity(stored).0,
            Self::Ip { .. } => "ip",
        }
    }

    /// Returns the id as clients see it.
    pub fn id(&self) -> &str {
        split_identity(self.stored_id()).1
    }

    fn stored_id(&self) -> &str {
        match self {
            Self::World => "anyone",
            Self::Digest(text) | Self::Ip { text, .. } => text,
        }
    }

    fn is(&self, caller: &ZnodeCallerV1) -> bool {
        match self {
            Self::World => true,
            Self::Digest(id) => caller.digests.contains(id),
            Self::Ip { address, bits, .. } => {
                let equal_bits = match (address, caller.address.map(|it| it.to_canonical())) {
                    (IpAddr::V4(ours), Some(IpAddr::V4(theirs))) => {
                        (ours.to_bits() ^ theirs.to_bits()).leading_zeros()
                    }
                    (IpAddr::V6(ours), Some(IpAddr::V6(theirs))) => {
                        (ours.to_bits() ^ theirs.to_bits()).leading_zeros()
                    }
                    _ => return false,
                };
                equal_bits >= u32::from(*bits)
            }
        }
    }
}

impl ZnodeCallerV1 {
    /// Whether the caller has no more or longer identities than the limits allow.
    pub fn is_within_limits(&self) -> bool {
        self.digests.len() <= DIGESTS_MAX && self.digests.iter().all(|id| id.len() <= ID_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::permission::{ADMIN, ALL, READ, WRITE};
    use super::*;

    fn caller(address: &str, digests: &[&str]) -> ZnodeCallerV1 {
        let digests = digests.iter().map(|id| Name::from(*id)).collect();
        ZnodeCallerV1 { address: address.parse().ok(), digests, is_super: false }
    }

    #[test]
    fn invalid_acls_are_refused() {
        let parse = |entries: &[(i32, &str, &str)]| ZnodeAclV1::parse(entries, &caller("", &[]));
        assert_eq!(parse(&[]), Err(ZnodeErrorV1::InvalidAcl));
        for (scheme, id) in [
            ("world", "all"),
            ("auth", ""),
            ("digest", "user"),
            ("digest", "a:b:c"),
            ("ip", "10.0.0.0/33"),
            ("ip", "host"),
            ("sasl", ""),
            ("x509", "name"),
            ("digest", "sasl::user"),
            ("ensemble", "name"),
        ] {
            assert_eq!(parse(&[(ALL, scheme, id)]), Err(ZnodeErrorV1::InvalidAcl), "{scheme}:{id}");
        }
        let many: Vec<_> = (0..=ACL_ENTRIES_MAX as i32).map(|n| (n, "world", "anyone")).collect();
        assert!(parse(&many).is_err() && parse(&many[1..]).is_ok());
        assert_eq!(parse(&[(ALL, "world", "anyone"); 2]), Ok(ZnodeAclV1::default()));
    }

    #[test]
    fn a_caller_has_the_permissions_of_all_entries_that_match() {
        let entries = [(READ, "ip", "10.1.0.0/16"), (WRITE, "auth", ""), (ADMIN, "ip", "::1")];
        let acl = ZnodeAclV1::parse(&entries, &caller("", &["u:hash"])).expect("valid");
        for (caller, wanted) in [
            (caller("10.1.2.3", &["v:other", "u:hash"]), [true, true, false]),
            (caller("::ffff:10.1.2.3", &[]), [true, false, false]),
            (caller("10.2.0.1", &["u:wrong"]), [false; 3]),
            (caller("::1", &[]), [false, false, true]),
            (ZnodeCallerV1 { is_super: true, ..caller("", &[]) }, [true; 3]),
        ] {
            assert_eq!(
                [READ, WRITE, ADMIN].map(|it| acl.allows(&caller, it)),
                wanted,
                "{caller:?}"
            );
        }
        assert_eq!(acl.without_hashes().entries()[1].grantee.id(), "u:x");
    }
}
