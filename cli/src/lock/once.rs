//! `lock -once-per`: periods of the local calendar, and the key that says in which one a job has succeeded.

use std::time::Duration;

use client::{ApiError, ApiResult};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use rt::Clock;
use serde::{Deserialize, Serialize};

use super::kv_client::{KvClient, ReadOptions};
use crate::kv::decode_base64;

const DAY_S: i64 = 24 * 3_600;

/// Longest period, in seconds.
const LENGTH_S_MAX: i64 = 366 * DAY_S;

/// Seconds from 1970 to its first Monday, from which periods of several days are counted.
const FIRST_MONDAY_S: i64 = 4 * DAY_S;

/// A start that is at most this many seconds, and a tenth of a period, too early belongs to the next period. It
/// is well below a minute, because schedulers start jobs at whole minutes.
const EARLY_S_MAX: i64 = 5;

/// The period in which a command has started. Times are seconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Period {
    length_s: i64,
    /// The time that has chosen the period.
    chosen_s: i64,
    end_s: i64,
}

impl Period {
    /// Returns the period of this length in which this machine is now.
    pub(super) fn current(length: Duration) -> Result<Self, String> {
        Self::at(length, now_s(), &TimeZone::system())
    }

    /// Returns the time until this period ends.
    pub(super) fn time_left(self) -> Duration {
        Duration::from_secs(u64::try_from(self.end_s).unwrap_or(0))
            .saturating_sub(Clock::system().wall())
    }

    fn at(length: Duration, now_s: i64, zone: &TimeZone) -> Result<Self, String> {
        let length_s = i64::try_from(length.as_secs()).unwrap_or(i64::MAX);
        let is_valid = length.subsec_nanos() == 0
            && (1..=LENGTH_S_MAX).contains(&length_s)
            && (DAY_S % length_s == 0 || length_s % DAY_S == 0);
        if !is_valid {
            return Err(
                "-once-per must be whole seconds that divide a day, such as 15m or 24h, or up to \
                        366 whole days, such as 168h"
                    .to_owned(),
            );
        }

        Ok(Self::around(length_s, now_s, zone))
    }

    /// `length_s` is valid.
    fn around(length_s: i64, now_s: i64, zone: &TimeZone) -> Self {
        let offset_s = |at_s| i64::from(zone.to_offset(timestamp(at_s)).seconds());
        let chosen_s = now_s + EARLY_S_MAX.min(length_s / 10);
        let local_s = chosen_s + offset_s(chosen_s);
        let local_end_s = local_s + length_s - (local_s - FIRST_MONDAY_S).rem_euclid(length_s);

        // Summer time may begin or end before the period does. If it skips the end, the period keeps its length.
        let unshifted_s = local_end_s - offset_s(chosen_s);
        let shifted_s = local_end_s - offset_s(unshifted_s - 1);
        let is_skipped = shifted_s + offset_s(shifted_s) < local_end_s;
        Self { length_s, chosen_s, end_s: if is_skipped { unshifted_s } else { shifted_s } }
    }
}

/// The value of the marker key.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct LastRun {
    period_seconds: i64,
    /// The end of the period, in the format of RFC 3339.
    done_until: String,
}

/// The key that records the last period in which a job has succeeded.
pub(super) struct RunMarker<'a> {
    pub(super) client: KvClient<'a>,
    pub(super) key: String,
    pub(super) period: Period,
}

impl RunMarker<'_> {
    /// Returns whether the job has succeeded in the period, or in a later one.
    pub(super) async fn is_done(&self) -> ApiResult<bool> {
        self.read().await.map(|(is_done, _)| is_done)
    }

    /// Records that the job has succeeded. Does not replace the record of a later period.
    pub(super) async fn set_done(&self) -> ApiResult<()> {
        let done_until = timestamp(self.period.end_s).to_string();
        let run = LastRun { period_seconds: self.period.length_s, done_until };
        let value = serde_json::to_vec(&run).expect("a number and a text");

        loop {
            let (is_done, index) = self.read().await?;
            if is_done
                || self.client.put(&self.key, &[("cas", &index.to_string())], value.clone()).await?
            {
                return Ok(());
            }
        }
    }

    /// Returns whether the period is done, and the modify index of the key; 0 if it does not exist.
    async fn read(&self) -> ApiResult<(bool, u64)> {
        let key = &self.key;
        let (entries, _) = self.client.read(key, ReadOptions::CONFIRMED).await?;
        let Some(entry) = entries.first() else { return Ok((false, 0)) };

        let value = decode_base64(entry.value.as_deref().unwrap_or_default());
        let is_done =
            value.and_then(|value| covers(&value, self.period, now_s(), &TimeZone::system()));
        let is_done = is_done.map_err(|why| ApiError::Malformed(format!("the key {key} {why}")))?;
        Ok((is_done, entry.modify_index))
    }
}

