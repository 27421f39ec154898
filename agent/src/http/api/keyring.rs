//! `/v1/operator/keyring`: the gossip encryption keys of the agents in all datacenters. As in
//! Consul, the parameter `dc` has no effect.

use std::collections::BTreeMap;
use std::sync::Arc;

use gossip::{
    ClusterKeyring, KeyringOutcome, KeyringReach, KeyringStatus, MemberStanding, UnreachedMember,
};
use http::{HeaderName, HeaderValue, Method};
use model::Name;
use model::api::input::ObjectReader;
use model::api::json::{Json, ObjectWriter};
use model::gossip::keyring::{GossipKey, KeyringAnswer, KeyringDatacenter, KeyringOp};
use model::gossip::members::{MemberState, MembershipError};

use crate::http::call::{Call, decode_failed};
use crate::http::context::RoutePermission;
use crate::http::error::ApiError;
use crate::http::response::ApiResponse;
use crate::http::route::{JSON_BODY_MAX, Route};

/// Names the members that a request has not reached. Consul's clients expect no body after a change.
const UNREACHED: HeaderName = HeaderName::from_static("x-muster-unreached");
/// Maximum number of members in that header, and of reasons in an error.
const NAMED_MAX: usize = 50;

pub(crate) fn routes(keyring: Arc<dyn ClusterKeyring>) -> Vec<Route> {
    const PATH: &str = "/v1/operator/keyring";
    let write = |method, op: fn(GossipKey) -> KeyringOp| {
        let keyring = Arc::clone(&keyring);
        Route::new(method, PATH, move |call| change(call, Arc::clone(&keyring), op))
            .body_max(JSON_BODY_MAX)
            .needs(RoutePermission::KeyringWrite)
    };
    let listed = Arc::clone(&keyring);
    let routes = vec![
        Route::get(PATH, move |call| list(call, Arc::clone(&listed)))
            .needs(RoutePermission::KeyringRead),
        write(Method::POST, KeyringOp::Install),
        write(Method::PUT, KeyringOp::Use),
        write(Method::DELETE, KeyringOp::Remove),
    ];
    routes.into_iter().map(Route::in_any_namespace).collect()
}

/// The members of one gossip pool.
struct Pool<'a> {
    /// Datacenter of a LAN pool; `None` for the WAN pool.
    datacenter: Option<&'a str>,
    /// Names and answers of the members.
    members: Vec<(Name, &'a KeyringAnswer)>,
    /// Why the datacenter did not answer.
    unreachable: Option<&'a str>,
    /// The members that have not answered. Those that were not asked are not in `members`, because clients
    /// of Consul wait until each key is on `NumNodes` members.
    unreached: Vec<&'a UnreachedMember>,
}

/// Groups the members by pool: first the WAN pool, then the LAN pool of each datacenter. All pools
/// use the same keys. So a server, which is a member of two pools, is listed with the same answer
/// in each.
fn pools<'a>(
    datacenters: &'a [KeyringDatacenter],
    unreached: &'a [UnreachedMember],
    local_only: bool,
) -> Vec<Pool<'a>> {
    let lan = datacenters.iter().map(|datacenter| {
        let members = datacenter.members.iter().flatten();
        Pool {
            datacenter: Some(&datacenter.name),
            members: members.map(|member| (Name::clone(&member.name), &member.answer)).collect(),
            unreachable: datacenter.members.as_ref().err().map(String::as_str),
            unreached: unreached.iter().filter(|it| it.datacenter == datacenter.name).collect(),
        }
    });
    let servers = datacenters.iter().flat_map(|datacenter| {
        let servers = datacenter.members.iter().flatten().filter(|member| member.wan);
        servers.map(move |member| {
            let name = format!("{}.{}", member.name, datacenter.name);
            (name.into(), &member.answer)
        })
    });
    let servers: Vec<_> = if local_only { Vec::new() } else { servers.collect() };
    let wan = Pool { datacenter: None, members: servers, unreachable: None, unreached: Vec::new() };
    (!wan.members.is_empty()).then_some(wan).into_iter().chain(lan).collect()
}

