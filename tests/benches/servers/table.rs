//! Prints the results of all rounds as Markdown: medians with their range, and ratios to Muster.

use std::collections::BTreeMap;
use std::fmt;

use crate::load::Run;
use crate::programs::program::Kind;

/// The results of one measurement for one kind of server. A value is `None` if it was not measured.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Figures {
    pub(crate) ops_s: Option<f64>,
    pub(crate) p50_us: Option<f64>,
    pub(crate) p99_us: Option<f64>,
    /// Processor time of all servers in microseconds, per operation or per response to a blocking
    /// query.
    pub(crate) cpu_us: Option<f64>,
    /// Processor time of all servers in percent of one processor.
    pub(crate) cpu_percent: Option<f64>,
    /// Resident memory in KiB per waiting blocking query, instance or process.
    pub(crate) each_kib: Option<f64>,
    /// Megabytes that clients have received.
    pub(crate) to_clients_mb: Option<f64>,
    /// Megabytes that the server has sent to client agents.
    pub(crate) to_agents_mb: Option<f64>,
    /// Time of an fdatasync just before the measurement, in microseconds.
    pub(crate) sync_us: Option<f64>,
}

impl Figures {
    /// Returns the figures of a run. `sync_us` is the time of an fdatasync just before it.
    pub(crate) fn of(run: &Run, sync_us: Option<f64>) -> Self {
        let ops = run.latencies.len();
        let at = |share: usize| {
            let nth = (ops * share / 100).min(ops.saturating_sub(1));
            run.latencies.get(nth).map(|latency| latency.as_secs_f64() * 1e6)
        };
        let secs = run.took.as_secs_f64();
        Self {
            ops_s: (secs > 0.0).then(|| ops as f64 / secs),
            p50_us: at(50),
            p99_us: at(99),
            cpu_us: (ops > 0).then(|| run.cpu.as_secs_f64() * 1e6 / ops as f64),
            sync_us,
            ..Self::default()
        }
    }
}

type Column = (&'static str, fn(&Figures) -> Option<f64>);

const COLUMNS: [Column; 9] = [
    ("ops/s", |figures| figures.ops_s),
    ("p50 us", |figures| figures.p50_us),
    ("p99 us", |figures| figures.p99_us),
    ("cpu us/op", |figures| figures.cpu_us),
    ("cpu %", |figures| figures.cpu_percent),
    ("KiB each", |figures| figures.each_kib),
    ("MB to clients", |figures| figures.to_clients_mb),
    ("MB to agents", |figures| figures.to_agents_mb),
    ("fdatasync us", |figures| figures.sync_us),
];

/// All results, by measurement. The measurements are in the order of the first round.
#[derive(Default)]
pub(crate) struct Table {
    order: Vec<String>,
    rows: BTreeMap<(String, Kind), Vec<Figures>>,
    /// Pairs of measurements whose ratios are shown for each kind of server.
    compared: Vec<(String, String)>,
}

impl Table {
    pub(crate) fn add(&mut self, what: String, who: Kind, figures: Figures) {
        if !self.order.contains(&what) {
            self.order.push(what.clone());
        }
        self.rows.entry((what, who)).or_default().push(figures);
    }

    /// Shows the ratios of one measurement to another.
    pub(crate) fn compare(&mut self, what: &str, base: &str) {
        let pair = (what.to_owned(), base.to_owned());
        if what != base && !self.compared.contains(&pair) {
            self.compared.push(pair);
        }
    }

    fn median(&self, what: &str, who: Kind, column: Column) -> Option<f64> {
        Spread::of(self.rows.get(&(what.to_owned(), who))?, column.1).map(|spread| spread.median)
    }

    /// Formats the ratio between two measurements.
    fn ratio(
        &self,
        f: &mut fmt::Formatter<'_>,
        (what, who): (&str, Kind),
        (base_what, base_who): (&str, Kind),
    ) -> fmt::Result {
        let quotients: Vec<String> = COLUMNS
            .into_iter()
            .filter(|(name, _)| *name != "fdatasync us")
            .filter_map(|column| {
                let own = self.median(what, who, column)?;
                let base = self.median(base_what, base_who, column)?;
                (base > 0.0).then(|| format!("{:.2} x {}", own / base, column.0))
            })
            .collect();
        if quotients.is_empty() {
            return Ok(());
        }
        let base = if what == base_what { base_who.name() } else { base_what };
        writeln!(f, "| {what} | {} / {base} | {} |", who.name(), quotients.join(", "))
    }
}

impl Table {
    /// Writes how much more processor time and memory the servers need than the baseline.
    fn more_than_bare(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (bare, names) = (Kind::Bare.name(), ["cpu %", "KiB each"]);
        for what in &self.order {
            for column in COLUMNS.into_iter().filter(|(name, _)| names.contains(name)) {
                let Some(floor) = self.median(what, Kind::Bare, column) else { continue };
                for kind in [Kind::Muster, Kind::Consul] {
                    let Some(own) = self.median(what, kind, column) else { continue };
                    let (kind, more, unit) = (kind.name(), own - floor, column.0);
                    writeln!(f, "| {what} | {kind} less {bare} | {more:.2} {unit} |")?;
                }
            }
        }
        Ok(())
    }
}

struct Spread {
    least: f64,
    median: f64,
    most: f64,
}

impl Spread {
    fn of(rows: &[Figures], column: fn(&Figures) -> Option<f64>) -> Option<Self> {
        let mut values: Vec<f64> = rows.iter().filter_map(column).collect();
        values.sort_by(f64::total_cmp);
        Some(Self {
            least: *values.first()?,
            median: *values.get(values.len() / 2)?,
            most: *values.last()?,
        })
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Print few digits, because more would suggest a precision that the spread of the results
        // does not allow.
        let digits = if self.median < 10.0 { 2 } else { 0 };
        write!(f, "{:.digits$} [{:.digits$}..{:.digits$}]", self.median, self.least, self.most)
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nMedian [least..most] of the rounds.\n")?;
        writeln!(f, "| run | server | {} |", COLUMNS.map(|(name, _)| name).join(" | "))?;
        writeln!(f, "|---|---{}|", "|---".repeat(COLUMNS.len()))?;
        for what in &self.order {
            for who in Kind::ALL {
                let Some(rows) = self.rows.get(&(what.clone(), who)) else { continue };
                let cells = COLUMNS.map(|(_, column)| {
                    Spread::of(rows, column).map_or("-".to_owned(), |spread| spread.to_string())
                });
                writeln!(f, "| {what} | {} | {} |", who.name(), cells.join(" | "))?;
            }
        }
        writeln!(f, "\nRatios of the medians.\n\n| run | of | ratios |\n|---|---|---|")?;
        for what in &self.order {
            for peer in Kind::ALL.into_iter().filter(|kind| *kind != Kind::Muster) {
                self.ratio(f, (what, Kind::Muster), (what, peer))?;
            }
            // Compare the other consistency modes with default reads from the same servers.
            for mode in ["get stale", "get consistent"] {
                if let Some(rest) = what.strip_prefix(mode) {
                    let base = format!("get default{rest}");
                    self.ratio(f, (what, Kind::Muster), (&base, Kind::Muster))?;
                }
            }
        }
        for (what, base) in &self.compared {
            for kind in [Kind::Muster, Kind::Consul] {
                self.ratio(f, (what, kind), (base, kind))?;
            }
        }
        self.more_than_bare(f)
    }
}
