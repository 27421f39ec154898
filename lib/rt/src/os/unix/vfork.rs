//! Starts programs on Linux without copying the memory of this process.
//!
//! The standard library forks if a program needs a session or a limit of its own, which takes 15 ms with a heap
//! of 300 MiB. Here, the new process shares our memory until it runs its program, as in posix_spawn(3). That
//! function cannot set a limit.

use std::collections::BTreeMap;
use std::ffi::{CString, OsString, c_char, c_int, c_void};
use std::fs::File;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{AsRawFd as _, OwnedFd, RawFd};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::process::ExitStatusExt as _;
use std::process::ExitStatus;
use std::ptr::{null, null_mut};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::Duration;

use rustix::io::retry_on_intr;
use rustix::process::{
    Pid, Resource, Rlimit, WaitId, WaitIdOptions, WaitOptions, setrlimit, setsid, waitid, waitpid,
};
use tokio::process::ChildStdin;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use super::huge_pages::GivenHugePages;
use super::open_files::given_open_files;
use super::process::{GroupHandle, OutputPipe};
use crate::os::captured::{CapturedGroup, ProgramLaunch, no_program};
use crate::os::group::{GroupLeader, ProcessGroup};

/// Stack of the new process until it runs its program, without the copy of the arguments that a script needs.
const STACK_BYTES: usize = 64 << 10;

/// Most programs that run at once. Further ones wait.
const THREADS_MAX: usize = 4_096;

/// Time for which a thread waits for another program. It is longer than the usual intervals of checks.
const THREAD_IDLE_MAX: Duration = Duration::from_secs(70);

/// Has a thread for each running program. The threads of the main runtime are needed for files.
static THREADS: LazyLock<Runtime> = LazyLock::new(|| {
    let mut builder = Builder::new_current_thread();
    builder.thread_name("programs").max_blocking_threads(THREADS_MAX);
    builder.thread_keep_alive(THREAD_IDLE_MAX);
    builder.build().expect("a runtime without drivers makes no system call")
});

/// The first process of a [`CapturedGroup`]. It has the parts of tokio's `Child` that callers need.
#[derive(Debug)]
pub struct CapturedLeader {
    /// The pipe to its input, if it has one.
    pub stdin: Option<ChildStdin>,
    state: LeaderState,
}

#[derive(Debug)]
enum LeaderState {
    Running(oneshot::Receiver<EndedProcess>),
    /// The status is missing if the system has discarded it, because SIGCHLD is ignored.
    Reaped(Option<ExitStatus>),
}

impl CapturedLeader {
    /// Waits until the process has ended. The caller may drop the returned future and call this again.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = match &mut self.state {
            LeaderState::Running(ended) => ended.await.ok().and_then(|mut ended| ended.reap()),
            LeaderState::Reaped(status) => *status,
        };

        self.state = LeaderState::Reaped(status);
        status.ok_or_else(|| io::Error::other("the exit status of the program is lost"))
    }
}

impl GroupLeader for CapturedLeader {
    fn is_reaped(&self) -> bool {
        matches!(self.state, LeaderState::Reaped(_))
    }
}

/// A child that has ended. It keeps its id until it is reaped, which dropping this value does too.
#[derive(Debug)]
struct EndedProcess(Option<Pid>);

impl EndedProcess {
    /// Blocks until a child has ended.
    fn wait_for(id: Pid) -> Self {
        let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        Self(retry_on_intr(|| waitid(WaitId::Pid(id), options)).ok().map(|_| id))
    }

    fn reap(&mut self) -> Option<ExitStatus> {
        let (_, status) = waitpid(Some(self.0.take()?), WaitOptions::NOHANG).ok()??;
        Some(ExitStatus::from_raw(status.as_raw()))
    }
}

impl Drop for EndedProcess {
    fn drop(&mut self) {
        self.reap();
    }
}

pub(in crate::os) async fn start(launch: ProgramLaunch) -> io::Result<(CapturedGroup, OutputPipe)> {
    let (output, output_end) = OutputPipe::open()?;
    let (input_end, stdin) = input(launch.has_input)?;
    let (report_start, started) = oneshot::channel();

    THREADS.spawn_blocking(move || {
        let id = match spawn(launch, input_end, output_end.into()) {
            Ok(id) => id,
            Err(error) => return drop(report_start.send(Err(error))),
        };

        // If the caller has given up, the group is dropped here, which kills it.
        let (report_end, ended) = oneshot::channel();
        let leader = CapturedLeader { stdin, state: LeaderState::Running(ended) };
        drop(report_start.send(Ok(ProcessGroup(leader, GroupHandle(id)))));
        drop(report_end.send(EndedProcess::wait_for(id)));
    });

    let group = started.await.map_err(|_| io::Error::other("its thread has panicked"))??;
    Ok((group, output))
}

