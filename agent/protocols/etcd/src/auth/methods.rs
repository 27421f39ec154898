//! The methods of the service Auth.

use adapter::grpc::GrpcCode;
use model::Name;
use model::acl::PasswordLogin;
use model::etcd_auth::{EtcdAuthEditV1, EtcdAuthErrorV1, EtcdAuthOp, EtcdAuthRead, EtcdAuthReply};
use model::range::KeyRangeV1;
use model::row::{EtcdPermissionV1, SecretV1};
use model::rpc::ErrorCause;

use crate::call::CallContext;
use crate::error::{EtcdError, EtcdResult, typed};
use crate::messages::{
    AuthStatusResponse, AuthenticateRequest, AuthenticateResponse, EmptyRequest, HeaderResponse,
    NameRequest, Permission, RoleGetResponse, RoleGrantPermissionRequest, RoleRequest,
    RoleRevokePermissionRequest, RolesResponse, UserAddRequest, UserChangePasswordRequest,
    UserGrantRoleRequest, UserListResponse, UserRevokeRoleRequest, permission,
};

const LOGIN_FAILED: EtcdError = EtcdError::fixed(
    GrpcCode::InvalidArgument,
    "etcdserver: authentication failed, invalid user ID or password",
);
const NO_PERMISSION: EtcdError =
    EtcdError::fixed(GrpcCode::InvalidArgument, "etcdserver: permission not given");
const HASHED_PASSWORD: EtcdError = EtcdError::fixed(
    GrpcCode::InvalidArgument,
    "muster: hashed passwords are not accepted; send the password itself",
);

pub(crate) async fn auth_enable(call: CallContext, _: EmptyRequest) -> EtcdResult<HeaderResponse> {
    edit(&call, EtcdAuthEditV1::Enable).await
}

pub(crate) async fn auth_disable(call: CallContext, _: EmptyRequest) -> EtcdResult<HeaderResponse> {
    edit(&call, EtcdAuthEditV1::Disable).await
}

pub(crate) async fn auth_status(
    call: CallContext,
    _: EmptyRequest,
) -> EtcdResult<AuthStatusResponse> {
    let EtcdAuthReply::Status(status) = read(&call, EtcdAuthRead::Status).await? else {
        return Err(EtcdError::UNEXPECTED_REPLY);
    };
    let (enabled, auth_revision) = (status.enabled, status.changes.saturating_add(1));
    Ok(AuthStatusResponse { header: call.recent_header(), enabled, auth_revision })
}

pub(crate) async fn authenticate(
    call: CallContext,
    request: AuthenticateRequest,
) -> EtcdResult<AuthenticateResponse> {
    let password = SecretV1(request.password.into());
    let op = EtcdAuthOp::Authenticate(PasswordLogin { name: request.name.into(), password });
    let body = match call.member.context.send(call.request(op.into())).await {
        Err(error) if error.classify() == ErrorCause::LoginRefused => return Err(LOGIN_FAILED),
        answer => answer?.body,
    };
    let EtcdAuthReply::Token(token) = typed(body)? else { return Err(EtcdError::UNEXPECTED_REPLY) };
    Ok(AuthenticateResponse { header: call.recent_header(), token: token.0.to_string() })
}

pub(crate) async fn user_add(
    call: CallContext,
    request: UserAddRequest,
) -> EtcdResult<HeaderResponse> {
    let has_none = request.options.is_some_and(|options| options.no_password);
    let password = if has_none { "" } else { request.password.as_str() };
    set_password(&call, &request.name, password, &request.hashed_password, true).await
}

pub(crate) async fn user_change_password(
    call: CallContext,
    request: UserChangePasswordRequest,
) -> EtcdResult<HeaderResponse> {
    set_password(&call, &request.name, &request.password, &request.hashed_password, false).await
}

pub(crate) async fn user_get(call: CallContext, request: NameRequest) -> EtcdResult<RolesResponse> {
    let roles = names(&call, EtcdAuthRead::RolesOfUser(request.name.into())).await?;
    Ok(RolesResponse { header: call.recent_header(), roles })
}

pub(crate) async fn user_list(call: CallContext, _: EmptyRequest) -> EtcdResult<UserListResponse> {
    let users = names(&call, EtcdAuthRead::Users).await?;
    Ok(UserListResponse { header: call.recent_header(), users })
}

pub(crate) async fn user_delete(
    call: CallContext,
    request: NameRequest,
) -> EtcdResult<HeaderResponse> {
    edit(&call, EtcdAuthEditV1::DeleteUser { user: request.name.into() }).await
}

