//! Measures how often the search has the right section among its first three results.

/// Returns the number of questions in a list, and a line for each that the search does not answer.
fn ask(list: &str) -> (usize, Vec<String>) {
    let rows: Vec<_> = list.lines().filter_map(|line| line.split_once(" | ")).collect();
    let mut misses = Vec::new();
    for (question, answers) in &rows {
        let answers: Vec<&str> = answers.split(' ').collect();
        assert!(answers.iter().any(|topic| manual::has_topic(topic)), "no section {answers:?}");

        let hits = manual::search(question.trim());
        let first: Vec<&str> = hits.iter().take(3).map(|hit| hit.topic).collect();
        if !first.iter().any(|topic| answers.contains(topic)) {
            misses.push(format!("{}: {first:?}", question.trim()));
        }
    }
    (rows.len(), misses)
}

/// The limits leave one miss to spare, because each edit of a page shifts the ranks a little.
#[test]
fn most_questions_are_answered() {
    for (list, count, misses_max) in
        [(include_str!("known.txt"), 30, 4), (include_str!("unseen.txt"), 15, 5)]
    {
        let (asked, misses) = ask(list);

        assert_eq!(asked, count);
        assert!(misses.len() <= misses_max, "{} misses: {misses:#?}", misses.len());
    }
}
