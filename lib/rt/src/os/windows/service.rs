//! The service manager of Windows: runs this process as a service, and reports on other services.

use std::ffi::OsStr;
use std::io;
use std::ptr::{null, null_mut};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use windows_service::service::{
    ServiceAccess, ServiceControl, ServiceControlAccept, ServiceExitCode, ServiceState as RawState,
    ServiceStatus, ServiceType,
};
use windows_service::service_control_handler::{
    self, ServiceControlHandlerResult, ServiceStatusHandle,
};
use windows_service::service_dispatcher;
use windows_service::service_manager::{ServiceManager, ServiceManagerAccess};
use windows_sys::Win32::System::EventLog::{
    DeregisterEventSource, EVENTLOG_ERROR_TYPE, RegisterEventSourceW, ReportEventW,
};

use super::signals::{SERVICE_RELOAD, SERVICE_STOP};
use super::{unsupported, wide};
use crate::os::ServiceState;

/// The source of entries in the event log. The service itself can have any name, because Windows
/// ignores the name that a process with only one service gives.
const NAME: &str = "muster";
/// Time that the service manager should allow for a start or a stop. It is longer than an agent may
/// take to leave its cluster and to end its tasks.
const CHANGE_MAX: Duration = Duration::from_secs(60);

/// Where this process reports its state. `None` if it is no service.
static STATUS: OnceLock<Option<ServiceStatusHandle>> = OnceLock::new();
/// True once the service manager has asked for the stop.
static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// This process as a service. Requests to stop and to reload arrive as signals.
#[derive(Debug)]
pub struct SystemService(());

impl SystemService {
    /// Connects to the service manager, if that has started this process.
    pub fn attach() -> Option<Self> {
        // The dispatcher fails at once in an ordinary process. In a service, it occupies its thread
        // until the service has ended.
        let dispatch = || {
            let _ = service_dispatcher::start(NAME, on_start);
            let _ = STATUS.set(None);
        };
        std::thread::Builder::new().name("service".to_owned()).spawn(dispatch).ok()?;
        STATUS.wait().as_ref()?;
        report(RawState::StartPending, ServiceExitCode::NO_ERROR);
        Some(Self(()))
    }

    /// Reports that the service has started, and can be stopped.
    pub fn report_running(&self) {
        report(RawState::Running, ServiceExitCode::NO_ERROR);
    }

    /// Reports that the service has ended. The reason of a failure goes to the event log, because a
    /// service has no standard error. A stop that was asked for is never a failure.
    pub fn report_end(self, failure: Option<&str>) {
        let code = match failure.filter(|_| !IS_STOPPING.load(Ordering::Relaxed)) {
            Some(reason) => {
                let _ = log_event(reason);
                ServiceExitCode::ServiceSpecific(1)
            }
            None => ServiceExitCode::NO_ERROR,
        };
        report(RawState::Stopped, code);
    }
}

pub(super) fn is_service() -> bool {
    matches!(STATUS.get(), Some(Some(_)))
}

extern "system" fn on_start(_count: u32, _arguments: *mut *mut u16) {
    let _ = STATUS.set(service_control_handler::register(NAME, on_control).ok());
}

fn on_control(control: ServiceControl) -> ServiceControlHandlerResult {
    match control {
        ServiceControl::Stop | ServiceControl::Shutdown => {
            IS_STOPPING.store(true, Ordering::Relaxed);
            report(RawState::StopPending, ServiceExitCode::NO_ERROR);
            SERVICE_STOP.notify_one();
        }
        ServiceControl::ParamChange => SERVICE_RELOAD.notify_one(),
        ServiceControl::Interrogate => {}
        _ => return ServiceControlHandlerResult::NotImplemented,
    }
    ServiceControlHandlerResult::NoError
}

fn report(state: RawState, exit_code: ServiceExitCode) {
    let Some(Some(status)) = STATUS.get() else { return };
    let controls = ServiceControlAccept::STOP
        | ServiceControlAccept::SHUTDOWN
        | ServiceControlAccept::PARAM_CHANGE;
    let (controls_accepted, wait_hint) = match state {
        RawState::Running => (controls, Duration::ZERO),
        RawState::Stopped => (ServiceControlAccept::empty(), Duration::ZERO),
        _ => (ServiceControlAccept::empty(), CHANGE_MAX),
    };
    // If this fails, the service manager is gone.
    let _ = status.set_service_status(ServiceStatus {
        service_type: ServiceType::OWN_PROCESS,
        current_state: state,
        controls_accepted,
        exit_code,
        checkpoint: 0,
        wait_hint,
        process_id: None,
    });
}

/// Writes an error to the event log "Application".
fn log_event(text: &str) -> io::Result<()> {
    let (name, text) = (wide(NAME)?, wide(text)?);
    let texts = [text.as_ptr()];
    // SAFETY: both strings end with a zero, `texts` has one element, and the handle is closed once.
    unsafe {
        let log = RegisterEventSourceW(null(), name.as_ptr());
        if log.is_null() {
            return Err(io::Error::last_os_error());
        }
        ReportEventW(log, EVENTLOG_ERROR_TYPE, 0, 1, null_mut(), 1, 0, texts.as_ptr(), null());
        DeregisterEventSource(log);
    }
    Ok(())
}

/// Asks the service manager for the state of a service.
pub async fn service_state(name: &str) -> Option<io::Result<ServiceState>> {
    let name = name.to_owned();
    let ask = move || {
        let manager = ServiceManager::local_computer(None::<&str>, ServiceManagerAccess::CONNECT)?;
        manager.open_service(name, ServiceAccess::QUERY_STATUS)?.query_status()
    };
    let status = crate::on_thread("check", ask).await.and_then(|status| {
        status.map_err(|error| match error {
            windows_service::Error::Winapi(cause) => cause,
            other => io::Error::other(other),
        })
    });
    Some(status.map(|status| match status.current_state {
        RawState::Running => ServiceState::Running,
        RawState::Stopped => ServiceState::Stopped,
        RawState::StartPending | RawState::ContinuePending => ServiceState::Between("starting"),
        RawState::StopPending => ServiceState::Between("stopping"),
        RawState::PausePending | RawState::Paused => ServiceState::Between("paused"),
    }))
}

/// Fails, because there is no systemd.
pub fn notify_systemd(_socket: &OsStr, _state: &str) -> io::Result<()> {
    Err(unsupported("Windows has no systemd"))
}
