//! Formats times with Go's layouts, such as `2006-01-02`. All times are in UTC.

use std::time::Duration;

use model::text::date::utc;

/// The layout with which Go prints a time.
pub(crate) const DEFAULT_LAYOUT: &str = "2006-01-02 15:04:05.999999999 -0700 MST";

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

const WEEKDAYS: [&str; 7] =
    ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

/// Formats the time since 1970.
pub(crate) fn format(time: Duration, layout: &str) -> String {
    let elements = elements(time.as_secs());
    let (mut text, mut rest) = (String::new(), layout);
    while let Some(first) = rest.chars().next() {
        // `Jan` and `Mon` are ordinary text at the beginning of a word, as in `Month`.
        let fits = |name: &str| {
            rest.strip_prefix(name).is_some_and(|after| {
                !matches!(name, "Jan" | "Mon")
                    || !after.starts_with(|c: char| c.is_ascii_lowercase())
            })
        };
        let length = if let Some((length, digits)) = fraction(rest, time.subsec_nanos()) {
            text.push_str(&digits);
            length
        } else if let Some((name, value)) = elements.iter().find(|(name, _)| fits(name)) {
            text.push_str(value);
            name.len()
        } else {
            text.push(first);
            first.len_utf8()
        };
        rest = &rest[length..];
    }
    text
}

/// Returns each element of layouts with its value. An element comes before its own prefixes.
fn elements(seconds: u64) -> Vec<(&'static str, String)> {
    let time = utc(seconds.saturating_mul(1_000));
    let year = time.year();
    let hour = time.hour();
    let hour_of_12 = (hour + 11) % 12 + 1;
    let day = time.day();
    let day_of_year = time.day_of_year();
    let month_name = MONTHS[time.month() as usize - 1];
    let weekday = WEEKDAYS[time.weekday().to_monday_zero_offset() as usize];
    let noon = if hour < 12 { "AM" } else { "PM" };
    let mut elements = vec![
        ("January", month_name.to_owned()),
        ("Jan", month_name[..3].to_owned()),
        ("Monday", weekday.to_owned()),
        ("Mon", weekday[..3].to_owned()),
        ("MST", "UTC".to_owned()),
        ("2006", format!("{year:04}")),
        ("_2006", format!("_{year:04}")),
        ("002", format!("{day_of_year:03}")),
        ("__2", format!("{day_of_year:3}")),
        ("_2", format!("{day:2}")),
        ("15", format!("{hour:02}")),
        ("06", format!("{:02}", year % 100)),
        ("PM", noon.to_owned()),
        ("pm", noon.to_lowercase()),
    ];
    for (padded, number) in [
        ("01", time.month()),
        ("02", day),
        ("03", hour_of_12),
        ("04", time.minute()),
        ("05", time.second()),
    ] {
        elements.extend([(padded, format!("{number:02}")), (&padded[1..], number.to_string())]);
    }
    for zone in ["-070000", "-07:00:00", "-0700", "-07:00", "-07"] {
        elements.push((zone, zone.replace("-07", "+00")));
    }
    for zone in ["Z070000", "Z07:00:00", "Z0700", "Z07:00", "Z07"] {
        elements.push((zone, "Z".to_owned()));
    }
    elements
}

/// If the layout begins with an element such as `.000` or `.999`, returns its length and its value.
fn fraction(layout: &str, nanos: u32) -> Option<(usize, String)> {
    let digits = layout.strip_prefix(['.', ','])?;
    let digit = digits.chars().next().filter(|digit| matches!(digit, '0' | '9'))?;
    let after = digits.trim_start_matches(digit);
    if after.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }
    let count = digits.len() - after.len();
    let all = format!("{}{nanos:09}", &layout[..1]);
    let mut shown = &all[..=count.min(9)];
    if digit == '9' {
        shown = shown.trim_end_matches('0').trim_end_matches(['.', ',']);
    }
    Some((count + 1, shown.to_owned()))
}
