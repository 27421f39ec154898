//! Turns requests into reads and steps, and their results into responses.

use model::Name;
use model::acl::Access;
use model::row::ZnodeKindV1;
use model::znode::{
    STEPS_MAX, StepFailureV1, TTL_MS, ZnodeAclV1, ZnodeAnswer, ZnodeCallerV1, ZnodeCreateV1,
    ZnodeErrorV1, ZnodeEventKindV1, ZnodeRead, ZnodeResultV1, ZnodeStepV1, is_valid_path,
    split_identity,
};

use super::queue::{FormerWatchKind, RequestPart};
use crate::RefusedRequest;
use crate::codec::{AclEntry, CreateRequest, Request, Response, code, op};
use crate::watch::WatchKind;

/// The result of a read.
pub(super) type ReadResult = Result<ZnodeAnswer, ZnodeErrorV1>;

/// The client that sets an ACL, for which the scheme `auth` stands.
#[derive(Clone, Copy)]
pub(super) struct AclAuthor<'a> {
    pub(super) caller: &'a ZnodeCallerV1,
    /// Whether it stands for all whom Muster's rules allow.
    pub(super) means_rules: bool,
}

/// Returns the read that `work` needs, if it is one.
pub(super) fn read(work: &RequestPart, session: u64) -> Option<ZnodeRead> {
    let request = match work {
        RequestPart::Request(request) | RequestPart::Part(request) => request,
        RequestPart::Rewatch(
            FormerWatchKind::Creation
            | FormerWatchKind::Other(WatchKind::Data | WatchKind::Children),
            path,
            _,
        ) => return Some(ZnodeRead::Stat(Name::clone(path))),
        RequestPart::Rewatch(_, path, _) => return Some(ZnodeRead::Exists(Name::clone(path))),
        RequestPart::BeginParts | RequestPart::EndParts | RequestPart::Answer(_) => return None,
    };
    Some(match request {
        Request::Exists { path, .. } => ZnodeRead::Stat(Name::clone(path)),
        Request::AddWatch { path, .. } => ZnodeRead::Exists(Name::clone(path)),
        Request::GetData { path, .. } => ZnodeRead::Data(Name::clone(path)),
        Request::GetChildren { path, .. } => ZnodeRead::Children(Name::clone(path)),
        Request::GetAcl { path } => ZnodeRead::Acl(Name::clone(path)),
        Request::GetAllChildrenNumber { path } => ZnodeRead::Descendants(Name::clone(path)),
        Request::GetEphemerals { prefix } => ZnodeRead::Ephemerals(session, Name::clone(prefix)),
        _ => return None,
    })
}

/// Returns the entry of [`ZnodeRead::Together`] for a part of a `multiRead`.
pub(super) fn part(work: &RequestPart) -> Option<(Name, bool)> {
    match work {
        RequestPart::Part(Request::GetData { path, .. }) => Some((Name::clone(path), false)),
        RequestPart::Part(Request::GetChildren { path, .. }) => Some((Name::clone(path), true)),
        _ => None,
    }
}

/// Returns the watch that `work` asks for.
pub(super) fn watch(work: &RequestPart) -> Option<(WatchKind, &Name)> {
    Some(match work {
        RequestPart::Request(
            Request::Exists { path, watch: true } | Request::GetData { path, watch: true },
        )
        | RequestPart::Rewatch(FormerWatchKind::Creation, path, _) => (WatchKind::Data, path),
        RequestPart::Request(Request::GetChildren { path, watch: true, .. }) => {
            (WatchKind::Children, path)
        }
        RequestPart::Request(Request::AddWatch { path, is_recursive }) => {
            (if *is_recursive { WatchKind::Recursive } else { WatchKind::Persistent }, path)
        }
        RequestPart::Rewatch(
            FormerWatchKind::Other(kind) | FormerWatchKind::Unreadable(kind),
            path,
            _,
        ) => (*kind, path),
        _ => return None,
    })
}

/// Returns the event that a watch has missed while its client had no connection.
pub(super) fn missed_event(work: &RequestPart, result: &ReadResult) -> Option<ZnodeEventKindV1> {
    let RequestPart::Rewatch(former, _, last_zxid) = work else { return None };
    let seen = u64::try_from(*last_zxid).unwrap_or(0);
    let former = match *former {
        FormerWatchKind::Unreadable(kind) => FormerWatchKind::Other(kind),
        former => former,
    };
    match (former, result) {
        (FormerWatchKind::Creation, Ok(_)) => Some(ZnodeEventKindV1::Created),
        (
            FormerWatchKind::Other(WatchKind::Data | WatchKind::Children),
            Err(ZnodeErrorV1::NoNode),
        ) => Some(ZnodeEventKindV1::Deleted),
        (FormerWatchKind::Other(WatchKind::Data), Ok(ZnodeAnswer::Stat(stat))) => {
            (stat.modify_index.0 > seen).then_some(ZnodeEventKindV1::DataChanged)
        }
        (FormerWatchKind::Other(WatchKind::Children), Ok(ZnodeAnswer::Stat(stat))) => {
            (stat.children_index.0 > seen).then_some(ZnodeEventKindV1::ChildrenChanged)
        }
        _ => None,
    }
}

