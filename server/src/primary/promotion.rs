//! Decides whether and how this datacenter can become the primary one.

use std::collections::BTreeSet;

use model::Name;
use model::primary::{DatacenterStatus, DifferenceList, PromotionKind, PromotionReport};
use model::row::PrimaryChoiceV1;
use model::rpc::RpcError;
use state::State;

/// The answer of each other datacenter to a request for its status.
pub(crate) type StatusAnswers = Vec<(Name, Result<DatacenterStatus, RpcError>)>;

/// Why a datacenter cannot be promoted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PromotionRefusal {
    #[error(
        "the datacenter {0} has servers of an earlier release, which cannot follow a promotion; \
         upgrade all its servers first"
    )]
    NotUpgraded(Name),
    #[error(
        "{0} has no copies of the tokens, so they would be lost; set acl.enable_token_replication \
         on its servers while the primary datacenter runs, or promote a datacenter that has them"
    )]
    NoTokens(Name),
    #[error("{0} has just been promoted; check `muster operator primary`, and try again")]
    Outdated(Name),
}

/// A promotion that can be carried out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PromotionPlan {
    /// The choice to store.
    pub(crate) choice: PrimaryChoiceV1,
    /// Its effects, without the differences.
    pub(crate) report: PromotionReport,
}

/// Returns the plan for the datacenter with the status `own` and this state.
pub(crate) fn plan(
    own: &DatacenterStatus,
    others: &StatusAnswers,
    state: &State,
) -> Result<PromotionPlan, PromotionRefusal> {
    let is_old = |answer: &Result<DatacenterStatus, RpcError>| match answer {
        Ok(status) => !status.is_upgraded && own.is_related(status),
        Err(error) => matches!(error, RpcError::Protocol(_)),
    };
    let old = others.iter().find(|(_, answer)| is_old(answer)).map(|(name, _)| name);
    if let Some(name) = (!own.is_upgraded).then_some(&own.name).or(old) {
        return Err(PromotionRefusal::NotUpgraded(Name::clone(name)));
    }
    if !own.has_tokens {
        return Err(PromotionRefusal::NoTokens(Name::clone(&own.name)));
    }

    let answered = others.iter().filter_map(|(_, answer)| answer.as_ref().ok());
    let related: Vec<_> = answered.filter(|other| own.is_related(other)).collect();
    let rank = own.choice.as_ref().map(PrimaryChoiceV1::rank);
    if let Some(newer) = related.iter().flat_map(|it| &it.choice).find(|it| Some(it.rank()) > rank)
    {
        return Err(PromotionRefusal::Outdated(Name::clone(&newer.datacenter)));
    }

    // A primary datacenter that is handing over takes its role back from the next one, which may have it already.
    let previous = own.handover.as_ref().map_or(&own.primary, |next| &next.datacenter);
    let answer = others.iter().find(|(name, _)| name == previous).map(|(_, answer)| answer);
    let (kind, cause) = match answer {
        _ if *previous == own.name => (PromotionKind::Unneeded, String::new()),
        Some(Ok(other)) if other.primary == own.primary => (PromotionKind::Handover, String::new()),
        Some(Ok(other)) => {
            (PromotionKind::Forced, format!("it takes {} for the primary one", other.primary))
        }
        Some(Err(error)) => (PromotionKind::Forced, error.to_string()),
        None => (PromotionKind::Forced, "none of its servers is known".to_owned()),
    };

    let newer = related.iter().filter(|other| kind == PromotionKind::Forced && !covers(own, other));
    let silent = others.iter().filter(|(name, answer)| answer.is_err() && name != previous);
    let report = PromotionReport {
        kind,
        datacenter: Name::clone(&own.name),
        previous: Name::clone(previous),
        cause: cause.into(),
        copies_age_ms: own.copies_age_ms,
        newer: newer.map(|other| Name::clone(&other.name)).collect(),
        silent: silent.map(|(name, _)| Name::clone(name)).collect(),
        auth_methods: match own.primary == own.name {
            true => Vec::new(),
            false => global_methods(answer.and_then(|it| it.as_ref().ok()), state),
        },
        differences: DifferenceList::default(),
    };
    Ok(PromotionPlan { choice: next_choice(own, &related), report })
}

/// Whether a datacenter has seen all changes that another one has, in the groups that both copy.
pub(crate) fn covers(own: &DatacenterStatus, other: &DatacenterStatus) -> bool {
    other.seen.iter().all(|(group, theirs)| {
        own.seen.iter().all(|(own_group, ours)| own_group != group || ours.covers(theirs))
    })
}

/// Returns a choice of this datacenter above all others that are stored, or that a handover has prepared.
fn next_choice(own: &DatacenterStatus, related: &[&DatacenterStatus]) -> PrimaryChoiceV1 {
    let prepared = related.iter().chain([&own]).flat_map(|status| &status.handover);
    let earlier = prepared.filter(|next| next.datacenter != own.name).chain(&own.choice);

    let mut choice = PrimaryChoiceV1 {
        number: earlier.map(|choice| choice.number).max().unwrap_or(0).saturating_add(1),
        datacenter: Name::clone(&own.name),
        primaries: own.choice.iter().flat_map(|choice| choice.primaries.clone()).collect(),
    };
    choice.add_primaries([&own.name, &own.primary]);
    choice
}

/// Returns the auth methods of the primary datacenter that create global tokens. If that is silent, only their
/// tokens tell.
fn global_methods(primary: Option<&DatacenterStatus>, state: &State) -> Vec<Name> {
    if let Some(primary) = primary {
        let methods = primary.auth_methods.iter().flatten();
        return methods.filter(|(_, is_global)| *is_global).map(|(name, _)| name.clone()).collect();
    }

    let tables = state.acl();
    let tokens = tables.tokens();
    let logins = tokens.iter().filter(|it| !it.local && it.signed_in_user().is_none());
    let names: BTreeSet<&Name> = logins.map(|token| &token.auth_method).collect();
    let is_own =
        |name: &str| tables.auth_method(name).is_some_and(|it| &*it.token_locality == "global");
    names.into_iter().filter(|name| !name.is_empty() && !is_own(name)).cloned().collect()
}
