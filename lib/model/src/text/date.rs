//! Converts wall-clock time to text and back.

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
    let (days, s) = (unix_ms / 86_400_000, unix_ms % 86_400_000 / 1_000);
    let (year, month, day) = civil(days);
    let (hour, minute, second) = (s / 3_600, s / 60 % 60, s % 60);
    format!("{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}")
}

/// Converts days since 1970-01-01 into year, month and day (Howard Hinnant, "chrono-compatible
/// low-level date algorithms", civil_from_days).
pub fn civil(days: u64) -> (u64, u64, u64) {
    let z = days + 719_468;
    let (era, of_era) = (z / 146_097, z % 146_097);
    let year_of_era = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let shifted = (5 * of_year + 2) / 153;
    let day = of_year - (153 * shifted + 2) / 5 + 1;
    let month = if shifted < 10 { shifted + 3 } else { shifted - 9 };
    (year_of_era + era * 400 + u64::from(month <= 2), month, day)
}

/// Parses a time in RFC 3339 into Unix milliseconds, which are negative before 1970. Ignores
/// fractions of a millisecond.
pub fn parse_rfc3339(text: &str) -> Option<i64> {
    let number = |from: usize, length: usize| {
        let digits = text.get(from..from + length)?;
        digits.bytes().all(|b| b.is_ascii_digit()).then(|| digits.parse::<i64>().ok())?
    };
    let signs = [(4, "-"), (7, "-"), (10, "T"), (13, ":"), (16, ":")];
    if signs.iter().any(|(at, sign)| text.get(*at..at + 1) != Some(sign)) {
        return None;
    }
    let (year, month, day) = (number(0, 4)?, number(5, 2)?, number(8, 2)?);
    let (hour, minute, second) = (number(11, 2)?, number(14, 2)?, number(17, 2)?);
    let valid = (1..=12).contains(&month)
        && (1..=days_in_month(year, month)).contains(&day)
        && (hour < 24 && minute < 60 && second < 60);
    if !valid {
        return None;
    }
    let mut zone = text.get(19..)?;
    let mut fraction_ms = 0;
    if let Some(rest) = zone.strip_prefix('.') {
        let length = rest.bytes().take_while(u8::is_ascii_digit).count();
        let (digits, after) = rest.split_at(length);
        let first = digits.get(..length.min(3))?;
        fraction_ms = format!("{first:0<3}").parse().ok().filter(|_| length > 0)?;
        zone = after;
    }
    let seconds = days(year, month, day) * 86_400 + hour * 3_600 + minute * 60 + second;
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

fn days_in_month(year: i64, month: i64) -> i64 {
    let next = if month == 12 { (year + 1, 1) } else { (year, month + 1) };
    days(next.0, next.1, 1) - days(year, month, 1)
}

/// Returns the days from 1970-01-01 to a date (Howard Hinnant, "chrono-compatible low-level date
/// algorithms", days_from_civil).
fn days(year: i64, month: i64, day: i64) -> i64 {
    let year = if month <= 2 { year - 1 } else { year };
    let era = year.div_euclid(400);
    let of_era = year.rem_euclid(400);
    let shifted = if month > 2 { month - 3 } else { month + 9 };
    let of_year = (153 * shifted + 2) / 5 + day - 1;
    era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year - 719_468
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
        ] {
            assert_eq!(civil(days), date);
        }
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
