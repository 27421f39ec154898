//! The `muster` binary.

mod allocator;
mod commands;
mod config;
mod log;
mod process;
mod protocols;
#[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
mod static_glibc;
mod watch;

use std::process::ExitCode;

fn main() -> ExitCode {
    rt::os::run_main(run)
}

fn run() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
    static_glibc::use_own_sources();
    // Ignore the result. The call fails only if another cryptography provider is already installed,
    // which is not possible at this point.
    let _ = tls::provider().install_default();
    let args: Vec<String> =
        std::env::args_os().skip(1).map(|arg| arg.to_string_lossy().into_owned()).collect();
    commands::run(&args)
}
