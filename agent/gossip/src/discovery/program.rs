//! Runs a program that prints addresses, as HashiCorp's go-netaddrs does.

use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncReadExt as _;

use rt::ProcessGroup;

/// Maximum run time of the program.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum size of the program's output in bytes. This is enough for some thousand addresses.
const OUTPUT_MAX: u64 = 64 * 1_024;

/// Runs the program without a shell, and splits its output at whitespace.
pub(crate) async fn words(argv: &[String], stderr: Stdio) -> Result<Vec<String>, String> {
    words_within(TIMEOUT, argv, stderr).await
}

async fn words_within(
    limit: Duration,
    argv: &[String],
    stderr: Stdio,
) -> Result<Vec<String>, String> {
    // The arguments may contain secrets, so messages name only the program.
    let program = argv.first().map_or("", String::as_str);
    match tokio::time::timeout(limit, output(argv, stderr)).await {
        Ok(Ok(output)) => Ok(output.split_whitespace().map(str::to_owned).collect()),
        Ok(Err(why)) => Err(format!("cannot find addresses with {program}: {why}")),
        Err(_) => Err(format!("{program} did not end within {limit:?} and was killed")),
    }
}

async fn output(argv: &[String], stderr: Stdio) -> Result<String, String> {
    let mut command = rt::os::command(argv).ok_or("no program is given")?;
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(stderr);
    let mut group = ProcessGroup::start(command).map_err(|cause| cause.to_string())?;
    let stdout = group.0.stdout.take().ok_or("its output cannot be read")?;
    let mut output = String::new();
    let read = stdout.take(OUTPUT_MAX + 1).read_to_string(&mut output).await;
    read.map_err(|cause| format!("its output cannot be read: {cause}"))?;
    if output.len() as u64 > OUTPUT_MAX {
        return Err(format!("it prints more than {OUTPUT_MAX} bytes"));
    }
    let exit = group.0.wait().await.map_err(|cause| cause.to_string())?;
    if exit.success() { Ok(output) } else { Err(exit.to_string()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn sh(script: &str, limit: Duration) -> Result<Vec<String>, String> {
        words_within(limit, &["/bin/sh".into(), "-c".into(), script.into()], Stdio::null()).await
    }

    #[tokio::test]
    async fn a_program_that_takes_too_long_takes_its_children_with_it() {
        let file = tempfile::NamedTempFile::new().expect("file");
        let script = format!("sleep 1000 & echo $! >{}; wait", file.path().display());
        sh(&script, Duration::from_secs(2)).await.expect_err("too long");
        let child = std::fs::read_to_string(file.path()).expect("its number");
        // Wait until the process is gone, or is a zombie that init has not reaped yet.
        let stat = format!("/proc/{}/stat", child.trim());
        while std::fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z ")) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    #[tokio::test]
    async fn errors_name_the_program_without_its_arguments() {
        let long = Duration::from_secs(20);
        assert_eq!(
            sh("echo a b; echo c", long).await,
            Ok(["a", "b", "c"].map(str::to_owned).into())
        );
        for (script, limit, why) in [
            ("echo a; exit 3", long, "exit status: 3"),
            ("yes", long, "more than 65536 bytes"),
            ("sleep 1000", Duration::from_millis(100), "within 100ms"),
        ] {
            let error = sh(script, limit).await.expect_err(script);
            assert!(error.contains("/bin/sh") && error.contains(why), "{error}");
            assert!(!error.contains(script), "{error}");
        }
        let error = words(&["/no/such/program".into()], Stdio::null()).await.expect_err("missing");
        assert!(error.contains("/no/such/program"), "{error}");
    }
}
