from dataclasses import replace
from unittest import TestCase

from drawing import Scenario
from run_history import Answer, History, Instance, Period
from run_judging import judge


def answer(
    time: float, values: str = "", caller: str = "dns", index: int | None = None, error: str | None = None
) -> Answer:
    return Answer(caller, "ttl", time, time + 0.1, frozenset(values.split()), index, error)


def broken(
    *answers: Answer, event: str = "servers-killed", settings: str = "clients", crashed: bool = False
) -> list[str]:
    """Returns the broken rules. `new` starts at 30 s and `old` stops at 34 s, during an event from 20 to 60 s."""
    instances = [Instance("ttl", "old", 0, 34, crashed), Instance("ttl", "new", 30)]
    history = History(instances, list(answers), [Period(event, 20, 60)])
    return [violation.rule for violation in judge(Scenario(0, tuple(settings.split()), (), (), ()), history)]


class JudgingTest(TestCase):
    def test_changes_may_take_some_seconds(self) -> None:
        self.assertEqual(broken(answer(39, "old"), answer(43, "old new"), answer(45, "new")), [])
        self.assertEqual(broken(answer(41, "old")), ["missing"])
        self.assertEqual(broken(answer(45, "old new")), ["dead"])

    def test_empty_answer_is_wrong_at_once(self) -> None:
        self.assertEqual(broken(answer(35)), ["empty"])

    def test_crashed_instance_may_stay_for_its_lease(self) -> None:
        self.assertEqual(broken(answer(55, "old new"), answer(57, "old new"), crashed=True), ["dead"])

    def test_removed_instance_must_not_return_for_the_same_caller(self) -> None:
        self.assertEqual(broken(answer(35, "new"), answer(36, "old new")), ["returned"])
        self.assertEqual(broken(answer(35, "new"), answer(36, "old new", "health")), [])

    def test_instance_must_have_started(self) -> None:
        self.assertEqual(broken(answer(25, "old new")), ["unknown"])

    def test_errors_are_allowed_only_while_the_own_agent_restarts(self) -> None:
        self.assertEqual(broken(answer(25, error="500")), ["error"])
        self.assertEqual(broken(answer(25, error="500"), answer(62, error="500"), event="caller-restart"), ["error"])

    def test_dns_must_not_wait(self) -> None:
        self.assertEqual(broken(replace(answer(21, "old"), received=24)), ["slow"])

    def test_index_keeps_its_order_across_a_restore(self) -> None:
        before, during, after = answer(10, "old", index=9), answer(25, "old", index=2), answer(75, "new", index=8)
        self.assertEqual(broken(before, during), ["index"])
        self.assertEqual(broken(before, during, after, event="servers-emptied"), ["index"])
        self.assertEqual(broken(before, after, event="caller-restart"), [])

    def test_revoked_token_reads_nothing_after_its_ttl(self) -> None:
        answers = answer(62, "new", "revoked"), answer(66, "", "revoked", error="403"), answer(70, "new", "revoked")
        self.assertEqual(broken(*answers, event="revocation"), ["revoked"])

    def test_only_an_agent_that_leaves_takes_its_services_along(self) -> None:
        self.assertEqual(broken(answer(25), event="provider-restart"), ["empty"])
        self.assertEqual(
            broken(answer(25), answer(71), event="provider-restart", settings="clients leaving"), ["empty"]
        )

    def test_isolated_server_may_be_stale_but_not_empty(self) -> None:
        self.assertEqual(broken(answer(50, "old"), answer(52), event="caller-cut", settings=""), ["empty"])
        self.assertEqual(broken(answer(71, "old"), event="caller-cut", settings=""), ["missing", "dead"])
        self.assertEqual(broken(answer(50, "old"), event="caller-cut"), ["missing", "dead"])

    def test_agent_must_not_exit(self) -> None:
        found = judge(Scenario(0, (), (), (), ()), History(exits={"s1": 5}))
        self.assertEqual([(violation.rule, violation.subject) for violation in found], [("exited", "s1")])
