//! Clients that continuously look up the service `web` while datacenters fail.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use support::processor_waits;
use support::{dns, http, now, thread};

use super::run_query;

/// Longest time that a client waits for instances. A prepared query waits for other datacenters for
/// up to 7 s.
const ANSWER_MAX: Duration = Duration::from_secs(9);

/// Pause between two requests of a client.
const PAUSE: Duration = Duration::from_millis(100);

/// Looks up `web` through the agent with this IP address. Returns an error if the answer is wrong.
type Lookup = fn(&str) -> Result<(), String>;

/// The ways in which clients look up `web`.
const WAYS: [(&str, Lookup); 4] = [
    ("query over HTTP", query_over_http),
    ("query over DNS", query_over_dns),
    ("dc2 over HTTP", dc2_over_http),
    ("dc2 over DNS", dc2_over_dns),
];

/// Clients of one agent. The service `web` always has healthy instances in dc2, and in another
/// datacenter to which the prepared query `web` can fail over. So no client may get an empty
/// answer.
pub(super) struct Clients {
    stop: Arc<AtomicBool>,
    threads: Vec<JoinHandle<Vec<String>>>,
}

impl Clients {
    pub(super) fn start(ip: &str) -> Self {
        processor_waits::measure();
        let stop = Arc::new(AtomicBool::new(false));
        let start = |(way, ask): (&'static str, Lookup)| {
            let (ip, stop) = (ip.to_owned(), Arc::clone(&stop));
            thread(move || {
                let (mut wrong, started) = (Vec::new(), now());
                while !stop.load(Ordering::Relaxed) {
                    let began = now();
                    let answer = ask(&ip);
                    let (at, took) = (began - started, began.elapsed());
                    // If the machine stalls, a datacenter may seem to be cut off.
                    match answer {
                        _ if processor_waits::have_stalled_since(began) => {}
                        Err(why) => {
                            wrong.push(format!("{way}, {at:?} after the start, in {took:?}: {why}"))
                        }
                        Ok(()) if took > ANSWER_MAX => {
                            wrong.push(format!("{way}, {at:?} after the start, took {took:?}"));
                        }
                        Ok(()) => {}
                    }
                    std::thread::sleep(PAUSE);
                }
                wrong
            })
        };
        Self { threads: WAYS.into_iter().map(start).collect(), stop }
    }

    /// Stops the clients. Panics if any of them got a wrong answer.
    #[track_caller]
    pub(super) fn end(mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let threads = std::mem::take(&mut self.threads);
        let wrong = threads.into_iter().flat_map(|thread| thread.join().expect("no panic"));
        let wrong: Vec<String> = wrong.collect();
        assert!(wrong.is_empty(), "wrong answers:\n{}", wrong.join("\n"));
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

fn query_over_http(ip: &str) -> Result<(), String> {
    let found = run_query(&format!("{ip}:8500"))?;
    if found.addresses.is_empty() { Err(format!("{found:?}")) } else { Ok(()) }
}

fn query_over_dns(ip: &str) -> Result<(), String> {
    match dns::addresses(ip, "web.query.consul") {
        (code, addresses) if code == "NOERROR" && !addresses.is_empty() => Ok(()),
        answer => Err(format!("{answer:?}")),
    }
}

/// Looks up the instances in dc2. If dc2 cannot be reached, an error is a correct answer, but an
/// empty list is not.
fn dc2_over_http(ip: &str) -> Result<(), String> {
    let path = "/v1/health/service/web?passing&dc=dc2";
    let answer = http(&format!("{ip}:8500"), "GET", path, b"")?;
    if answer.status == 200 && answer.text() == "[]" { Err(answer.text()) } else { Ok(()) }
}

/// Looks up the instances in dc2. If dc2 cannot be reached, an error is a correct answer, but "no
/// such name" is not.
fn dc2_over_dns(ip: &str) -> Result<(), String> {
    match dns::addresses(ip, "web.service.dc2.consul") {
        (code, addresses) if code == "NXDOMAIN" || code == "NOERROR" && addresses.is_empty() => {
            Err(code)
        }
        _ => Ok(()),
    }
}
