//! The work of the process around an agent that reports its failures to [`rt::problems`].

#![expect(missing_docs, reason = "each kind has its own texts")]

use rt::ProblemKind;

pub static RELOAD: ProblemKind = ProblemKind::new(
    "reload",
    "reload its settings",
    "The old settings stay in effect, and the next start may fail. Correct the files, and reload.",
)
.severe()
.at_once();

pub static AUDIT_LOG: ProblemKind = ProblemKind::new(
    "audit-log",
    "write its audit log",
    "Lines are lost. Check the owner of the file, the free space, and the rules of logrotate.",
)
.severe()
.at_once();

pub static LOG_OUTPUT: ProblemKind = ProblemKind::new(
    "log-output",
    "write its log",
    "Lines are lost. Check the owner of the file and the free space, or the daemon of syslog.",
);

pub static LOG_QUEUE: ProblemKind = ProblemKind::new(
    "log-queue",
    "write a log fast enough",
    "Lines are lost. Check the speed of its disk, or the daemon of syslog.",
)
.at_once()
.lapsing(60);

pub static LOG_ROTATION: ProblemKind = ProblemKind::new(
    "log-rotation",
    "rotate a log file, or delete old ones",
    "Let the agent's user write the folder of that file.",
);

pub static WATCH: ProblemKind = ProblemKind::new(
    "watch",
    "read the data of a watch",
    "Check the definition of the watch, and its token.",
)
.if_repeated()
.lapsing(240);

/// It ends with the next success of the handler, which runs only after a change.
pub static WATCH_HANDLER: ProblemKind = ProblemKind::new(
    "watch-handler",
    "run the handler of a watch",
    "Correct the handler. It runs again after the next change.",
);

pub static RESTART: ProblemKind = ProblemKind::new(
    "restart",
    "apply changed settings without a restart",
    "Restart the agent, on one server at a time. Or undo the change, and reload.",
)
.at_once();

pub static CERTIFICATE: ProblemKind = ProblemKind::new(
    "agent-certificate",
    "get its certificate from the servers",
    "Check acl.tokens.agent, the authority in ca_file, and auto_encrypt.allow_tls on the servers.",
);

pub static OWN_ADDRESS: ProblemKind = ProblemKind::new(
    "own-address",
    "use an address that its machine no longer has",
    "Give the address back to the machine, or correct the settings and restart the agent. \
     See `muster docs operating/members#when-a-machine-loses-its-address`.",
)
.severe()
.at_once();

pub static FORMER_ADDRESS: ProblemKind = ProblemKind::new(
    "former-address",
    "offer a service that is registered with the machine's former address",
    "It gets no calls, because they might reach another machine. Register it with the new address, or without one.",
)
.severe()
.at_once();
