//! `appconfig key create`: adds a key to a file, which it checks as a server does.

use std::fs::File;
use std::io::{self, Write as _};

use cli::{arguments, new_key};
use cmdline::flags::ParsedArgs;
use cmdline::{Command, CommandResult, input, out};
use rt::os;
use server::MasterKeys;

pub(super) const COMMAND: Command = Command {
    name: "appconfig key create",
    summary: "Adds a new master key to a file, and creates the file if needed.
Give all servers this file as appconfig.master_key_file. The command needs no agent.",
    arguments: "<path>",
    flags: Vec::new,
    client: false,
    run: create_master_key,
};

fn create_master_key(given: &ParsedArgs) -> CommandResult {
    let [path] = arguments(given, ["<path>"])?;
    let line = format!("{}\n", new_key()?);
    let append = || {
        let mut file = os::open_or_create(
            File::options().read(true).append(true),
            path.as_ref(),
            os::PRIVATE,
        )?;
        let old = input::read(&file, input::BYTES_MAX)?;
        let separator = if old.is_empty() || old.ends_with(b"\n") { "" } else { "\n" };
        let added = format!("{separator}{line}");
        MasterKeys::parse(&(String::from_utf8_lossy(&old).into_owned() + &added)).map_err(
            |why| io::Error::other(format!("it is no file of master keys in UTF-8: {why}")),
        )?;
        file.write_all(added.as_bytes())?;
        file.sync_all()
    };
    append().map_err(|error| format!("cannot write {path}: {error}"))?;
    out::line(format!("Added a master key to {path}"));
    out::line("Keep a copy apart from your backups: without it, secret files cannot be read.");
    Ok(())
}