async fn list(call: Call, keyring: Arc<dyn ClusterKeyring>) -> Result<ApiResponse, ApiError> {
    call.own_options()?;
    relay_factor(&call)?;
    let local_only = local_only(&call)?;
    let (datacenters, unreached) = if local_only {
        list_locally(&call).await?
    } else {
        let outcome = keyring.request(KeyringOp::List, false).await.map_err(gossip_failed)?;
        (outcome.datacenters, outcome.reach.unreached)
    };

    // Members without an answer or without keys are named in `Messages`. The request fails only if
    // no member returned its keys.
    let mut members = datacenters.iter().flat_map(|datacenter| datacenter.members.iter().flatten());
    if !members.any(|member| matches!(member.answer, KeyringAnswer::Keys(_))) {
        return Err(failed(&datacenters, &unreached, local_only));
    }
    let mut json = Json::default();
    json.array(pools(&datacenters, &unreached, local_only), |json, pool| {
        json.object(|fields| describe(fields, &call.context.config.datacenter, &pool));
    });
    Ok(naming(ApiResponse::json(json.into_bytes()), &datacenters, &unreached))
}

/// Lists the keys of this datacenter without asking a server.
async fn list_locally(
    call: &Call,
) -> Result<(Vec<KeyringDatacenter>, Vec<UnreachedMember>), ApiError> {
    let gossip = &call.context.gossip;
    let datacenter = Name::from(call.context.config.datacenter.as_str());
    let answers = gossip.keyring(KeyringOp::List).await.map_err(gossip_failed)?;

    let members = gossip.members();
    let failed = members.list.iter().filter(|member| member.state == MemberState::Failed);
    let silent = answers.iter().filter(|it| matches!(it.answer, KeyringAnswer::Silent(_)));
    let unreached = failed
        .map(|member| (&member.name, MemberStanding::Unknown))
        .chain(silent.map(|member| (&member.name, MemberStanding::Silent)))
        .map(|(name, standing)| UnreachedMember {
            datacenter: Name::clone(&datacenter),
            name: Name::clone(name),
            standing,
        })
        .collect();
    Ok((vec![KeyringDatacenter { name: datacenter, members: Ok(answers) }], unreached))
}

async fn change(
    call: Call,
    keyring: Arc<dyn ClusterKeyring>,
    op: fn(GossipKey) -> KeyringOp,
) -> Result<ApiResponse, ApiError> {
    let is_forced = call.params.is_on("force")?;
    // The change reaches all datacenters, so `dc` only has to be one of them.
    call.write_options()?;
    let body = call.json()?;
    let mut fields = ObjectReader::new(&body, "KeyringRequest").map_err(decode_failed)?;
    let key = fields.text(&["Key"]).map_err(decode_failed)?;
    fields.finish().map_err(decode_failed)?;
    relay_factor(&call)?;
    if local_only(&call)? {
        return Err(ApiError::BadRequest(
            "Invalid use of local-only: local-only can only be set for list requests".to_owned(),
        ));
    }
    // In Consul, the members reject an invalid key one by one, which results in a 500.
    let key = key.parse::<GossipKey>().map_err(|error| ApiError::Internal(error.to_string()))?;

    let KeyringOutcome { datacenters, reach, status } =
        keyring.request(op(key), is_forced).await.map_err(gossip_failed)?;
    match status {
        KeyringStatus::Done => Ok(naming(ApiResponse::empty(), &datacenters, &reach.unreached)),
        KeyringStatus::NeedsForce => Err(needs_force(reach)),
        KeyringStatus::Failed => Err(failed(&datacenters, &reach.unreached, false)),
    }
}

/// Adds the header with the members and the datacenters that have not answered.
fn naming(
    response: ApiResponse,
    datacenters: &[KeyringDatacenter],
    unreached: &[UnreachedMember],
) -> ApiResponse {
    let whole = datacenters.iter().filter(|it| it.members.is_err());
    let whole = whole.map(|datacenter| format!("*.{}", datacenter.name));
    let single = unreached.iter().map(|member| format!("{}.{}", member.name, member.datacenter));
    let names = shortened(whole.chain(single).collect()).join(", ");

    match HeaderValue::from_str(&names.escape_default().to_string()) {
        Ok(value) if !names.is_empty() => response.header(UNREACHED, value),
        _ => response,
    }
}

fn shortened(mut texts: Vec<String>) -> Vec<String> {
    if texts.len() > NAMED_MAX {
        let more = texts.split_off(NAMED_MAX).len();
        texts.push(format!("and {more} more"));
    }
    texts
}

fn needs_force(KeyringReach { unreached, mut obstacles }: KeyringReach) -> ApiError {
    let down = unreached.iter().filter(|member| member.standing == MemberStanding::Down);
    obstacles.extend(down.map(UnreachedMember::to_string));

    let list: String = shortened(obstacles).iter().map(|line| format!("\t* {line}\n")).collect();
    ApiError::Internal(format!(
        "no key was changed, because that could cut off working members:\n{list}Repair this first. To \
         cut them off, use muster keyring -force, or the parameter force"
    ))
}