/// Returns a further read for a former watch whose znode is unreadable. If the znode has not changed,
/// the watch stays, because the client may yet get the permission.
pub(super) fn second_read(work: &RequestPart, result: &ReadResult) -> Option<RequestPart> {
    match (work, result) {
        (
            RequestPart::Rewatch(FormerWatchKind::Other(kind), path, zxid),
            Err(ZnodeErrorV1::NoAuth),
        ) => {
            Some(RequestPart::Rewatch(FormerWatchKind::Unreadable(*kind), Name::clone(path), *zxid))
        }
        _ => None,
    }
}

/// Whether the result of a read lets it set its watch.
pub(super) fn sets_watch(work: &RequestPart, result: &ReadResult) -> bool {
    let needs_znode =
        matches!(work, RequestPart::Request(Request::GetData { .. } | Request::GetChildren { .. }));
    result.is_ok() || (!needs_znode && matches!(result, Err(ZnodeErrorV1::NoNode)))
}

pub(super) fn read_response(request: &Request, result: ReadResult) -> Result<Response, i32> {
    Ok(match (request, result) {
        (Request::AddWatch { .. }, Ok(_) | Err(ZnodeErrorV1::NoNode)) => Response::Number(0),
        (_, Err(error)) => return Err(error.code()),
        (_, Ok(ZnodeAnswer::Stat(stat))) => Response::Stat(stat.into()),
        (_, Ok(ZnodeAnswer::Data(data, stat))) => Response::Data(data, stat.into()),
        (Request::GetChildren { with_stat: true, .. }, Ok(ZnodeAnswer::Children(names, stat))) => {
            Response::Children(names, stat.into())
        }
        (_, Ok(ZnodeAnswer::Children(names, _) | ZnodeAnswer::Paths(names))) => {
            Response::Names(names)
        }
        (_, Ok(ZnodeAnswer::Acl(acl, stat))) => {
            let entries = acl.entries().iter();
            let entries = entries
                .map(|it| AclEntry::new(it.permissions, it.grantee.scheme(), it.grantee.id()));
            Response::Acl(entries.collect(), stat.into())
        }
        (_, Ok(ZnodeAnswer::Count(count))) => {
            Response::Number(count.try_into().unwrap_or(i32::MAX))
        }
        (_, Ok(ZnodeAnswer::Totals(_) | ZnodeAnswer::Page(_) | ZnodeAnswer::Znodes(_))) => {
            return Err(code::RUNTIME_INCONSISTENCY);
        }
    })
}

/// Returns the steps of `work`, if it is a write.
pub(super) fn steps(work: &RequestPart, author: AclAuthor<'_>) -> Option<Vec<ZnodeStepV1>> {
    match work {
        RequestPart::Request(Request::Multi(parts)) if parts.len() > STEPS_MAX => {
            Some(vec![ZnodeStepV1::Fail(ZnodeErrorV1::BadArguments)])
        }
        RequestPart::Request(Request::Multi(parts)) => {
            parts.iter().map(|it| step(it, author)).collect()
        }
        RequestPart::Request(Request::Check { .. }) => None,
        RequestPart::Request(request) => Some(vec![step(request, author)?]),
        _ => None,
    }
}

fn step(request: &Request, author: AclAuthor<'_>) -> Option<ZnodeStepV1> {
    Some(match request {
        Request::Create(new) => {
            create(new, author).map_or_else(ZnodeStepV1::Fail, ZnodeStepV1::Create)
        }
        Request::Delete { path, version } => {
            ZnodeStepV1::Delete { path: Name::clone(path), version: *version }
        }
        Request::SetData { path, data, version } => {
            ZnodeStepV1::SetData { path: Name::clone(path), data: data.clone(), version: *version }
        }
        Request::SetAcl { path, acl, version } => match parse_acl(acl, path, false, author) {
            Ok(acl) => ZnodeStepV1::SetAcl { path: Name::clone(path), acl, version: *version },
            Err(error) => ZnodeStepV1::Fail(error),
        },
        Request::Check { path, version } => {
            ZnodeStepV1::Check { path: Name::clone(path), version: *version }
        }
        _ => return None,
    })
}

