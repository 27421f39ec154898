//! Tests the programs that commands start: their descendants, their signals and their terminal.

mod deadlines;
mod descendants;
mod scheduled;
mod terminal;

use std::fs;
use std::path::Path;

use serde_json::Value;

use crate::{Muster, eventually};

/// Waits until a file has a whole line, and returns its text.
#[track_caller]
fn wait_for(file: &Path) -> String {
    eventually(&format!("{} is written", file.display()), || {
        let text = fs::read_to_string(file).unwrap_or_default();
        if text.ends_with('\n') { Ok(text.trim().to_owned()) } else { Err(text) }
    })
}

/// Waits until a process has written its id into a file.
#[track_caller]
fn process_in(file: &Path) -> u32 {
    wait_for(file).parse().expect("a process id")
}

/// Returns a command line that writes its process id into a file, and then sleeps.
fn sleeper(file: &Path) -> String {
    format!("sh -c 'echo $$ >{}; exec sleep 100'", file.display())
}

/// Returns the letter for the state of a process, or `None` if it has ended.
fn state(process: u32) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    stat.rsplit(") ").next()?.chars().next().filter(|state| !matches!(state, 'Z' | 'X'))
}

#[track_caller]
fn until_state(process: u32, wanted: Option<char>) {
    eventually(&format!("process {process} has the state {wanted:?}"), || match state(process) {
        found if found == wanted => Ok(()),
        found => Err(format!("{found:?}")),
    });
}

/// Returns the session that holds the lock `p`.
fn holder(dev: &Muster) -> Option<String> {
    let entries: Value = dev.get("/v1/kv/p/.lock").try_json().ok()?;
    entries[0]["Session"].as_str().map(str::to_owned)
}

fn take_lock_away(dev: &Muster) {
    dev.put(&format!("/v1/session/destroy/{}", holder(dev).expect("a holder")), "");
}
