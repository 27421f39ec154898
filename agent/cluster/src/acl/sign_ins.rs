//! Finds the user behind a sign-in of the web UI. What the agent keeps for a request belongs to that user,
//! because a sign-in ends after some hours.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::Name;
use model::acl::{AclRead, AclReply, may_be_sign_in};
use model::backend::Backend;
use model::rpc::{Consistency, Op, Request, RpcError};
use rt::{BoundedCache, MemoryShare};

use crate::contact::Contact;

/// Longest wait for the servers.
const ASKING_MAX: Duration = Duration::from_secs(3);

/// Estimated memory of one remembered sign-in, in bytes.
const ENTRY_BYTES: usize = 256;

pub(super) struct SignIns {
    backend: Arc<dyn Backend>,
    contact: Contact,
    /// The secret of the user for that of each sign-in, for the time without servers.
    users: Mutex<BoundedCache<Name, Name>>,
}

impl SignIns {
    pub(super) fn new(backend: Arc<dyn Backend>, contact: Contact) -> Self {
        Self { backend, contact, users: Mutex::new(BoundedCache::new("sign-ins", MemoryShare(1))) }
    }

    /// Returns the secret of the user, or `None` if this is not known to be a sign-in. Asks the servers each
    /// time, so that signing out takes effect at once.
    pub(super) async fn user_of(&self, secret: &Name) -> Result<Option<Name>, RpcError> {
        if !may_be_sign_in(secret) {
            return Ok(None);
        }
        let known = rt::lock(&self.users).get(secret).cloned();
        if !self.contact.has_leader() && (known.is_some() || self.contact.has_no_server(ASKING_MAX))
        {
            return Ok(known);
        }

        let request = Request {
            token: Name::clone(secret),
            consistency: Consistency::Stale,
            ..Request::new(Op::AclRead(AclRead::SignedInUser))
        };
        let answer = tokio::time::timeout(ASKING_MAX, self.backend.ask(request)).await;
        let mut users = rt::lock(&self.users);
        match answer.map(|answer| AclReply::try_from(answer?.body)) {
            Ok(Ok(AclReply::Tokens(tokens, _))) => {
                let user = tokens.first().map(|token| Name::clone(&token.secret.0));
                if let Some(user) = &user {
                    users.put(Name::clone(secret), Name::clone(user), ENTRY_BYTES);
                }
                Ok(user)
            }
            Ok(Err(RpcError::AclNotFound)) => {
                users.remove(secret);
                Err(RpcError::AclNotFound)
            }
            _ => Ok(known),
        }
    }
}