fn create(new: &CreateRequest, author: AclAuthor<'_>) -> Result<ZnodeCreateV1, ZnodeErrorV1> {
    let ttl_ms = new.ttl_ms.try_into().unwrap_or(0);
    let kind = match (new.flags, new.op == op::CREATE_TTL) {
        (0 | 2, false) => ZnodeKindV1::Persistent,
        (1 | 3, false) => ZnodeKindV1::Ephemeral(0),
        (4, false) => ZnodeKindV1::Container,
        (5 | 6, true) if TTL_MS.contains(&ttl_ms) => ZnodeKindV1::Ttl(ttl_ms),
        _ => return Err(ZnodeErrorV1::BadArguments),
    };
    let is_sequential = matches!(new.flags, 2 | 3 | 6);
    let acl = parse_acl(&new.acl, &new.path, is_sequential, author)?;
    let (path, data) = (Name::clone(&new.path), new.data.clone());
    Ok(ZnodeCreateV1 { path, data, acl, kind, is_sequential })
}

/// Like ZooKeeper, reports an invalid path rather than an invalid ACL.
fn parse_acl(
    acl: &[AclEntry],
    path: &str,
    is_sequential: bool,
    author: AclAuthor<'_>,
) -> Result<ZnodeAclV1, ZnodeErrorV1> {
    let entries = acl.iter().map(|entry| match &*entry.scheme {
        // Muster's rules apply to each request before the ACL does.
        "auth" if author.means_rules => (entry.permissions, "world", "anyone"),
        scheme => (entry.permissions, scheme, &*entry.id),
    });
    let entries: Vec<_> = entries.collect();
    ZnodeAclV1::parse(&entries, author.caller).map_err(|error| {
        match is_valid_path(path, is_sequential) {
            true => error,
            false => ZnodeErrorV1::BadArguments,
        }
    })
}

pub(super) fn write_response(
    request: &Request,
    results: Result<Vec<ZnodeResultV1>, StepFailureV1>,
) -> Result<Response, i32> {
    match (request, results) {
        (Request::Multi(parts), Ok(results)) => {
            let parts = parts.iter().zip(results).map(|(part, result)| {
                // In a multi, ZooKeeper has one operation for all results with a stat.
                let op = match part {
                    Request::Create(CreateRequest { op: op::CREATE, flags: 0..=3, .. }) => {
                        op::CREATE
                    }
                    Request::Create(_) => op::CREATE2,
                    part => part.op(),
                };
                Ok((op, step_response(op, result)))
            });
            Ok(Response::Multi(parts.collect()))
        }
        (Request::Multi(parts), Err(StepFailureV1 { position, error })) => {
            let mut codes = vec![0; (position as usize).min(parts.len())];
            codes.push(error.code());
            codes.resize(parts.len(), code::RUNTIME_INCONSISTENCY);
            Ok(Response::Multi(codes.into_iter().map(Err).collect()))
        }
        (_, Ok(mut results)) => {
            Ok(step_response(request.op(), results.pop().ok_or(code::RUNTIME_INCONSISTENCY)?))
        }
        (_, Err(failure)) => Err(failure.error.code()),
    }
}

fn step_response(op: i32, result: ZnodeResultV1) -> Response {
    match result {
        ZnodeResultV1::Created(path, _) if op == op::CREATE => Response::Path(path),
        ZnodeResultV1::Created(path, stat) => Response::Created(path, stat.into()),
        ZnodeResultV1::Changed(stat) => Response::Stat(stat.into()),
        ZnodeResultV1::Done => Response::Empty,
    }
}

/// Describes a request that has got `NoAuth`. `step` is the position of the refused part of a `multi`.
pub(super) fn refused(request: &Request, step: usize) -> Option<RefusedRequest> {
    let (path, access) = match request {
        Request::Multi(parts) => return refused(parts.get(step)?, 0),
        Request::Create(CreateRequest { path, .. })
        | Request::Delete { path, .. }
        | Request::SetData { path, .. }
        | Request::SetAcl { path, .. } => (path, Access::Write),
        Request::Exists { path, .. }
        | Request::GetData { path, .. }
        | Request::GetChildren { path, .. }
        | Request::GetAcl { path }
        | Request::GetAllChildrenNumber { path }
        | Request::Check { path, .. } => (path, Access::Read),
        _ => return None,
    };
    Some(RefusedRequest { path: Name::clone(path), access })
}

/// Returns the answer to `whoAmI`, which has no hashes.
pub(super) fn identities(caller: &ZnodeCallerV1) -> Response {
    let address = caller.address.map(|address| (Name::from("ip"), Name::from(address.to_string())));
    let users = caller.digests.iter().map(|stored| match split_identity(stored) {
        ("digest", id) => ("digest", id.split(':').next().unwrap_or_default()),
        other => other,
    });
    let users = users.map(|(scheme, user)| (Name::from(scheme), Name::from(user)));
    Response::Identities(address.into_iter().chain(users).collect())
}