/// Returns the input of a program, and our end of it.
fn input(is_pipe: bool) -> io::Result<(OwnedFd, Option<ChildStdin>)> {
    if !is_pipe {
        return Ok((File::open("/dev/null")?.into(), None));
    }

    let (reader, writer) = io::pipe()?;
    let stdin = ChildStdin::from_std(OwnedFd::from(writer).into())?;
    Ok((reader.into(), Some(stdin)))
}

/// Texts in the form of execve(2): an array of pointers that ends with null.
struct TextArray {
    pointers: Vec<*const c_char>,
    _texts: Vec<CString>,
}

impl TextArray {
    fn new(texts: impl Iterator<Item = Vec<u8>>) -> io::Result<Self> {
        let texts = texts.map(CString::new).collect::<Result<Vec<_>, _>>()?;
        let pointers = texts.iter().map(|text| text.as_ptr()).chain([null()]).collect();
        Ok(Self { pointers, _texts: texts })
    }
}

fn environment(variables: Vec<(String, Option<String>)>) -> io::Result<TextArray> {
    let mut all: BTreeMap<OsString, OsString> = std::env::vars_os().collect();
    for (name, value) in variables {
        let name = OsString::from(name);
        match value {
            Some(value) => all.insert(name, value.into()),
            None => all.remove(&name),
        };
    }

    let pair =
        |(name, value): (OsString, OsString)| [name.into_vec(), value.into_vec()].join(&b'=');
    TextArray::new(all.into_iter().map(pair))
}

/// All that the new process needs. It must not allocate memory or take a lock.
struct ChildPlan {
    arguments: TextArray,
    environment: TextArray,
    /// Its standard input, output and error.
    files: [RawFd; 3],
    open_files: Option<Rlimit>,
    /// The signals that the starting thread had blocked.
    blocked: libc::sigset_t,
    /// Receives the error number if the program cannot be started.
    error: AtomicI32,
}

/// Starts a program as the leader of a new session. It is searched in the `PATH` of this process.
#[expect(unsafe_code, reason = "the standard library has no vfork")]
fn spawn(launch: ProgramLaunch, input: OwnedFd, output: OwnedFd) -> io::Result<Pid> {
    launch.words.first().ok_or_else(no_program)?;
    let stack_bytes = STACK_BYTES + launch.words.len() * size_of::<usize>();
    let mut stack = Box::<[u128]>::new_uninit_slice(stack_bytes.div_ceil(size_of::<u128>()));
    let mut plan = ChildPlan {
        arguments: TextArray::new(launch.words.into_iter().map(String::into_bytes))?,
        environment: environment(launch.variables)?,
        files: [input.as_raw_fd(), output.as_raw_fd(), output.as_raw_fd()],
        open_files: given_open_files(),
        // SAFETY: a set of signals consists of numbers.
        blocked: unsafe { MaybeUninit::zeroed().assume_init() },
        error: AtomicI32::new(0),
    };

    let huge_pages = GivenHugePages::lend();
    // SAFETY: this thread is suspended until the child has run its program or ended, so `plan` and `stack` outlive
    // their use. The stack grows down from its end, which is aligned to 16 bytes. All signals are blocked, so that
    // none of our handlers runs in the child.
    let cloned = unsafe {
        let mut all = plan.blocked;
        libc::sigfillset(&raw mut all);
        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const all, &raw mut plan.blocked);

        let flags = libc::CLONE_VM | libc::CLONE_VFORK | libc::SIGCHLD;
        let top = stack.as_mut_ptr_range().end.cast();
        let id = libc::clone(run_child, top, flags, (&raw mut plan).cast());
        let cloned = Pid::from_raw(id.max(0)).ok_or_else(io::Error::last_os_error);

        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const plan.blocked, null_mut());
        cloned
    };
    drop(huge_pages);

    let id = cloned?;
    match plan.error.load(Ordering::Acquire) {
        0 => Ok(id),
        error => {
            drop(EndedProcess::wait_for(id));
            Err(io::Error::from_raw_os_error(error))
        }
    }
}

/// Runs in the new process. Returns its exit code if the program cannot be started.
#[expect(unsafe_code, reason = "clone(2) passes a pointer")]
extern "C" fn run_child(plan: *mut c_void) -> c_int {
    // SAFETY: `spawn` passes a plan, and does not touch it meanwhile.
    let plan = unsafe { &*plan.cast::<ChildPlan>() };
    let Err(error) = plan.execute();
    plan.error.store(error.raw_os_error().unwrap_or(libc::EINVAL), Ordering::Release);
    127
}

