//! Retention, and the budget of a namespace.

use super::*;

fn next_trim_ms(machine: &Machine) -> Option<u64> {
    machine.state.appconfig(NS).next_trim_ms()
}

/// Content of 10,000 bytes. A budget of 35,000 bytes has room for three releases of this size.
fn large(letter: &str) -> String {
    letter.repeat(10_000)
}

#[test]
fn releases_are_kept_by_number_and_age_and_while_they_are_named() {
    let mut machine = Machine::default();
    machine.edit(app_change(keep(2, 1_000, 4)));
    machine.edit(publish("f", "tagged"));
    machine.edit(app_change(AppEditV1::SetTag("t".into())));
    machine.edit(file_change("f", FileEditV1::SetRule(rule(None, 1, Some(plain("grey"))))));
    for number in 3..=8 {
        machine.now_ms = number;
        machine.edit(publish("f", &number.to_string()));
    }
    assert_eq!(
        (machine.numbers("f"), next_trim_ms(&machine)),
        (vec![1, 2, 5, 6, 7, 8], Some(1_005))
    );
    machine.now_ms = 1_004;
    assert!(!machine.edit(AppChangeV1::Trim).changed);
    machine.now_ms = 9_000;
    let index = machine.index_of(&AppRead::File(id("f")).into());
    assert_eq!(machine.edit(AppChangeV1::Trim).removed_releases, 2);
    assert_eq!((machine.numbers("f"), next_trim_ms(&machine)), (vec![1, 2, 7, 8], None));
    assert_eq!(machine.index_of(&AppRead::File(id("f")).into()), index, "clients notice nothing");
    machine.edit(app_change(AppEditV1::DeleteTag("t".into())));
    machine.edit(AppChangeV1::Trim);
    assert_eq!(machine.numbers("f"), [2, 7, 8]);
}

#[test]
fn a_policy_cannot_keep_more_releases_than_its_maximum() {
    let rejection = Machine::default().rejected(app_change(keep(5, 0, 4)));
    assert_eq!(rejection, AppRejectionV1::Retention { min: 5, max: 4 });
}

#[test]
fn the_budget_removes_the_oldest_releases_first_and_then_refuses() {
    let mut machine = Machine::default();
    machine.run(set_budget(35_000));
    for (name, letter) in [("b", "1"), ("a", "1"), ("a", "2"), ("b", "2")] {
        machine.now_ms += 1;
        machine.edit(publish(name, &large(letter)));
    }
    assert_eq!((machine.numbers("a"), machine.numbers("b")), (vec![1, 2], vec![2]));
    machine.edit(publish("c", &large("1")));
    let over = AppRejectionV1::OverBudget { budget: 35_000 };
    assert_eq!(machine.rejected(publish("d", &large("1"))), over);
    assert_eq!(machine.rejected(file_change("a", save_draft(plain(&large("3")), None))), over);
    // Replacing a file needs no more room, and deleting one makes room.
    machine.edit(publish("a", &large("3")));
    machine.edit(delete("b"));
    machine.edit(publish("d", &large("1")));
    assert!(machine.state.appconfig(NS).usage().bytes <= 35_000);
}

#[test]
fn a_lowered_budget_is_reached_by_trimming_and_never_prevents_deletions_or_keys() {
    let mut machine = Machine::default();
    machine.edit(app_change(bind("k/")));
    for letter in ["1", "2", "3"] {
        machine.edit(publish("a", &large(letter)));
    }
    machine.edit(app_change(AppEditV1::SetTag("t".into())));
    machine.run(set_budget(100));
    assert_eq!(next_trim_ms(&machine), Some(0));
    machine.edit(AppChangeV1::Trim);
    assert_eq!((machine.numbers("a"), next_trim_ms(&machine)), (vec![3], None));
    machine.set("k/b", "x");
    assert_eq!(machine.text("b").as_deref(), Some("x"));
    assert!(machine.edit(delete("a")).changed);
}
