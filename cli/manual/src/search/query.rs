//! Turns a question into the terms that are searched for.

use std::net::Ipv4Addr;

use super::pattern::stem;
use super::section::fold;

/// Bytes of a question that are read.
const QUESTION_MAX: usize = 400;
/// Number of words that count, and of phrases. Each takes a pass over the manual.
const TERMS_MAX: usize = 12;

/// Each line has words that stand for each other.
const SYNONYMS: &str = include_str!("synonyms.txt");

/// Words that say nothing about the subject of a question.
const STOP_WORDS: &str = "a about an and any are as at be been but by can could did do does doesn \
    don for from get had has have how i if in into is isn it its many me much my need of on or our \
    s should so t that the their them then there these this to want was we were what when where \
    which who why will with would you your \
    为什么 怎么办 怎么样 怎么 怎样 如何 什么 哪些 哪里 是否 可以 一个 请问 需要 我 的 了 吗 呢";

/// What a question asks for. All of it is folded.
pub(super) struct Query {
    /// English words. Chinese has no spaces, so it is cut into overlapping pairs of characters.
    pub(super) words: Vec<String>,
    /// Names such as `retry-join`, and neighbouring words, as a pasted error has them.
    pub(super) phrases: Vec<String>,
    /// Whether the question is only the name of a setting, a flag, a metric or a path.
    pub(super) is_name: bool,
}

impl Query {
    pub(super) fn parse(question: &str) -> Self {
        let text = fold(&question[..question.floor_char_boundary(QUESTION_MAX)]);
        let is_chinese = |letter: char| !letter.is_ascii() && letter.is_alphabetic();

        let english = english_words(&text).into_iter();
        let runs = text.split(|letter| !is_chinese(letter)).filter(|run| !run.is_empty());
        let chinese = runs.flat_map(chinese_words);
        let mut words = distinct(english.chain(chinese).filter(|word| has_meaning(word)));
        if words.is_empty() {
            words = distinct(text.split_whitespace().map(str::to_owned));
        }

        let parts = text.split(|letter: char| letter.is_whitespace() || !letter.is_ascii());
        let parts: Vec<&str> = parts.map(|part| part.trim_matches(is_punctuation)).collect();
        let names = parts.iter().filter(|part| part.contains(is_punctuation));
        let pairs = parts.array_windows().filter(|pair| pair.iter().any(|it| has_meaning(it)));
        let pairs = pairs.filter(|pair| !pair.contains(&"")).map(|[a, b]| format!("{a} {b}"));
        let phrases = distinct(names.map(|name| (*name).to_owned()).chain(pairs));

        let is_name = text.split_whitespace().count() == 1 && !phrases.is_empty();
        Self { words, phrases, is_name }
    }
}

/// Returns the other words that stand for this one.
pub(super) fn synonyms_of(word: &str) -> Vec<&'static str> {
    let wanted = stem(word);
    let is_same =
        |other: &str| other.bytes().next() == word.bytes().next() && stem(other) == wanted;

    let line = SYNONYMS.lines().find(|line| line.split(", ").any(is_same));
    line.into_iter().flat_map(|line| line.split(", ")).filter(|other| !is_same(other)).collect()
}

fn listed_words() -> impl Iterator<Item = &'static str> {
    SYNONYMS.lines().flat_map(|line| line.split(", "))
}

/// Whether this is an IP address, as in a pasted error. It would find unrelated examples.
fn is_address(part: &str) -> bool {
    part.split(|letter: char| !letter.is_ascii_digit() && letter != '.')
        .any(|number| number.parse::<Ipv4Addr>().is_ok())
}

fn has_meaning(word: &str) -> bool {
    word.len() > 1 && !STOP_WORDS.split(' ').any(|stop_word| stop_word == word)
}

fn is_punctuation(letter: char) -> bool {
    !letter.is_ascii_alphanumeric()
}

/// Returns the words of a text. A listed expression, such as "roll back", is one word.
fn english_words(text: &str) -> Vec<String> {
    let subject = text.split_whitespace().filter(|part| !is_address(part));
    let parts: Vec<&str> = subject.flat_map(|part| part.split(is_punctuation)).collect();
    let spaced = format!(" {} ", parts.join(" "));

    let expressions = listed_words().filter(|word| word.contains(' '));
    let (mut words, rest) = take_out(spaced, expressions.map(|word| format!(" {word} ")));
    words.extend(rest.split(' ').map(str::to_owned));
    words
}

/// Returns those of these words that a text has, and the text with spaces in their places.
fn take_out(mut text: String, words: impl Iterator<Item = String>) -> (Vec<String>, String) {
    let mut found = Vec::new();
    for word in words {
        if text.contains(&word) {
            text = text.replace(&word, " ");
            found.push(word.trim().to_owned());
        }
    }
    (found, text)
}

/// Returns the listed words in a run of Chinese characters, and the pairs of characters between them.
fn chinese_words(run: &str) -> Vec<String> {
    let listed = listed_words().chain(STOP_WORDS.split(' ')).filter(|word| !word.is_ascii());
    let (mut words, rest) = take_out(run.to_owned(), listed.map(str::to_owned));

    let letters: Vec<char> = rest.chars().collect();
    let pairs = letters.array_windows::<2>().filter(|pair| !pair.contains(&' '));
    words.extend(pairs.map(String::from_iter));
    words
}

/// Returns the first terms, each once.
fn distinct(terms: impl Iterator<Item = String>) -> Vec<String> {
    let mut kept = Vec::new();
    for term in terms {
        if kept.len() < TERMS_MAX && !kept.contains(&term) {
            kept.push(term);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn questions_become_words_and_phrases() {
        for (question, words, phrases) in [
            ("How do I lock a key?", "lock key", "i lock,lock a,a key"),
            ("-Retry_Join", "retry join", "retry-join"),
            ("如何备份Raft日志文件？", "raft 备份 日志 志文 文件", ""),
            ("10.0.0.7:80 refused", "refused", "10.0.0.7:80,10.0.0.7:80 refused"),
            ("log in", "log in", "log in"),
            ("锁", "锁", ""),
            ("what", "what", ""),
        ] {
            let query = Query::parse(question);
            assert_eq!(query.words.join(" "), words);
            assert_eq!(query.phrases.join(","), phrases);
        }
    }

    #[test]
    fn long_questions_are_cut() {
        let question: String = (0..10_000).map(|number| format!("w{number} ")).collect();
        let query = Query::parse(&question);

        assert_eq!((query.words.len(), query.phrases.len()), (TERMS_MAX, TERMS_MAX));
        assert_eq!(Query::parse(&"集".repeat(60_000)).words, ["集集"]);
    }
}
