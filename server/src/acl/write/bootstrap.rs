//! Creates the first token, which has all permissions (Consul API docs, /v1/acl/bootstrap).
//!
//! The request needs no permission, and therefore succeeds only once. Operators who have lost the
//! token can repeat the request after they have written the reset index from the error text into a
//! file on the leader. So must those of a former secondary datacenter, which had no bootstrap of its own.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::PathBuf;

use model::acl::{ANONYMOUS_ACCESSOR, AclRead, GLOBAL_MANAGEMENT, builtin_policies};
use model::command::AclCommandV1;
use model::row::{AclTokenV1, SecretV1};
use model::rpc::RpcError;
use model::text::encoding::decode;
use model::{LogIndex, Name};
use state::AclTables;

use super::{AclChange, WriteContext, empty_token, new_secret};
use crate::acl::rejected;

/// Name of the file with the reset index, in the data directory.
const RESET_FILE: &str = "acl-bootstrap-reset";
/// Maximum size of that file. The largest index has 20 digits.
const RESET_BYTES_MAX: u64 = 64;

/// Validates a request for the first token. `secret` is the secret that the client has chosen, or
/// empty.
pub(crate) async fn bootstrap(
    secret: &SecretV1,
    context: &WriteContext<'_>,
) -> Result<AclChange, RpcError> {
    // A new leader creates the policy of the token soon after its election.
    let policy = context.tables.policy(GLOBAL_MANAGEMENT).ok_or(RpcError::NotReady)?;
    let secret = match &*secret.0 {
        "" => new_secret(context.rng),
        text if text.parse::<model::AclId>().is_ok() => Name::clone(&secret.0),
        _ => return Err(rejected("Provided token is not a valid UUID")),
    };
    let before = match context.tables.bootstrap_index() {
        LogIndex::ZERO if context.has_copied || has_own_objects(&context.tables) => {
            policy.create_index
        }
        index => index,
    };
    // If the token exists already, this request is a retry, and its command will return the result
    // of the first attempt. Any other request after the first bootstrap needs the right reset
    // index. Reject it here if the index is wrong, so that clients without any permission cannot
    // fill the Raft log.
    let is_retry = context.tables.token(context.new_id).is_some();
    let reset = match before {
        LogIndex::ZERO => LogIndex::ZERO,
        _ if is_retry => LogIndex::ZERO,
        _ => reset_index(before, context).await?,
    };
    let token = AclTokenV1 {
        secret: SecretV1(secret),
        description: "Bootstrap Token (Global Management)".into(),
        policies: vec![GLOBAL_MANAGEMENT],
        created_ms: context.now_ms,
        ..empty_token(context.new_id)
    };
    let accessor = context.new_id.to_string().into();
    let command = AclCommandV1::Bootstrap { token: Box::new(token), reset };
    Ok(AclChange::Put(command, AclRead::Token { accessor, expanded: false }))
}

/// Whether there is more than a leader creates by itself. Only a holder of `acl:write` can have added it.
fn has_own_objects(tables: &AclTables) -> bool {
    tables.tokens().iter().any(|token| token.accessor != ANONYMOUS_ACCESSOR)
        || tables.policies().len() > builtin_policies().len()
        || !tables.roles().is_empty()
        || !tables.auth_methods().is_empty()
}

/// Returns the index from the file if it is equal to `before`, and deletes the file. If the file
/// stayed, it would permit another bootstrap after an old archive is restored.
async fn reset_index(before: LogIndex, context: &WriteContext<'_>) -> Result<LogIndex, RpcError> {
    let path = context.config.data_dir.as_ref().map(|dir| dir.join(RESET_FILE));
    let read =
        rt::on_thread("bootstrap reset", move || path.and_then(|path| read_reset(path, before)));
    let found = read.await.ok().flatten();
    match found {
        Some(found) if found == before => Ok(found),
        Some(found) => Err(rejected(format!(
            "Invalid bootstrap reset index (specified {found}, reset index: {before})"
        ))),
        None => Err(RpcError::PermissionDenied(format!(
            "ACL bootstrap no longer allowed (reset index: {before})"
        ))),
    }
}

/// Reads the file. Deletes it if it contains the index `wanted`.
fn read_reset(path: PathBuf, wanted: LogIndex) -> Option<LogIndex> {
    let mut bytes = Vec::new();
    let read =
        File::open(&path).and_then(|file| file.take(RESET_BYTES_MAX).read_to_end(&mut bytes));
    let found = match read {
        Ok(_) => decode(&bytes).ok().and_then(|text| text.trim().parse().ok()).map(LogIndex),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        Err(error) => {
            tracing::warn!(path = %path.display(), %error,
                "ACL bootstrap refused: cannot read the file with the reset index");
            return None;
        }
    };
    if found.is_none() {
        tracing::warn!(path = %path.display(),
            "ACL bootstrap refused: the file with the reset index does not contain a number");
    }
    if found == Some(wanted)
        && let Err(error) = std::fs::remove_file(&path)
    {
        tracing::warn!(path = %path.display(), %error,
            "ACL bootstrap: cannot delete the file with the reset index; delete it yourself");
    }
    found
}
