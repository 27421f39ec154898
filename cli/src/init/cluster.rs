//! The servers and secrets of a cluster, and the permissions of its tokens.

use std::net::{IpAddr, SocketAddr};

use model::AclId;
use model::text::hex;
use rt::Rng;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::acl_setup::{AclSetup, OldSecrets};
use super::datacenters::KnownDatacenters;
use super::extra_names::ExtraNames;
use super::features::ClusterFeatures;
use super::folders::MANAGEMENT_FILE;
use crate::control::keyring;
use crate::offline::certificates::{self, CA_DAYS, CertificateWithKey};

/// Folder for all client agents. No server can have this name.
pub(super) const CLIENTS: &str = "clients";
/// Folder for the administrator. No server can have this name.
pub(super) const ADMIN: &str = "admin";
/// Port on which the servers accept HTTPS.
pub(super) const HTTPS_PORT: u16 = 8501;
/// What the servers of a further datacenter need in the primary one: to copy tokens with their
/// secrets, to copy config entries, and to get an intermediate certificate.
const REPLICATION_RULES: &str = r#"acl      = "write"
operator = "write"
mesh     = "read"
service_prefix "" {
  policy     = "read"
  intentions = "read"
}
"#;
/// Maximum number of servers.
const SERVERS_MAX: usize = 9;
/// Maximum length of the name of a server or a datacenter, which is a label in DNS names (RFC 1035
/// §2.3.4).
const NAME_BYTES_MAX: usize = 63;

/// A datacenter as its folders describe it.
pub(super) struct ClusterPlan {
    pub(super) datacenter: String,
    pub(super) servers: Vec<PlannedServer>,
    pub(super) authority: CertificateWithKey,
    pub(super) gossip_key: String,
    /// The secret of the token with all permissions.
    pub(super) management_token: String,
    /// Token that all client agents use for their own requests.
    pub(super) client_token: PlannedToken,
    /// Token with which all agents answer DNS queries.
    pub(super) dns_token: PlannedToken,
    /// Token with which the servers copy from the primary datacenter. The first datacenter has none until
    /// `init -finish` finds another one in that role.
    pub(super) replication_token: Option<PlannedToken>,
    /// Accessor ids of the tokens of servers that were removed.
    pub(super) retired_tokens: Vec<String>,
    pub(super) old_secrets: OldSecrets,
    /// Whether the servers start without data, so that their settings must create the management token.
    pub(super) has_empty_servers: bool,
    /// Whether this datacenter was created without `-primary`. A promotion does not change that.
    pub(super) is_first: bool,
    pub(super) datacenters: KnownDatacenters,
    /// The servers of all datacenters that have just named the primary one.
    pub(super) answering_servers: Vec<SocketAddr>,
    pub(super) features: ClusterFeatures,
    pub(super) extra_names: ExtraNames,
}

pub(super) struct PlannedServer {
    /// Name of the node, and of its folder.
    pub(super) name: String,
    pub(super) address: IpAddr,
    pub(super) is_voter: bool,
    /// Token that the server's agent uses for its own requests.
    pub(super) token: PlannedToken,
}

pub(super) struct PlannedToken {
    pub(super) accessor: String,
    pub(super) secret: String,
}

impl PlannedToken {
    pub(super) fn random() -> Self {
        Self { accessor: random_id(), secret: random_id() }
    }
}

impl ClusterPlan {
    /// Checks the arguments, which have the form `[name=]address`, and chooses random secrets.
    pub(super) fn new(datacenter: &str, arguments: &[String]) -> Result<Self, String> {
        let mut plan = Self {
            datacenter: label("datacenter", datacenter)?,
            servers: Vec::new(),
            authority: certificates::self_signed(&certificates::authority(CA_DAYS, None))?,
            gossip_key: keyring::new_key()?,
            management_token: random_id(),
            client_token: PlannedToken::random(),
            dns_token: PlannedToken::random(),
            replication_token: None,
            retired_tokens: Vec::new(),
            old_secrets: OldSecrets::default(),
            has_empty_servers: true,
            is_first: true,
            datacenters: KnownDatacenters::default(),
            answering_servers: Vec::new(),
            features: ClusterFeatures::default(),
            extra_names: ExtraNames::default(),
        };
        for (number, argument) in (1..).zip(arguments) {
            plan.servers.push(PlannedServer::parse(argument, number)?);
        }
        plan.check().map(|()| plan)
    }

