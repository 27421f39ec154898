from itertools import combinations
from unittest import TestCase

from drawing import CALLERS, CHANGES, CONFLICTS, FAULTS, NEEDS, PROVIDERS, SERVER_FAULTS, SETTINGS, cover_pairs, draw


class DrawingTest(TestCase):
    def test_seed_keeps_its_scenario(self) -> None:
        self.assertEqual(draw(40).kinds, ["disks-low", "provider-lost", "provider-cut"])
        self.assertEqual(draw(40).settings, ("acl", "tls", "clients", "long"))

    def test_scenarios_have_two_or_three_possible_events_with_a_fault(self) -> None:
        for scenario in map(draw, range(500)):
            self.assertIn(len(set(scenario.kinds)), (2, 3))
            self.assertIn(scenario.kinds[1 if scenario.has("revocation") else 0], FAULTS)
            for name, needed in NEEDS.items():
                is_met = scenario.has(needed.removeprefix("no-")) != needed.startswith("no-")
                self.assertTrue(is_met or not scenario.has(name), scenario)

    def test_a_third_of_the_scenarios_have_only_servers(self) -> None:
        self.assertAlmostEqual(sum(not draw(seed).has("clients") for seed in range(1000)), 333, delta=40)

    def test_cover_lacks_only_impossible_pairs(self) -> None:
        features = [*SETTINGS, *(f"no-{name}" for name in SETTINGS), *FAULTS, *CHANGES]
        features += [f"provider:{name}" for name in PROVIDERS] + [f"caller:{name}" for name in CALLERS]
        impossible = [(name, f"no-{name}") for name in SETTINGS] + [*combinations(SERVER_FAULTS, 2), *CONFLICTS]
        impossible += [(name, f"no-{needed}".removeprefix("no-no-")) for name, needed in NEEDS.items()]
        impossible.append(("leaving", "caller-killed"))
        covered = {pair for scenario in cover_pairs() for pair in scenario.pairs()}
        self.assertEqual(set(combinations(sorted(features), 2)) - covered, {tuple(sorted(pair)) for pair in impossible})
