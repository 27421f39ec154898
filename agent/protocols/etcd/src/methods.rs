//! The table of all methods.

use std::sync::LazyLock;

use crate::method::Method;
use crate::{auth, election, kv, lease, maintenance, members, watch};

const NO_ADDING: &str = "muster: servers are not added through etcd's API; start the server with \
                         -retry-join, or run `muster join`";
const NO_REMOVING: &str = "muster: servers are not removed through etcd's API; run `muster leave` \
                           or `muster operator raft remove-peer`";
const NO_UPDATING: &str = "muster: addresses and votes of servers are managed automatically; see \
                           `muster operator autopilot state`";
const NO_SNAPSHOTS: &str =
    "muster: etcd's snapshot files are not offered; run `muster snapshot save`";
const NO_MOVING: &str = "muster: the leader is not moved through etcd's API; run `muster operator \
                         raft transfer-leader`";
const NO_DOWNGRADES: &str =
    "muster: etcd's downgrades are not offered; `muster members` shows the releases of the servers";

/// The most frequent methods come first.
static METHODS: LazyLock<Vec<Method>> = LazyLock::new(|| {
    use Method as M;
    vec![
        M::unary("/etcdserverpb.KV/Range", "kv/range", kv::range),
        M::unary("/etcdserverpb.KV/Put", "kv/put", kv::put),
        M::unary("/etcdserverpb.KV/Txn", "kv/txn", kv::txn),
        M::unary("/etcdserverpb.KV/DeleteRange", "kv/deleterange", kv::delete_range),
        M::unary("/etcdserverpb.KV/Compact", "kv/compaction", kv::compact),
        M::stream("/etcdserverpb.KV/RangeStream", "", kv::range_stream),
        M::stream("/etcdserverpb.Watch/Watch", "watch", watch::watch),
        M::stream("/etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive", lease::keep_alive),
        M::unary("/etcdserverpb.Lease/LeaseGrant", "lease/grant", lease::grant),
        M::unary("/etcdserverpb.Lease/LeaseRevoke", "lease/revoke", lease::revoke),
        M::unary("/etcdserverpb.Lease/LeaseTimeToLive", "lease/timetolive", lease::time_to_live),
        M::unary("/etcdserverpb.Lease/LeaseLeases", "lease/leases", lease::list),
        M::unary("/v3lockpb.Lock/Lock", "lock/lock", election::lock),
        M::unary("/v3lockpb.Lock/Unlock", "lock/unlock", election::unlock),
        M::unary("/v3electionpb.Election/Campaign", "election/campaign", election::campaign),
        M::unary("/v3electionpb.Election/Proclaim", "election/proclaim", election::proclaim),
        M::unary("/v3electionpb.Election/Leader", "election/leader", election::leader),
        M::stream("/v3electionpb.Election/Observe", "election/observe", election::observe),
        M::unary("/v3electionpb.Election/Resign", "election/resign", election::resign),
        M::unary("/etcdserverpb.Auth/Authenticate", "auth/authenticate", auth::authenticate)
            .public(),
        M::unary("/etcdserverpb.Auth/AuthEnable", "auth/enable", auth::auth_enable),
        M::unary("/etcdserverpb.Auth/AuthDisable", "auth/disable", auth::auth_disable),
        M::unary("/etcdserverpb.Auth/AuthStatus", "auth/status", auth::auth_status),
        M::unary("/etcdserverpb.Auth/UserAdd", "auth/user/add", auth::user_add),
        M::unary("/etcdserverpb.Auth/UserGet", "auth/user/get", auth::user_get),
        M::unary("/etcdserverpb.Auth/UserList", "auth/user/list", auth::user_list),
        M::unary("/etcdserverpb.Auth/UserDelete", "auth/user/delete", auth::user_delete),
        M::unary(
            "/etcdserverpb.Auth/UserChangePassword",
            "auth/user/changepw",
            auth::user_change_password,
        ),
        M::unary("/etcdserverpb.Auth/UserGrantRole", "auth/user/grant", auth::user_grant_role),
        M::unary("/etcdserverpb.Auth/UserRevokeRole", "auth/user/revoke", auth::user_revoke_role),
        M::unary("/etcdserverpb.Auth/RoleAdd", "auth/role/add", auth::role_add),
        M::unary("/etcdserverpb.Auth/RoleGet", "auth/role/get", auth::role_get),
        M::unary("/etcdserverpb.Auth/RoleList", "auth/role/list", auth::role_list),
        M::unary("/etcdserverpb.Auth/RoleDelete", "auth/role/delete", auth::role_delete),
        M::unary(
            "/etcdserverpb.Auth/RoleGrantPermission",
            "auth/role/grant",
            auth::role_grant_permission,
        ),
        M::unary(
            "/etcdserverpb.Auth/RoleRevokePermission",
            "auth/role/revoke",
            auth::role_revoke_permission,
        ),
        M::unary("/etcdserverpb.Cluster/MemberList", "cluster/member/list", members::list),
        M::refused("/etcdserverpb.Cluster/MemberAdd", "cluster/member/add", NO_ADDING),
        M::refused("/etcdserverpb.Cluster/MemberRemove", "cluster/member/remove", NO_REMOVING),
        M::refused("/etcdserverpb.Cluster/MemberUpdate", "cluster/member/update", NO_UPDATING),
        M::refused("/etcdserverpb.Cluster/MemberPromote", "cluster/member/promote", NO_UPDATING),
        M::unary("/etcdserverpb.Maintenance/Status", "maintenance/status", maintenance::status)
            .public(),
        M::unary("/etcdserverpb.Maintenance/Alarm", "maintenance/alarm", maintenance::alarm),
        M::unary(
            "/etcdserverpb.Maintenance/Defragment",
            "maintenance/defragment",
            maintenance::defragment,
        ),
        M::unary("/etcdserverpb.Maintenance/Hash", "maintenance/hash", maintenance::hash),
        M::unary("/etcdserverpb.Maintenance/HashKV", "maintenance/hashkv", maintenance::hash),
        M::refused("/etcdserverpb.Maintenance/Snapshot", "maintenance/snapshot", NO_SNAPSHOTS),
        M::refused(
            "/etcdserverpb.Maintenance/MoveLeader",
            "maintenance/transfer-leadership",
            NO_MOVING,
        ),
        M::refused("/etcdserverpb.Maintenance/Downgrade", "maintenance/downgrade", NO_DOWNGRADES),
        M::unary("/grpc.health.v1.Health/Check", "", maintenance::check_health).public(),
        M::stream("/grpc.health.v1.Health/Watch", "", maintenance::watch_health).public(),
    ]
});

/// Returns all methods.
pub(crate) fn all() -> &'static [Method] {
    &METHODS
}