    /// Removes these servers or extra names. Then each argument adds a server, or gives the one with its
    /// name another address. Each of `non_voting` is like an argument, and takes away the server's vote. It
    /// may also be just the address of a server.
    pub(super) fn change_servers(
        &mut self,
        removed: &[String],
        arguments: &[String],
        non_voting: &[String],
    ) -> Result<(), String> {
        // A new server must not get the name of one that still runs.
        let next = self.next_number();
        for name in removed {
            let position = self.servers.iter().position(|it| it.name.eq_ignore_ascii_case(name));
            match position {
                Some(at) => self.retired_tokens.push(self.servers.remove(at).token.accessor),
                None if self.extra_names.remove(name) => {}
                None => return Err(format!("-remove: there is no server {name}")),
            }
        }

        let voters = arguments.iter().map(|argument| (argument.as_str(), true));
        let others =
            non_voting.iter().flat_map(|list| list.split(',')).map(|it| (it.trim(), false));
        for (number, (argument, is_voter)) in (next..).zip(voters.chain(others)) {
            let server = PlannedServer { is_voter, ..PlannedServer::parse(argument, number)? };
            let is_meant = |known: &&mut PlannedServer| match is_voter || argument.contains('=') {
                true => known.name == server.name,
                false => known.address == server.address,
            };
            match self.servers.iter_mut().find(is_meant) {
                Some(known) => {
                    known.address = server.address;
                    known.is_voter &= is_voter;
                }
                None => self.servers.push(server),
            }
        }
        self.check()
    }

    /// Returns the number for the name of the next server.
    fn next_number(&self) -> usize {
        let number = |it: &PlannedServer| it.name.strip_prefix("server-")?.parse::<u16>().ok();
        self.servers.iter().filter_map(number).max().map_or(self.servers.len(), usize::from) + 1
    }

    /// Checks that all servers can be in one cluster.
    pub(super) fn check(&self) -> Result<(), String> {
        if !(1..=SERVERS_MAX).contains(&self.servers.len()) {
            return Err(format!(
                "expected the addresses of 1 to {SERVERS_MAX} servers, got {}; for example: muster \
                 init 10.0.0.1 10.0.0.2 10.0.0.3",
                self.servers.len()
            ));
        }
        if self.voter_count() == 0 {
            return Err("at least one server must vote".to_owned());
        }
        for (position, server) in self.servers.iter().enumerate() {
            self.servers[..position].iter().try_for_each(|other| server.check_against(other))?;
            if self.datacenters.primary_servers().contains(&server.https_address()) {
                let name = self.primary_name();
                return Err(format!("{} is the address of a server in {name}", server.address));
            }
        }
        Ok(())
    }

    /// Makes this a secondary datacenter of `primary`, with the secrets that all share, and with its list
    /// of datacenters.
    pub(super) fn join(&mut self, primary: &Self) -> Result<(), String> {
        let name = &primary.datacenter;
        if !primary.is_primary() {
            return Err(format!(
                "{name} is not the primary datacenter; name the directory of {}",
                primary.primary_name()
            ));
        }
        if *name == self.datacenter {
            return Err(format!(
                "{name} is the primary datacenter; name the new one with -datacenter"
            ));
        }
        let OldSecrets { replaced, revoked } = &self.old_secrets;
        if replaced.iter().chain(revoked).any(|old| *old == primary.management_token) {
            return Err(format!(
                "the directory of {name} has a management token that was replaced; first copy \
                 {ADMIN}/{MANAGEMENT_FILE} from the directory of {} into it",
                self.datacenter
            ));
        }

        self.authority.clone_from(&primary.authority);
        self.gossip_key.clone_from(&primary.gossip_key);
        self.management_token.clone_from(&primary.management_token);
        self.answering_servers.clone_from(&primary.answering_servers);

        let promotions = self.datacenters.promotions.max(primary.datacenters.promotions);
        self.datacenters = KnownDatacenters { promotions, ..primary.datacenters.clone() };
        self.datacenters.primary = Some(name.clone());
        self.datacenters.insert(name, primary.https_addresses());
        self.datacenters.others.remove(&self.datacenter);
        self.check()
    }

