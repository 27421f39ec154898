//! Converts wall-clock time to text and back.

use std::time::Duration;

use jiff::civil::DateTime;

const UNIX_EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Go's zero time, the beginning of the year 1, in Unix milliseconds.
pub const GO_ZERO_MS: i64 = -62_135_596_800_000;

/// Formats Unix milliseconds as RFC 3339 in UTC. Omits trailing zeros of the fraction, as Go's JSON
/// encoder does.
pub fn rfc3339(unix_ms: u64) -> String {
    let seconds = seconds(unix_ms);
    match unix_ms % 1_000 {
        0 => format!("{seconds}Z"),
        ms => format!("{seconds}.{}Z", format!("{ms:03}").trim_end_matches('0')),
    }
}

/// Formats Unix milliseconds as RFC 3339 in UTC, always with three decimals.
pub fn rfc3339_millis(unix_ms: u64) -> String {
    format!("{}.{:03}Z", seconds(unix_ms), unix_ms % 1_000)
}

fn seconds(unix_ms: u64) -> String {
    format!("{:.0}", utc(unix_ms))
}

/// Converts Unix milliseconds into the date and time in UTC. Times after the year 9999 become the
/// end of that year, because RFC 3339 cannot express them.
pub fn utc(unix_ms: u64) -> DateTime {
    UNIX_EPOCH.saturating_add(Duration::from_millis(unix_ms))
}

/// Parses a time in RFC 3339 into Unix milliseconds, which are negative before 1970. Ignores
/// fractions of a millisecond. The syntax is Go's, which is stricter than that of jiff's parser.
pub fn parse_rfc3339(text: &str) -> Option<i64> {
    let signs = [(4, "-"), (7, "-"), (10, "T"), (13, ":"), (16, ":")];
    if signs.iter().any(|(at, sign)| text.get(*at..at + 1) != Some(sign)) {
        return None;
    }
    let digits = |from: usize, length: usize| {
        text.get(from..from + length).filter(|digits| digits.bytes().all(|b| b.is_ascii_digit()))
    };
    let year = digits(0, 4)?.parse().ok()?;
    let part = |from| digits(from, 2)?.parse().ok();
    let local = DateTime::new(year, part(5)?, part(8)?, part(11)?, part(14)?, part(17)?, 0).ok()?;
    let mut zone = text.get(19..)?;
    let mut fraction_ms = 0;
    if let Some(rest) = zone.strip_prefix('.') {
        let length = rest.bytes().take_while(u8::is_ascii_digit).count();
        let (digits, after) = rest.split_at(length);
        let first = digits.get(..length.min(3))?;
        fraction_ms = format!("{first:0<3}").parse().ok().filter(|_| length > 0)?;
        zone = after;
    }
    let seconds = local.duration_since(UNIX_EPOCH).as_secs();
    Some((seconds - offset(zone)?) * 1_000 + fraction_ms)
}

/// Parses the time zone at the end of a time: `Z`, or a difference such as `+01:00`. Returns its
/// offset from UTC in seconds.
fn offset(zone: &str) -> Option<i64> {
    if zone == "Z" {
        return Some(0);
    }
    let sign = match zone.get(..1)? {
        "+" => 1,
        "-" => -1,
        _ => return None,
    };
    let (hours, minutes) = zone.get(1..)?.split_once(':')?;
    let number = |text: &str, max: i64| {
        let valid = text.len() == 2 && text.bytes().all(|b| b.is_ascii_digit());
        text.parse::<i64>().ok().filter(|number| valid && *number <= max)
    };
    Some(sign * (number(hours, 23)? * 3_600 + number(minutes, 59)? * 60))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_become_dates() {
        for (days, date) in [
            (0, (1970, 1, 1)),
            (59, (1970, 3, 1)),
            (11_016, (2000, 2, 29)),
            (11_017, (2000, 3, 1)),
            (20_780, (2026, 11, 23)),
            (100_000_000, (9999, 12, 31)),
        ] {
            let found = utc(days * 86_400_000);
            assert_eq!((found.year(), found.month(), found.day()), date);
        }
        assert_eq!(utc(u64::MAX), DateTime::MAX);
    }

    #[test]
    fn fractions_are_as_long_as_they_need_to_be() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00Z"),
            (86_399_000, "1970-01-01T23:59:59Z"),
            (1_500, "1970-01-01T00:00:01.5Z"),
            (1_050, "1970-01-01T00:00:01.05Z"),
        ] {
            assert_eq!(rfc3339(ms), text);
        }
        assert_eq!(rfc3339_millis(1_500), "1970-01-01T00:00:01.500Z");
    }

    #[test]
    fn times_are_parsed_with_their_fraction_and_zone() {
        for (text, ms) in [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("0001-01-01T00:00:00Z", Some(GO_ZERO_MS)),
            ("2000-02-29T23:59:59.123456789Z", Some(951_868_799_123)),
            ("2025-01-02T10:34:20.8Z", Some(1_735_814_060_800)),
            ("2025-01-02T11:34:20+01:00", Some(1_735_814_060_000)),
            ("2025-01-02T05:04:20-05:30", Some(1_735_814_060_000)),
            ("1969-12-31T23:59:59.5Z", Some(-500)),
            ("9999-12-31T23:59:59Z", Some(253_402_300_799_000)),
            ("2016-12-31T23:59:60Z", None),
            ("2001-02-29T00:00:00Z", None),
            ("2025-13-01T00:00:00Z", None),
            ("2025-01-00T00:00:00Z", None),
            ("2025-01-02T24:00:00Z", None),
            ("2025-01-02T10:34:20.Z", None),
            ("2025-01-02T10:34:20", None),
            ("2025-01-02T10:34:20z", None),
            ("2025-01-02T10:34:20+1:00", None),
            ("2025-01-02 10:34:20Z", None),
            ("+025-01-02T10:34:20Z", None),
            ("2025-01-02T10:34:20Zé", None),
            ("é", None),
            ("", None),
        ] {
            assert_eq!(parse_rfc3339(text), ms, "{text}");
        }
        for ms in [1_735_814_060_843, 951_868_799_000, 1_050] {
            assert_eq!(parse_rfc3339(&rfc3339(ms)), i64::try_from(ms).ok());
        }
    }
}