impl ChildPlan {
    /// Prepares this process, and replaces it by the program.
    #[expect(
        unsafe_code,
        reason = "only system calls are safe in a process that shares our memory"
    )]
    fn execute(&self) -> io::Result<std::convert::Infallible> {
        setsid()?;
        for (file, number) in self.files.into_iter().zip(0..) {
            // SAFETY: the table of files is this process's own. `file` is above 2, since Rust keeps those open.
            if unsafe { libc::dup2(file, number) } < 0 {
                return Err(io::Error::last_os_error());
            }
        }
        if let Some(limit) = self.open_files {
            setrlimit(Resource::Nofile, limit)?;
        }

        // SAFETY: the handlers and the mask are this process's own, and a zeroed action is the default one. Both
        // arrays end with null, and the first is not empty. `execvpe` uses only the stack.
        unsafe {
            let default: libc::sigaction = MaybeUninit::zeroed().assume_init();
            for signal in 1..=libc::SIGRTMAX() {
                let mut action = default;
                libc::sigaction(signal, null(), &raw mut action);
                let is_handled = ![libc::SIG_DFL, libc::SIG_IGN].contains(&action.sa_sigaction);
                // Rust ignores SIGPIPE, which other programs do not expect.
                if is_handled || signal == libc::SIGPIPE {
                    libc::sigaction(signal, &raw const default, null_mut());
                }
            }
            libc::pthread_sigmask(libc::SIG_SETMASK, &raw const self.blocked, null_mut());

            let arguments = self.arguments.pointers.as_ptr();
            libc::execvpe(*arguments, arguments, self.environment.pointers.as_ptr());
        }
        Err(io::Error::last_os_error())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::os::shell_words;

    async fn output_of(launch: ProgramLaunch) -> String {
        let (mut group, mut output) = launch.start().await.expect("started");
        if let Some(mut stdin) = group.0.stdin.take() {
            stdin.write_all(b"input\n").await.expect("written");
        }

        let mut text = String::new();
        output.read_to_string(&mut text).await.expect("readable");
        assert!(group.0.wait().await.expect("ended").success(), "{text}");
        text
    }

    #[tokio::test]
    async fn program_gets_its_input_and_variables_and_leads_a_session() {
        let line =
            r#"cat; echo "$ADDED ${HOME-removed}"; [ "$(cut -d ' ' -f 6 /proc/$$/stat)" = $$ ]"#;
        let variables = vec![("ADDED".into(), Some("a=b".into())), ("HOME".into(), None)];
        let launch = ProgramLaunch { words: shell_words(line), variables, has_input: true };
        assert_eq!(output_of(launch).await, "input\na=b removed\n");
    }

    #[tokio::test]
    async fn program_has_the_signals_of_one_that_the_standard_library_starts() {
        let words = ["grep", "^Sig[BI]", "/proc/self/status"].map(String::from);
        let mut forked = crate::os::command(&words).expect("a program");
        forked.stdout(std::process::Stdio::piped());
        let mut forked = ProcessGroup::start(forked).expect("started");
        let mut usual = String::new();
        let mut output = forked.0.stdout.take().expect("a pipe");
        output.read_to_string(&mut usual).await.expect("readable");

        assert_eq!(output_of(ProgramLaunch::new(words.into())).await, usual);
    }

    #[tokio::test]
    async fn script_without_a_first_line_runs_with_many_arguments() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("script").display().to_string();
        // Another test's child could inherit the file while this process writes it.
        output_of(ProgramLaunch::new(shell_words(&format!("echo 'echo $#' > {path}")))).await;

        let refused = ProgramLaunch::new(vec![path.clone()]).start().await;
        assert_eq!(refused.expect_err("not executable").kind(), io::ErrorKind::PermissionDenied);

        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700)).expect("ours");
        let words = [vec![path], vec!["x".to_owned(); 50_000]].concat();
        assert_eq!(output_of(ProgramLaunch::new(words)).await, "50000\n");
    }

    #[tokio::test]
    async fn dropped_program_leaves_no_zombie() {
        let launch = ProgramLaunch::new(vec!["sleep".into(), "1000".into()]);
        let (group, _output) = launch.start().await.expect("started");
        let folder = format!("/proc/{}", group.handle().id());
        drop(group);

        let gone = async {
            while std::fs::exists(&folder).expect("readable") {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), gone).await.expect("reaped");
    }
}