    /// Whether this is the primary datacenter. Its directory owns the management token and the authority.
    pub(super) fn is_primary(&self) -> bool {
        self.datacenters.primary.is_none()
    }

    pub(super) fn primary_name(&self) -> &str {
        self.datacenters.primary.as_ref().unwrap_or(&self.datacenter)
    }

    /// Returns the HTTPS addresses of the primary datacenter's servers.
    pub(super) fn primary_servers(&self) -> Vec<SocketAddr> {
        match self.is_primary() {
            true => self.https_addresses(),
            false => self.datacenters.primary_servers().to_vec(),
        }
    }

    /// Whether this is a former primary datacenter that still needs `init -finish`.
    pub(super) fn lacks_replication_token(&self) -> bool {
        !self.is_primary() && self.replication_token.is_none()
    }

    pub(super) fn voter_count(&self) -> usize {
        self.servers.iter().filter(|server| server.is_voter).count()
    }

    pub(super) fn https_addresses(&self) -> Vec<SocketAddr> {
        self.servers.iter().map(PlannedServer::https_address).collect()
    }

    /// Names the server with this HTTPS address in a message.
    pub(super) fn server_at(&self, address: SocketAddr) -> String {
        let known = self.servers.iter().find(|server| server.https_address() == address);
        format!("{} at {}", known.map_or("the server", |server| &server.name), address.ip())
    }

    /// Returns a further name for the servers' certificates while the authority is being replaced. It
    /// differs in each round, so a handshake shows whether a server has installed that round's folder.
    pub(super) fn name_of_round(&self) -> Option<String> {
        let trusted = &self.authority.certificate;
        let has_several = trusted.matches("BEGIN CERTIFICATE").count() > 1;
        has_several.then(|| format!("round-{}.invalid", hex(&Sha256::digest(trusted)[..8])))
    }

    /// Returns the description of the token for this purpose. All datacenters have the same policies and
    /// tokens, so their names must differ.
    pub(super) fn token_description(&self, purpose: &str) -> String {
        match self.is_first && purpose != "replication" {
            true => purpose.to_owned(),
            false => format!("{purpose} in {}", self.datacenter),
        }
    }

    /// Returns the policies and the tokens that the agents need.
    pub(super) fn acl_setup(&self) -> AclSetup {
        let datacenter = &self.datacenter;
        let token = |purpose: &str, token: &PlannedToken, field: &str, permission: Value| {
            json!({"AccessorID": token.accessor, "SecretID": token.secret,
                "Description": self.token_description(purpose), field: [permission]})
        };
        let mut tokens = Vec::new();
        for PlannedServer { name, token: own, .. } in &self.servers {
            let identity = json!({"NodeName": name, "Datacenter": datacenter});
            tokens.push(token(&format!("agent of {name}"), own, "NodeIdentities", identity));
        }
        let name = format!("client-agents-{datacenter}");
        tokens.push(token("client agents", &self.client_token, "Policies", json!({"Name": name})));
        let template = json!({"TemplateName": "builtin/dns"});
        tokens.push(token("DNS", &self.dns_token, "TemplatedPolicies", template));
        let mut policies = vec![json!({"Name": name, "Rules": self.client_rules(),
            "Datacenters": [datacenter],
            "Description": "Lets an agent register any node except the servers"})];
        if let Some(replication) = &self.replication_token {
            let name = format!("replication-{datacenter}");
            tokens.push(token("replication", replication, "Policies", json!({"Name": name})));
            policies.push(json!({"Name": name, "Rules": REPLICATION_RULES,
                "Description": "Lets servers copy from the primary datacenter"}));
        }

        AclSetup {
            servers: self.primary_servers(),
            policies,
            tokens,
            retired_tokens: self.retired_tokens.clone(),
            old_secrets: self.old_secrets.clone(),
        }
    }