/// Returns whether the value of a marker says that the period is done.
fn covers(value: &[u8], period: Period, now_s: i64, zone: &TimeZone) -> Result<bool, String> {
    let foreign = || "is not a marker of -once-per; delete it".to_owned();
    let run: LastRun = serde_json::from_slice(value).map_err(|_| foreign())?;
    let until: Timestamp = run.done_until.parse().map_err(|_| foreign())?;
    if run.period_seconds != period.length_s {
        return Ok(false);
    }

    // A wrong clock must not keep the job from running unnoticed.
    let current = Period::around(period.length_s, now_s, zone);
    if until.as_second() > Period::around(period.length_s, current.end_s, zone).end_s {
        return Err(format!(
            "says that the job is done until {until}; check the clocks, and delete it"
        ));
    }
    Ok(period.chosen_s < until.as_second())
}

fn now_s() -> i64 {
    i64::try_from(Clock::system().wall().as_secs()).unwrap_or(0)
}

fn timestamp(seconds: i64) -> Timestamp {
    Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60;
    const DAY: u64 = 24 * 3_600;

    fn seconds(time: &str) -> i64 {
        time.parse::<Timestamp>().expect("a time").as_second()
    }

    fn berlin() -> TimeZone {
        TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").expect("a zone")
    }

    fn period(length_s: u64, now: &str) -> Result<Period, String> {
        Period::at(Duration::from_secs(length_s), seconds(now), &berlin())
    }

    #[test]
    fn periods_follow_the_local_calendar() {
        for (length_s, now, end) in [
            (DAY, "2027-01-05T00:30:00+01", "2027-01-06T00:00:00+01"),
            (DAY, "2027-01-05T23:59:01+01", "2027-01-06T00:00:00+01"),
            // A job for midnight starts a second early.
            (DAY, "2027-01-05T23:59:59+01", "2027-01-07T00:00:00+01"),
            (7 * DAY, "2027-01-05T12:00:00+01", "2027-01-11T00:00:00+01"),
            (15 * MINUTE, "2027-01-05T12:15:00+01", "2027-01-05T12:30:00+01"),
            // Summer time begins.
            (DAY, "2027-03-28T01:00:00+01", "2027-03-29T00:00:00+02"),
            (120 * MINUTE, "2027-03-28T01:00:00+01", "2027-03-28T03:00:00+02"),
            (45 * MINUTE, "2027-03-28T01:40:00+01", "2027-03-28T03:15:00+02"),
            // Summer time ends, and an hour is repeated.
            (DAY, "2027-10-31T01:00:00+02", "2027-11-01T00:00:00+01"),
            (60 * MINUTE, "2027-10-31T02:00:00+02", "2027-10-31T02:00:00+01"),
            (MINUTE, "2027-10-31T02:59:00+02", "2027-10-31T02:00:00+01"),
        ] {
            assert_eq!(
                period(length_s, now).map(|it| it.end_s),
                Ok(seconds(end)),
                "{length_s} {now}"
            );
        }
    }

    #[test]
    fn length_must_fit_the_calendar() {
        for length_s in [0, 7 * 60 * MINUTE, 36 * 60 * MINUTE, 367 * DAY, u64::MAX] {
            assert!(period(length_s, "2027-01-05T12:00:00Z").is_err(), "{length_s}");
        }
    }

    #[test]
    fn marker_covers_its_period_and_earlier_ones() {
        let now = "2027-01-05T03:00:00+01";
        let check = |length_s: u64, until: &str| {
            let value = format!(r#"{{"PeriodSeconds": {length_s}, "DoneUntil": "{until}"}}"#);
            covers(value.as_bytes(), period(DAY, now).expect("valid"), seconds(now), &berlin())
        };

        assert_eq!(check(DAY, "2027-01-04T23:00:00Z"), Ok(false));
        assert_eq!(check(DAY, "2027-01-05T23:00:00Z"), Ok(true));
        assert_eq!(check(DAY, "2027-01-06T23:00:00Z"), Ok(true));
        assert_eq!(check(7 * DAY, "2027-01-10T23:00:00Z"), Ok(false));
        assert!(
            check(DAY, "2027-01-06T23:00:01Z").is_err_and(|why| why.contains("check the clocks"))
        );
        assert!(check(DAY, "yesterday").is_err_and(|why| why.contains("not a marker")));
    }
}
