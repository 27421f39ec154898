from unittest import TestCase

from verdict import Outcome, count_tolerated, outcome_of


class VerdictTest(TestCase):
    def test_a_break_of_the_first_three_rules_fails(self):
        self.assertEqual(outcome_of([]), Outcome.PASSED)
        self.assertEqual(outcome_of([4, 8]), Outcome.BROKEN)
        for rule in 1, 2, 3:
            self.assertEqual(outcome_of([8, rule]), Outcome.FAILED)

    def test_at_most_four_of_a_hundred_may_be_broken(self):
        self.assertEqual(count_tolerated([Outcome.BROKEN] * 4 + [Outcome.PASSED] * 96), 4)
        self.assertEqual(count_tolerated([Outcome.BROKEN] * 4 + [Outcome.PASSED] * 95), 0)

    def test_a_failed_scenario_is_never_tolerated(self):
        self.assertEqual(count_tolerated([Outcome.FAILED] + [Outcome.PASSED] * 99), 0)