    /// Returns the rules for client agents. Their names are not known yet, so the rules allow all
    /// names except those of the servers.
    fn client_rules(&self) -> String {
        let mut rules = vec![
            "service_prefix \"\" { policy = \"read\" }\n".to_owned(),
            "node_prefix \"\" { policy = \"write\" }\n".to_owned(),
        ];
        let names = self.servers.iter().map(|server| &server.name);
        rules.extend(names.map(|name| format!("node \"{name}\" {{ policy = \"read\" }}\n")));
        rules.concat()
    }
}

impl PlannedServer {
    /// Parses `[name=]address`. The default name ends with `number`.
    pub(super) fn parse(argument: &str, number: usize) -> Result<Self, String> {
        if argument.starts_with('-') {
            return Err(format!("put the option {argument} before the addresses"));
        }
        let (name, text) = match argument.split_once('=') {
            Some((name, text)) => (label("server name", name)?, text),
            None => (format!("server-{number}"), argument),
        };
        if !rt::os::is_literal_name(&name) {
            return Err(format!("a server cannot be named {name}: Windows allows no such folder"));
        }
        if [CLIENTS, ADMIN].contains(&name.as_str()) {
            return Err(format!("a server cannot be named {name}: another folder has this name"));
        }
        let address = text.parse::<IpAddr>().map(|address| address.to_canonical());
        let address = address.map_err(|_| {
            format!("\"{text}\" is not an IP address; host names and ports are not supported")
        })?;
        if address.is_unspecified() || address.is_multicast() {
            return Err(format!("{address} is not the address of one machine"));
        }
        Ok(Self { name, address, is_voter: true, token: PlannedToken::random() })
    }

    /// Checks that both servers can be in one cluster.
    fn check_against(&self, other: &Self) -> Result<(), String> {
        if self.name == other.name {
            return Err(format!("two servers have the name {}", self.name));
        }
        if self.address == other.address {
            return Err(format!("two servers have the address {}", self.address));
        }
        if self.address.is_ipv4() != other.address.is_ipv4() {
            return Err("the servers must all have IPv4 addresses, or all IPv6".to_owned());
        }
        Ok(())
    }

    pub(super) fn https_address(&self) -> SocketAddr {
        SocketAddr::new(self.address, HTTPS_PORT)
    }
}

/// Returns a name in lower case, if it can be a part of DNS names. Such a name also needs no quoting
/// in HCL, in paths and in shell commands.
fn label(what: &str, text: &str) -> Result<String, String> {
    let is_valid = (1..=NAME_BYTES_MAX).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
        && text.trim_matches('-') == text;
    match is_valid {
        true => Ok(text.to_ascii_lowercase()),
        false => Err(format!(
            "{what} \"{text}\" must consist of 1 to {NAME_BYTES_MAX} letters, digits and hyphens, \
             without a hyphen at either end"
        )),
    }
}

