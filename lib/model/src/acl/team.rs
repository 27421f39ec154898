//! The roles of a team. Each is an ordinary role with one policy of the same name.
//!
//! Servers recognise them by their names and their exact rules. So the rules of a released
//! [`TeamEdition`] may never change.

use serde::{Deserialize, Serialize};

use super::authority::Resource;
use super::rules::{AccessLevel, PolicyRules};
use crate::id::{AclId, Name};
use crate::row::AclPolicyV1;

/// What a member or an application of a team may do in the team's namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TeamRole {
    /// May do everything, and chooses the publishers, editors and readers.
    Owner,
    /// Publishes files.
    Publisher,
    /// Reads files, and writes their drafts.
    Editor,
    /// Reads files that are not secret.
    Reader,
    /// Registers and discovers services, and reads all files, through any protocol.
    App,
}

/// A set of rules for the roles of a team.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TeamEdition {
    /// Rules without sessions and prepared queries, which stored policies can have. They are recognised,
    /// but never created.
    First,
    /// Adds sessions and prepared queries, and lets all roles read the catalog.
    Second,
    /// Lets applications write Dubbo's metadata.
    Third,
}

impl TeamEdition {
    /// The edition that new teams get.
    pub const CURRENT: Self = Self::Third;
}

/// A user who has a role of a team.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TeamMember {
    /// Name of the user.
    pub user: Name,
    /// The role.
    pub role: TeamRole,
}

/// Body of [`AclWrite::TeamDelete`](super::AclWrite::TeamDelete).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TeamRemoval {
    /// The namespace of the team.
    pub namespace: Name,
    /// Accessor ids of tokens. The user of a token goes with it.
    pub tokens: Vec<AclId>,
    /// Ids of roles.
    pub roles: Vec<AclId>,
    /// Ids of policies.
    pub policies: Vec<AclId>,
    /// Whether the primary datacenter carries it out, which must not have the namespace then. Otherwise, the
    /// datacenter that gets the request deletes its namespace, and those of the objects that it owns.
    pub is_for_primary: bool,
}

impl TeamRemoval {
    /// Maximum number of tokens, roles and policies together.
    pub const OBJECTS_MAX: usize = 50_000;
}

/// The policy with which an account makes a team's namespace its home. It grants nothing, and belongs to
/// no role.
#[derive(Debug, Clone, Copy)]
pub struct HomePolicy<'a> {
    /// The namespace of the team, which must be a valid name.
    pub namespace: &'a str,
}

impl HomePolicy<'_> {
    /// Returns the name of the policy.
    pub fn name(self) -> String {
        format!("{}-home", self.namespace)
    }

    /// Returns the rules of the policy.
    pub fn rules(self) -> String {
        format!("namespace \"{}\" {{\n  home = true\n}}\n", self.namespace)
    }

    /// Whether a text has exactly the rules of the policy, in any layout.
    pub fn has_rules(self, text: &str) -> bool {
        PolicyRules::parse_stored(text) == PolicyRules::parse_stored(&self.rules())
    }
}

impl TeamRole {
    /// All roles.
    pub const ALL: [Self; 5] =
        [Self::Owner, Self::Publisher, Self::Editor, Self::Reader, Self::App];
    /// The roles for people.
    pub const OF_MEMBERS: [Self; 4] = [Self::Owner, Self::Publisher, Self::Editor, Self::Reader];