fn gossip_failed(error: MembershipError) -> ApiError {
    ApiError::Internal(error.to_string())
}

fn local_only(call: &Call) -> Result<bool, ApiError> {
    match &*call.params.text("local-only") {
        "" => Ok(false),
        text => model::text::strconv::parse_bool(text)
            .map_err(|why| ApiError::BadRequest(format!("Error parsing local-only: {why}"))),
    }
}

/// Checks `relay-factor`, which has no effect: members answer directly, and a member that does not
/// answer is asked again.
fn relay_factor(call: &Call) -> Result<(), ApiError> {
    let text = call.params.text("relay-factor");
    if text.is_empty() {
        return Ok(());
    }
    match text.parse::<i64>() {
        Ok(0..=5) => Ok(()),
        Ok(_) => Err(ApiError::BadRequest(
            "Invalid relay-factor: Relay factor must be in range: [0, 5]".to_owned(),
        )),
        Err(_) => {
            let text = model::text::duration::quote(&text);
            let why = format!("strconv.Atoi: parsing {text}: invalid syntax");
            Err(ApiError::BadRequest(format!("Error parsing relay factor: {why}")))
        }
    }
}

fn describe(fields: &mut ObjectWriter<'_>, own_datacenter: &str, pool: &Pool<'_>) {
    let (mut keys, mut primary) = (BTreeMap::<&Name, u64>::new(), BTreeMap::<&Name, u64>::new());
    for (_, answer) in &pool.members {
        if let KeyringAnswer::Keys(found) = answer {
            found.iter().for_each(|key| *keys.entry(key).or_default() += 1);
            found.first().into_iter().for_each(|key| *primary.entry(key).or_default() += 1);
        }
    }
    fields.bool("WAN", pool.datacenter.is_none());
    fields.text("Datacenter", pool.datacenter.unwrap_or(own_datacenter));
    fields.text("Segment", "");
    let messages = pool.messages();
    if !messages.is_empty() {
        fields.name("Messages").object(|fields| {
            messages.iter().for_each(|(name, text)| fields.key(name).text(text));
        });
    }
    for (name, counts) in [("Keys", keys), ("PrimaryKeys", primary)] {
        fields.name(name).object(|fields| {
            counts.into_iter().for_each(|(key, count)| fields.key(key).number(count));
        });
    }
    fields.number("NumNodes", pool.members.len() as u64);
    if let Some(error) = pool.error() {
        fields.text("Error", &error);
    }
}

impl Pool<'_> {
    /// Returns the errors of single members, by name.
    fn messages(&self) -> BTreeMap<&str, &str> {
        let said = self.members.iter().filter_map(|(name, answer)| match answer {
            KeyringAnswer::Keys(_) => None,
            KeyringAnswer::Refused(why) | KeyringAnswer::Silent(why) => Some((&**name, &**why)),
        });
        let unreached = self.unreached.iter().map(|it| (&*it.name, it.standing.text()));
        unreached.chain(said).collect()
    }

    /// Returns why the datacenter did not answer, or Serf's summary of the members' errors.
    fn error(&self) -> Option<String> {
        if let Some(why) = self.unreachable {
            return Some(why.to_owned());
        }
        let count = |wanted: fn(&KeyringAnswer) -> bool| {
            self.members.iter().filter(|(_, answer)| wanted(answer)).count()
        };
        let all = self.members.len();
        let refused = count(|answer| matches!(answer, KeyringAnswer::Refused(_)));
        let silent = count(|answer| matches!(answer, KeyringAnswer::Silent(_)));
        match (refused, silent) {
            (0, 0) => None,
            (0, silent) => Some(format!("{}/{all} nodes reported success", all - silent)),
            (refused, _) => Some(format!("{refused}/{all} nodes reported failure")),
        }
    }
}

/// Returns an error 500 that lists every pool and member with a failure, in Consul's format.
fn failed(
    datacenters: &[KeyringDatacenter],
    unreached: &[UnreachedMember],
    local_only: bool,
) -> ApiError {
    let mut lines = Vec::new();
    for pool in pools(datacenters, unreached, local_only) {
        let name = pool.datacenter.map_or("WAN".to_owned(), |name| format!("{name} (LAN)"));
        lines.extend(pool.error().map(|error| format!("{name} error: {error}")));
        lines.extend(pool.messages().into_iter().map(|(name, text)| format!("{name}: {text}")));
    }
    let errors = if lines.len() == 1 { "error" } else { "errors" };
    let list: String = lines.iter().map(|line| format!("\t* {line}\n")).collect();
    ApiError::Internal(format!("{} {errors} occurred:\n{list}\n", lines.len()))
}