fn random_id() -> String {
    AclId::from_random(Rng::from_os().bytes16()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(datacenter: &str, arguments: &str) -> Result<ClusterPlan, String> {
        let arguments: Vec<String> = arguments.split_whitespace().map(str::to_owned).collect();
        ClusterPlan::new(datacenter, &arguments)
    }

    #[test]
    fn servers_are_named_by_argument_or_position() {
        let cluster = cluster("Paris", "fd00::1 Ada=fd00::2 fd00::3").expect("valid");
        let names: Vec<&str> = cluster.servers.iter().map(|server| &*server.name).collect();
        assert_eq!(names, ["server-1", "ada", "server-3"]);
        assert_eq!(cluster.datacenter, "paris");
        assert_eq!(cluster.servers[1].https_address().to_string(), "[fd00::2]:8501");
    }

    #[test]
    fn servers_are_moved_added_and_removed() {
        let mut plan = cluster("dc1", "10.0.0.1 10.0.0.2 10.0.0.3").expect("valid");
        let [first, last] = [0, 2].map(|at| plan.servers[at].token.accessor.clone());
        let arguments = ["10.0.0.4", "Server-1=10.0.0.3"].map(str::to_owned);
        plan.change_servers(&["server-3".to_owned()], &arguments, &[]).expect("valid");
        let all: Vec<_> =
            plan.servers.iter().map(|it| format!("{}={}", it.name, it.address)).collect();
        assert_eq!(all, ["server-1=10.0.0.3", "server-2=10.0.0.2", "server-4=10.0.0.4"]);
        assert_eq!((&plan.servers[0].token.accessor, &plan.retired_tokens), (&first, &vec![last]));
        assert!(plan.change_servers(&[], &["10.0.0.2".to_owned()], &[]).is_err());
    }

    #[test]
    fn a_server_stays_without_a_vote_until_it_is_added_again() {
        let mut plan = cluster("dc1", "10.0.0.1 10.0.0.2").expect("valid");
        let mut change = |lists: [&str; 3]| {
            let [removed, arguments, non_voting] =
                lists.map(|list| list.split_whitespace().map(str::to_owned).collect::<Vec<_>>());
            plan.change_servers(&removed, &arguments, &non_voting)?;
            let without_vote = plan.servers.iter().filter(|it| !it.is_voter);
            Ok::<_, String>(without_vote.map(|it| it.name.clone()).collect::<Vec<_>>().join(" "))
        };

        assert_eq!(change(["", "", "10.0.0.3,ada=10.0.0.4"]), Ok("server-3 ada".into()));
        assert_eq!(change(["", "ada=10.0.0.5", "10.0.0.2"]), Ok("server-2 server-3 ada".into()));
        assert_eq!(change(["server-2", "server-2=10.0.0.2", ""]), Ok("server-3 ada".into()));
        assert_eq!(
            change(["", "", "10.0.0.1 10.0.0.2"]),
            Err("at least one server must vote".into())
        );
    }

    #[test]
    fn a_former_primary_does_not_take_back_a_token_that_it_has_replaced() {
        let mut former = cluster("dc1", "10.0.0.1").expect("valid");
        let promoted = cluster("dc2", "10.0.0.2").expect("valid");
        former.old_secrets.replaced.push(promoted.management_token.clone());
        assert!(former.join(&promoted).expect_err("refused").contains("first copy admin/"));
    }

    #[test]
    fn wrong_arguments_are_refused() {
        let (ten, long) = ("10.0.0.1 ".repeat(10), "d".repeat(64));
        for (datacenter, arguments, said) in [
            ("dc1", "", "1 to 9 servers, got 0"),
            ("dc1", ten.as_str(), "1 to 9 servers, got 10"),
            ("dc1", "a.example", "\"a.example\" is not an IP address"),
            ("dc1", "10.0.0.1:8301", "is not an IP address"),
            ("dc1", "0.0.0.0", "not the address of one machine"),
            ("dc1", "10.0.0.1 ::ffff:10.0.0.1", "two servers have the address 10.0.0.1"),
            ("dc1", "Server-2=10.0.0.1 10.0.0.2", "two servers have the name server-2"),
            ("dc1", "10.0.0.1 fd00::1", "all have IPv4"),
            ("dc1", "admin=10.0.0.1", "cannot be named admin"),
            ("dc1", "../a=10.0.0.1", "server name \"../a\" must consist of"),
            ("dc1", "=10.0.0.1", "server name \"\" must consist of"),
            ("dc1", "10.0.0.1 -dir=x", "put the option -dir=x before"),
            ("a-", "10.0.0.1", "datacenter \"a-\" must consist of"),
            (long.as_str(), "10.0.0.1", "1 to 63 letters"),
        ] {
            let error = cluster(datacenter, arguments).err().expect(said);
            assert!(error.contains(said), "{error}");
        }
    }
}
