//! `operator primary`: shows and changes which datacenter is the primary one.

use client::{BlockingClient, parse};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, input, no_arguments, out, wants_json};
use model::text::duration::GoDuration;
use reqwest::Method;
use serde::Deserialize;

use crate::session::indented;

const PATH: &str = "/v1/operator/primary";
const DRY_RUN: Flag = flag("dry-run", Kind::Bool, "Only show the preview.");

pub(crate) const COMMANDS: [Command; 3] = [
    Command {
        name: "operator primary",
        summary: "Shows which datacenter is the primary one, and how old the copies of the others are.
It also lists the differences that this datacenter holds back, for example after a restore of the primary one.",
        arguments: "",
        flags: || vec![FORMAT],
        client: true,
        run: show,
    },
    Command {
        name: "operator primary follow",
        summary: "Accepts the primary datacenter's side of all differences that this one holds back.
Objects that only this datacenter has are deleted, and revoked tokens that the primary one has work again.",
        arguments: "",
        flags: || vec![DRY_RUN, input::YES],
        client: true,
        run: follow,
    },
    Command {
        name: "operator primary promote",
        summary: "Makes this datacenter the primary one, without a restart.
If the old primary datacenter answers, it hands over all its changes. Repeat the command if it was interrupted.",
        arguments: "",
        flags: || {
            let force = flag("force", Kind::Bool, "Go on if the old primary cannot hand over.");
            vec![force, DRY_RUN, input::YES]
        },
        client: true,
        run: promote,
    },
];

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Overview {
    datacenter: String,
    primary: String,
    datacenters: Vec<DatacenterRow>,
    #[serde(flatten)]
    held: HeldDifferences,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DatacenterRow {
    name: String,
    error: String,
    primary: String,
    promotions: u64,
    handing_over_to: String,
    needs_token: bool,
    copies_age_seconds: Option<u64>,
    held_back: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HeldDifferences {
    held_back: u64,
    differences: Vec<Difference>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Difference {
    kind: String,
    #[serde(rename = "ID")]
    id: String,
    name: String,
    reason: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Promotion {
    kind: String,
    datacenter: String,
    previous: String,
    cause: String,
    copies_age_seconds: Option<u64>,
    newer: Vec<String>,
    silent: Vec<String>,
    auth_methods: Vec<String>,
    #[serde(flatten)]
    held: HeldDifferences,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Acceptance {
    remaining: u64,
    #[serde(flatten)]
    held: HeldDifferences,
}

/// Returns the notice for a restore of this datacenter, if others copy from it. Ask before the restore, which may
/// take the token away.
pub fn notice_of_restore(agent: &BlockingClient) -> Option<String> {
    let overview: Overview = agent.get(PATH, &[]).ok()?;
    let may_copy = |row: &&DatacenterRow| {
        row.name != overview.datacenter
            && (row.primary == overview.datacenter || !row.error.is_empty())
    };
    let names: Vec<&str> =
        overview.datacenters.iter().filter(may_copy).map(|row| &*row.name).collect();

    (overview.primary == overview.datacenter && !names.is_empty()).then(|| {
        format!(
            "This is the primary datacenter. The others ({}) keep their newer tokens, policies and config \
             entries, so there will be differences. Run `muster operator primary` there.",
            names.join(", ")
        )
    })
}

fn show(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let json = wants_json(given)?;
    let answer = BlockingClient::new(given)?.ok(Method::GET, PATH, &[], None)?;
    if json {
        return indented(&answer);
    }

    let overview: Overview = parse(&answer)?;
    let rows = overview.datacenters.iter().map(|row| row.cells(&overview.primary)).collect();
    out::line(format!("The primary datacenter is {}.", overview.primary));
    out::print_table(
        &["Datacenter", "Primary", "Promotions", "Copies", "Held back", "Problem"],
        rows,
    );
    if overview.held.held_back > 0 {
        out::line("");
        out::line(format!("{} holds these differences back:", overview.datacenter));
        overview.held.print();
        out::line(format!(
            "To accept the side of {}, run `muster operator primary follow`. To keep this one, run \
             `muster operator primary promote`.",
            overview.primary
        ));
    }
    Ok(())
}

impl DatacenterRow {
    fn cells(&self, primary: &str) -> Vec<String> {
        if !self.error.is_empty() {
            return [&self.name, "-", "-", "-", "-", &self.error].map(str::to_owned).into();
        }

        let copies = match self.copies_age_seconds {
            Some(seconds) => format!("{} old", age(seconds)),
            None if self.primary == self.name => "-".to_owned(),
            None => "none".to_owned(),
        };
        let problem = if self.primary != primary {
            "has another primary datacenter".to_owned()
        } else if !self.handing_over_to.is_empty() {
            format!("handing over to {}", self.handing_over_to)
        } else if self.needs_token {
            "needs a replication token".to_owned()
        } else {
            "-".to_owned()
        };
        let [promotions, held] = [self.promotions, self.held_back].map(|number| number.to_string());
        vec![self.name.clone(), self.primary.clone(), promotions, copies, held, problem]
    }
}

fn age(seconds: u64) -> GoDuration {
    GoDuration::from_millis(seconds.saturating_mul(1_000))
}

impl HeldDifferences {
    fn print(&self) {
        let row = |difference: &Difference| {
            let reason = match difference.reason.as_str() {
                "only-here" => "only here",
                "older-version" => "the primary has an older version",
                "returning" => "deleted here, but the primary has it",
                "name-taken" => "the primary has another one with this name",
                "linked" => "only in the primary, and links to one whose name is taken",
                other => other,
            };
            let cells = [&difference.kind, &difference.name, &difference.id, reason];
            cells.map(|text| if text.is_empty() { "-" } else { text }.to_owned()).into()
        };

        out::print_table(
            &["Kind", "Name", "ID", "Difference"],
            self.differences.iter().map(row).collect(),
        );
        let more = self.held_back.saturating_sub(self.differences.len() as u64);
        if more > 0 {
            out::line(format!(
                "{more} more are not listed, because of their number or the token's permissions."
            ));
        }
    }
}

/// Returns whether the command ends after its preview.
fn stops(given: &ParsedArgs, question: &str) -> Result<bool, String> {
    if given.is("dry-run") {
        return Ok(true);
    }
    match !given.is("yes") && input::user_declines(question) {
        true => Err("nothing was changed".to_owned()),
        false => Ok(false),
    }
}

fn follow(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let agent = BlockingClient::new(given)?;
    let path = format!("{PATH}/follow");

    let preview: Acceptance = parse(&agent.put(&path, &[("dry-run", "")], None)?)?;
    if preview.held.held_back == 0 {
        out::line("No differences are listed.");
    } else {
        out::line("The side of the primary datacenter wins in these differences:");
        preview.held.print();
    }
    if stops(given, "Make this datacenter's objects equal to those of the primary one?")? {
        return Ok(());
    }

    let done: Acceptance = parse(&agent.put(&path, &[], None)?)?;
    if done.remaining > 0 {
        return Err(format!(
            "{} differences remain, because local tokens have their ids or secrets; `muster operator \
             primary` lists them",
            done.remaining
        )
        .into());
    }
    out::line("This datacenter now has the objects of the primary one.");
    Ok(())
}

fn promote(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let agent = BlockingClient::new(given)?;
    let path = format!("{PATH}/promote");

    let preview: Promotion = parse(&agent.put(&path, &[("dry-run", "")], None)?)?;
    let Promotion { datacenter, previous, .. } = &preview;
    if preview.kind == "unneeded" {
        out::line(format!("{datacenter} is the primary datacenter already."));
        return Ok(());
    }
    preview.print();
    if preview.kind == "forced" && !given.is("force") && !given.is("dry-run") {
        return Err(format!(
            "nothing was changed; add -force to promote {datacenter} without {previous}"
        )
        .into());
    }
    if stops(given, &format!("Make {datacenter} the primary datacenter?"))? {
        return Ok(());
    }

    let force: &[(&str, &str)] = if given.is("force") { &[("force", "")] } else { &[] };
    let done: Promotion = parse(&agent.put(&path, force, None)?)?;
    out::line(format!("{datacenter} is now the primary datacenter."));
    if done.kind == "forced" {
        out::line(format!(
            "If {previous} returns, it becomes a secondary one, and `muster doctor` says what it needs."
        ));
    }
    Ok(())
}

impl Promotion {
    fn print(&self) {
        let Self { datacenter, previous, cause, .. } = self;
        if self.kind == "forced" {
            out::line(format!("{previous} cannot hand over: {cause}"));
            out::line(match self.copies_age_seconds {
                Some(seconds) => format!(
                    "The copies of {datacenter} are {} old. Later changes in {previous} are left out.",
                    age(seconds)
                ),
                None => format!("The age of the copies of {datacenter} is not known."),
            });
        } else {
            out::line(format!(
                "{previous} hands over all its changes, and becomes a secondary datacenter."
            ));
        }

        let named = [
            (
                &self.newer,
                "These datacenters have newer copies, and will hold them back; consider promoting one of them",
            ),
            (&self.silent, "These datacenters do not answer, and follow when they return"),
            (&self.auth_methods, "These auth methods create global tokens, and stop working"),
        ];
        for (names, text) in named.into_iter().filter(|(names, _)| !names.is_empty()) {
            out::line(format!("{text}: {}", names.join(", ")));
        }
        if self.held.held_back > 0 {
            out::line(format!("The side of {datacenter} wins in these differences:"));
            self.held.print();
        }
    }
}
