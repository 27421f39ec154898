//! Starts `muster agent`, so that `agent -server …` also works as a command. Expects `muster` in
//! the directory of this program.

use std::process::{Command, ExitCode};

fn main() -> ExitCode {
    let name = format!("muster{}", std::env::consts::EXE_SUFFIX);
    let ended = std::env::current_exe().and_then(|own| {
        let mut command = Command::new(own.with_file_name(name));
        rt::os::replace_process(command.arg("agent").args(std::env::args_os().skip(1)))
    });
    let error = match ended {
        Ok(code) => return code,
        Err(error) => error,
    };
    #[expect(clippy::print_stderr, reason = "this program has no log")]
    {
        eprintln!("error: cannot run muster from the directory of this program: {error}");
    }
    ExitCode::from(1)
}
