//! Reads the sources again and again, and redraws the screen until the user quits.

use std::cell::RefCell;
use std::time::Duration;

use client::{ApiClient, ApiResponse, ApiResult};
use cmdline::signals::{SignalMeaning, Signals};
use cmdline::{CommandResult, Failure};
use futures_util::future::join_all;
use rt::os::Signal;
use tokio::time::{Instant, interval, sleep};

use super::facts::{ClusterFacts, DataSource};
use super::screen::draw;
use super::terminal::Terminal;
use super::view::{TableSize, TableView};

/// Time limit of a request that does not wait for a change.
const REQUEST_MAX: Duration = Duration::from_secs(10);
/// How long a request waits for a change. The agent adds up to a sixteenth of this time.
const WAIT: Duration = Duration::from_secs(60);
/// The screen is redrawn this often even without new data, because it shows how long ago something
/// happened.
const REDRAW_EVERY: Duration = Duration::from_secs(1);

/// Returns the sources that exist in the namespace of the requests.
fn sources(agent: &ApiClient) -> impl Iterator<Item = DataSource> {
    DataSource::ALL
        .into_iter()
        .filter(|source| *source != DataSource::Sessions || agent.pinned_namespace().is_none())
}

/// Reads all sources once. Fails if none of them can be read.
///
/// `datacenter` is the one that the user wants to see.
pub(super) async fn load(
    agent: &ApiClient,
    datacenter: Option<&str>,
) -> Result<ClusterFacts, Failure> {
    let namespace = agent.shown_namespace().await;
    let chosen_namespace = (namespace != model::DEFAULT_NAMESPACE).then_some(namespace);
    let mut facts = ClusterFacts { chosen_namespace, ..ClusterFacts::default() };
    read_into(&mut facts, agent, DataSource::Agent).await;
    facts.elsewhere =
        datacenter.filter(|wanted| *wanted != facts.agent.datacenter).map(str::to_owned);
    let members = members_query(&facts);
    let others = sources(agent).filter(|source| *source != DataSource::Agent);
    let answers = others.map(|source| async move {
        let query: &[(&str, &str)] = if source == DataSource::Members { members } else { &[] };
        (source, read(agent, source, query, 0).await)
    });
    for (source, answer) in join_all(answers).await {
        let body = answer.as_ref().map(|answer| answer.body.as_slice());
        facts.on_answer(source, body.map_err(Clone::clone), Instant::now());
    }
    match facts.errors.values().next() {
        Some(error) if facts.errors.len() == sources(agent).count() => Err(error.clone().into()),
        _ => Ok(facts),
    }
}

async fn read_into(facts: &mut ClusterFacts, agent: &ApiClient, source: DataSource) {
    let answer = read(agent, source, &[], 0).await;
    let body = answer.as_ref().map(|answer| answer.body.as_slice());
    facts.on_answer(source, body.map_err(Clone::clone), Instant::now());
}

/// Returns the parameters for the list of members. Every agent knows the members of its own
/// datacenter. An agent that runs a server also knows the servers of all other datacenters.
fn members_query(facts: &ClusterFacts) -> &'static [(&'static str, &'static str)] {
    if facts.elsewhere.is_some() { &[("wan", "1")] } else { &[] }
}

/// Reads a source. If `index` is not 0, waits until the data has changed since that index.
async fn read(
    agent: &ApiClient,
    source: DataSource,
    query: &[(&str, &str)],
    index: u64,
) -> ApiResult<ApiResponse> {
    let request = source.request(agent).query(query);
    request.after(index, WAIT).within(REQUEST_MAX).await?.accepted()
}

/// Reads a source again and again. After an error, older data is kept.
async fn follow(
    agent: &ApiClient,
    source: DataSource,
    facts: &RefCell<ClusterFacts>,
    pause: Duration,
) -> ! {
    let query: &[(&str, &str)] = match source {
        DataSource::Members => members_query(&facts.borrow()),
        _ => &[],
    };
    let (mut index, mut next) = (0, pause);
    loop {
        sleep(next).await;
        let answer = read(agent, source, query, index).await;
        next = pause;
        index = match &answer {
            // After a restore, the index can be lower than before. In this case, send the next
            // request without an index.
            Ok(answer) if source.can_wait() && answer.index >= index => answer.index,
            _ => 0,
        };
        if let Ok(answer) = &answer {
            // Read at most 1 MB per second, so that a large cluster that changes all the time is not
            // slowed down.
            next = next.max(Duration::from_micros(answer.body.len() as u64));
        }
        let body = answer.as_ref().map(|answer| answer.body.as_slice());
        facts.borrow_mut().on_answer(source, body.map_err(Clone::clone), Instant::now());
    }
}

/// Shows the facts on the terminal and keeps them current. Ends when the user quits.
pub(super) async fn run(agent: &ApiClient, facts: ClusterFacts, pause: Duration) -> CommandResult {
    let facts = RefCell::new(facts);
    let mut signals = Signals::listen()?;
    let terminal = Terminal::open()?;
    let following = join_all(sources(agent).map(|source| follow(agent, source, &facts, pause)));
    tokio::select! {
        ended = interact(&terminal, &facts, &mut signals) => ended,
        _ = following => Ok(()),
    }
}

async fn interact(
    terminal: &Terminal,
    facts: &RefCell<ClusterFacts>,
    signals: &mut Signals,
) -> CommandResult {
    let mut view = TableView::default();
    let mut redraw = interval(REDRAW_EVERY);
    loop {
        let size = terminal.size();
        let (lines, extent): (Vec<String>, TableSize) =
            draw(&facts.borrow(), &view, size, Instant::now());
        terminal.show(&lines)?;
        tokio::select! {
            biased;
            signal = signals.next() => match signal {
                SignalMeaning::Stop | SignalMeaning::Forward(Signal::Hangup | Signal::Quit) => return Ok(()),
                SignalMeaning::Forward(Signal::Suspend) => terminal.suspend()?,
                // The size of the terminal has changed.
                SignalMeaning::Forward(_) => {}
            },
            keys = terminal.keys() => {
                if !keys?.into_iter().all(|key| view.on_key(key, extent)) {
                    return Ok(());
                }
            }
            _ = redraw.tick() => {}
        }
    }
}