pub(crate) async fn user_grant_role(
    call: CallContext,
    request: UserGrantRoleRequest,
) -> EtcdResult<HeaderResponse> {
    edit(&call, EtcdAuthEditV1::GrantRole { user: request.user.into(), role: request.role.into() })
        .await
}

pub(crate) async fn user_revoke_role(
    call: CallContext,
    request: UserRevokeRoleRequest,
) -> EtcdResult<HeaderResponse> {
    edit(&call, EtcdAuthEditV1::RevokeRole { user: request.name.into(), role: request.role.into() })
        .await
}

pub(crate) async fn role_add(
    call: CallContext,
    request: NameRequest,
) -> EtcdResult<HeaderResponse> {
    edit(&call, EtcdAuthEditV1::AddRole { role: request.name.into() }).await
}

pub(crate) async fn role_delete(
    call: CallContext,
    request: RoleRequest,
) -> EtcdResult<HeaderResponse> {
    edit(&call, EtcdAuthEditV1::DeleteRole { role: request.role.into() }).await
}

pub(crate) async fn role_get(
    call: CallContext,
    request: RoleRequest,
) -> EtcdResult<RoleGetResponse> {
    let found = read(&call, EtcdAuthRead::PermissionsOfRole(request.role.into())).await?;
    let EtcdAuthReply::Permissions(found) = found else { return Err(EtcdError::UNEXPECTED_REPLY) };
    let perm = found.ok_or(EtcdAuthErrorV1::RoleNotFound)?.into_iter().map(|one| {
        let kind = match (one.read, one.write) {
            (true, true) => permission::Type::Readwrite,
            (true, false) => permission::Type::Read,
            (false, _) => permission::Type::Write,
        };
        Permission { perm_type: kind.into(), key: one.key, range_end: one.range_end }
    });
    Ok(RoleGetResponse { header: call.recent_header(), perm: perm.collect() })
}

pub(crate) async fn role_list(call: CallContext, _: EmptyRequest) -> EtcdResult<RolesResponse> {
    let roles = names(&call, EtcdAuthRead::Roles).await?;
    Ok(RolesResponse { header: call.recent_header(), roles })
}

pub(crate) async fn role_grant_permission(
    call: CallContext,
    request: RoleGrantPermissionRequest,
) -> EtcdResult<HeaderResponse> {
    let Permission { perm_type, key, range_end } = request.perm.ok_or(NO_PERMISSION)?;
    let kind = permission::Type::try_from(perm_type).map_err(|_| NO_PERMISSION)?;
    if key.is_empty() || KeyRangeV1::with_end(key.clone(), range_end.clone()).is_empty() {
        // etcd has the same text for a range without keys.
        return Err(EtcdAuthErrorV1::RootProtected.into());
    }
    let (read, write) = (kind != permission::Type::Write, kind != permission::Type::Read);
    let permission = EtcdPermissionV1 { key, range_end, read, write };
    edit(&call, EtcdAuthEditV1::GrantPermission { role: request.name.into(), permission }).await
}

pub(crate) async fn role_revoke_permission(
    call: CallContext,
    request: RoleRevokePermissionRequest,
) -> EtcdResult<HeaderResponse> {
    let RoleRevokePermissionRequest { role, key, range_end } = request;
    edit(&call, EtcdAuthEditV1::RevokePermission { role: role.into(), key, range_end }).await
}

async fn set_password(
    call: &CallContext,
    user: &str,
    password: &str,
    hashed_password: &str,
    is_new: bool,
) -> EtcdResult<HeaderResponse> {
    if password.is_empty() && !hashed_password.is_empty() {
        return Err(HASHED_PASSWORD);
    }
    let (user, password) = (Name::from(user), SecretV1(password.into()));
    call.ask(EtcdAuthOp::SetPassword { user, password, is_new }.into()).await?;
    Ok(HeaderResponse { header: call.recent_header() })
}

async fn edit(call: &CallContext, edit: EtcdAuthEditV1) -> EtcdResult<HeaderResponse> {
    call.ask(EtcdAuthOp::Edit(edit).into()).await?;
    Ok(HeaderResponse { header: call.recent_header() })
}

async fn names(call: &CallContext, what: EtcdAuthRead) -> EtcdResult<Vec<String>> {
    let EtcdAuthReply::Names(names) = read(call, what).await? else {
        return Err(EtcdError::UNEXPECTED_REPLY);
    };
    Ok(names.ok_or(EtcdAuthErrorV1::UserNotFound)?.iter().map(ToString::to_string).collect())
}

pub(super) async fn read(call: &CallContext, what: EtcdAuthRead) -> EtcdResult<EtcdAuthReply> {
    typed(call.ask(EtcdAuthOp::Read(what).into()).await?.body)
}