    /// Returns the word for the role in commands and in the API.
    pub fn word(self) -> &'static str {
        match self {
            Self::Owner => "owner",
            Self::Publisher => "publisher",
            Self::Editor => "editor",
            Self::Reader => "reader",
            Self::App => "app",
        }
    }

    /// Returns the one of [`TeamRole::OF_MEMBERS`] that has this word.
    pub fn of_member(word: &str) -> Option<Self> {
        Self::OF_MEMBERS.into_iter().find(|role| role.word() == word)
    }

    /// Returns the name of the role and of its policy.
    pub fn name(self, namespace: &str) -> String {
        format!("{namespace}-{}", self.word())
    }

    /// Whether a policy is that of the role `app` of any team. This stays true after an edit of its rules,
    /// as long as they name the team's namespace, because the team still knows its accounts.
    pub fn is_app_policy(name: &str, rules: &str) -> bool {
        let Ok(rules) = PolicyRules::parse_stored(rules) else { return false };
        let mut blocks = rules.blocks.keys().filter(|block| !block.prefix);
        blocks.any(|block| Self::App.name(&block.name).eq_ignore_ascii_case(name))
    }

    /// Returns the level that the role has for all objects of each resource.
    pub fn levels(self, edition: TeamEdition) -> Vec<(Resource, AccessLevel)> {
        use AccessLevel::{Read, Write};
        use Resource::{AppConfigMetadata, Node, Query, Service, Session};

        let added: &[_] = match (edition, self) {
            (TeamEdition::First, _) => &[],
            (TeamEdition::Third, Self::App) => {
                &[(Session, Write), (Query, Write), (AppConfigMetadata, Write)]
            }
            (_, Self::Owner | Self::App) => &[(Session, Write), (Query, Write)],
            (_, _) => &[(Service, Read), (Node, Read)],
        };
        [self.first_levels(), added].concat()
    }

    fn first_levels(self) -> &'static [(Resource, AccessLevel)] {
        use AccessLevel::{Read, Write};
        use Resource::{AppConfig, AppConfigDraft, AppConfigSecret, Key, Node, Service, Znode};
        match self {
            Self::Owner => &[
                (AppConfig, Write),
                (AppConfigDraft, Write),
                (AppConfigSecret, Read),
                (Service, Write),
                (Node, Write),
                (Key, Write),
                (Znode, Write),
            ],
            Self::Publisher => &[(AppConfig, Write), (AppConfigDraft, Write)],
            Self::Editor => &[(AppConfig, Read), (AppConfigDraft, Write)],
            Self::Reader => &[(AppConfig, Read)],
            // Clients of etcd and ZooKeeper register by writing keys and znodes.
            Self::App => &[
                (AppConfig, Read),
                (AppConfigSecret, Read),
                (Service, Write),
                (Node, Write),
                (Key, Write),
                (Znode, Write),
            ],
        }
    }

    /// Returns the rules of the role's policy. `namespace` must be a valid name.
    pub fn rules(self, namespace: &str, edition: TeamEdition) -> String {
        let lines = self.levels(edition).into_iter().map(|(resource, level)| {
            format!("  {}_prefix \"\" {{ policy = \"{}\" }}\n", resource.word(), level.word())
        });
        format!("namespace \"{namespace}\" {{\n{}}}\n", lines.collect::<String>())
    }

    /// Returns the latest edition in which this role has exactly the rules of a text, in any layout.
    pub fn edition_of(self, namespace: &str, text: &str) -> Option<TeamEdition> {
        let given = PolicyRules::parse_stored(text);
        let mut editions =
            [TeamEdition::Third, TeamEdition::Second, TeamEdition::First].into_iter();
        editions.find(|it| given == PolicyRules::parse_stored(&self.rules(namespace, *it)))
    }

    /// Whether this is the role's policy: it has its name and its rules, in all datacenters.
    pub fn is_policy(self, namespace: &str, policy: &AclPolicyV1) -> bool {
        policy.name.eq_ignore_ascii_case(&self.name(namespace))
            && policy.datacenters.is_empty()
            && self.edition_of(namespace, &policy.rules).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Existing teams have these rules in their policies, so the rows must never change.
    #[test]
    fn released_rules_of_roles_are_recognised() {
        let owner = "appconfig=write appconfig_draft=write appconfig_secret=read";
        let app = "appconfig=read appconfig_secret=read";
        let objects = "service=write node=write key=write znode=write";
        let locks = "session=write query=write";
        let catalog = "service=read node=read";

        for (role, first, added) in [
            (TeamRole::Owner, &*format!("{owner} {objects}"), locks),
            (TeamRole::Publisher, "appconfig=write appconfig_draft=write", catalog),
            (TeamRole::Editor, "appconfig=read appconfig_draft=write", catalog),
            (TeamRole::Reader, "appconfig=read", catalog),
            (TeamRole::App, &*format!("{app} {objects}"), locks),
        ] {
            let edition_of = |levels: &str| {
                let rules = levels.split(' ').map(|level| {
                    let (resource, level) = level.split_once('=').expect("a pair");
                    format!("{resource}_prefix \"\" {{ policy = {level:?} }}\n")
                });
                role.edition_of(
                    "shop",
                    &format!("namespace \"shop\" {{\n{}}}", String::from_iter(rules)),
                )
            };

            assert_eq!(edition_of(first), Some(TeamEdition::First), "{role:?}");

            let mut latest = format!("{first} {added}");
            if role == TeamRole::App {
                assert_eq!(edition_of(&latest), Some(TeamEdition::Second));
                latest.push_str(" appconfig_metadata=write");
            }
            assert_eq!(edition_of(&latest), Some(TeamEdition::Third), "{role:?}");
        }
    }
}
