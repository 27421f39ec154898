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

#[test]
fn nine_of_ten_questions_are_answered() {
    let (asked, misses) = ask(include_str!("questions.txt"));

    assert_eq!(asked, 30);
    assert!(misses.len() <= 3, "{} misses: {misses:#?}", misses.len());
}
