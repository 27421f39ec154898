import json
import subprocess
import sys
from itertools import permutations
from math import inf
from pathlib import Path
from unittest import TestCase

from counting import several_faults
from history import Answer, Change, Client, Fault, History, Signal, to_json
from judging import judge

SERVERS = ["s1", "s2", "s3"]


def cut(agent: str, others: str, start: float = 20, end: float = 200) -> list[Fault]:
    return [Fault("cut", a, start, end, b) for other in others.split() for a, b in permutations((agent, other))]


def down(kind: str, agents: str, start: float = 20, end: float = 200) -> list[Fault]:
    return [Fault(kind, agent, start, end) for agent in agents.split()]


class Story:
    """A history in which the program `old` has run since the beginning."""

    def __init__(self, *faults: Fault, agents: str = "a2", moves: str = "never") -> None:
        roles = dict.fromkeys(SERVERS, "server") | ({"a1": "client", "a2": "client"} if agents == "a2" else {})
        self.agents = agents.split()
        clients = dict.fromkeys(("old", "new"), Client(self.agents, moves, interval=2, lease=12))
        clients |= {"fixed": Client(SERVERS[:1]), "moving": Client(SERVERS, "on-error"), "writer": Client(SERVERS)}
        self.history = History("story", 0, roles, clients, faults=list(faults))
        self.program("old", "start", -100)

    def program(self, name: str, action: str, time: float, agent: str = "") -> "Story":
        done = inf if action in ("crash", "vanish") else time
        self.history.changes.append(Change(name, action, "web", name, time, done, agent or self.agents[0]))
        return self

    def deploy(self, agent: str = "") -> "Story":
        return self.program("new", "start", 30, agent).program("old", "stop", 34, agent)

    def write(self, action: str, value: str, time: float, agent: str, failed: bool = False) -> "Story":
        self.history.changes.append(Change("writer", action, "db", value, time, inf if failed else time, agent))
        return self

    def signal(self, agent: str, *times: float, error: str | None = None, kind: str = "heartbeat") -> "Story":
        self.history.signals += [Signal("old", agent, kind, time, time + 0.1, error) for time in times]
        return self

    def broken(
        self, answers: dict[float, str], agent: str = "", client: str = "fixed", subject: str = "web"
    ) -> list[str]:
        """Returns the rules that these answers break. `!` stands for an error."""
        agent = agent or ("a1" if "a1" in self.history.agents else "s1")
        self.history.answers = [
            Answer(
                client, agent, subject, time, time + 0.1, text.strip("!").split(), error="503" if text == "!" else None
            )
            for time, text in answers.items()
        ]
        return self.rules()

    def rules(self) -> list[str]:
        return [f"{violation.rule} {violation.kind}" for violation in judge(self.history)]


def servers_only(*faults: Fault) -> Story:
    return Story(*faults, agents="s2 s3 s1", moves="on-error")


def crowd(kind: str, lost: str, end: float = 200) -> Story:
    """Returns a story with ten programs: `old`, and `a` to `i`. The `lost` ones have this kind of fault."""
    story = servers_only(*(Fault(kind, "", 20, end, client=name) for name in lost.split()))
    for name in "abcdefghi":
        story.history.clients[name] = story.history.clients["old"]
        story.program(name, "start", -100)
    return story


def vanished(names: str) -> Story:
    """Returns the story of `crowd` in which these programs end, and their ports fall silent."""
    story = crowd("isolated", "")
    for name in names.split():
        story.program(name, "vanish", 20)
    return story


def all_but(names: str = "") -> str:
    return " ".join(name for name in ("old", *"abcdefghi") if name not in names.split())


TWO_FAULTS = (*down("killed", "s3"), *cut("s1", "s2"))


class RulesTest(TestCase):
    def test_1_acknowledged_write_is_never_lost(self) -> None:
        story = Story(*TWO_FAULTS).write("publish", "v1", 0, "s1").write("publish", "v2", 19, "s1")
        self.assertEqual(story.broken({259: "v1", 261: "v2"}, subject="db"), [])
        self.assertEqual(story.broken({261: "v1"}, subject="db"), ["1 dead"])

    def test_1_change_without_a_leader_lasts_if_its_agent_returns(self) -> None:
        for end, rules in (200, ["1 missing"]), (inf, []):
            story = Story(*down("killed", "s1 s2 s3"), *down("off", "a2", 50, end)).write("register", "x", 30, "a2")
            self.assertEqual(story.broken({300: ""}, subject="db"), rules)

    def test_1_later_write_wins_when_a_partition_heals(self) -> None:
        story = servers_only(*cut("s3", "s1 s2", 20, 60)).write("register", "a", 0, "s1")
        story.write("remove", "a", 30, "s3").write("register", "b", 30, "s3")
        story.write("register", "a", 34, "s1").write("remove", "b", 34, "s1")
        self.assertEqual(story.broken({25: "a", 55: "b", 65: "a"}, "s3", subject="db"), [])
        self.assertEqual(story.broken({121: "b"}, subject="db"), ["1 dead", "1 missing"])

    def test_2_answer_has_only_registered_instances(self) -> None:
        self.assertEqual(Story(*TWO_FAULTS).deploy().broken({25: "old new"}), ["2 unknown"])

    def test_2_revoked_token_reads_nothing(self) -> None:
        story = Story(*TWO_FAULTS)
        story.history.clients["fixed"] = Client(["a1"], denied_after=30)
        self.assertEqual((story.broken({29: "old", 31: "!"}), story.broken({31: "old"})), ([], ["2 revoked"]))

    def test_2_missing_data_is_no_empty_list(self) -> None:
        self.assertEqual(Story(*down("killed", "s1 s2 s3"), *cut("s1", "s2")).broken({40: ""}), ["2 empty"])

    def test_3_answers_are_exact_after_the_repair(self) -> None:
        story = Story(*TWO_FAULTS).program("new", "start", 30).program("old", "crash", 30)
        self.assertEqual(story.broken({259: "old", 271: "old new", 273: "new"}), [])
        self.assertEqual(story.broken({273: "old"}), ["3 dead", "3 missing"])

    def test_4_running_instance_stays_at_a_cut_off_server(self) -> None:
        story = servers_only(*cut("s1", "s2 s3")).program("new", "start", 25, "s1")
        self.assertEqual(story.broken({15: "old", 150: "new"}), ["4 missing"])

    def test_4_running_instance_outlasts_a_restart_of_its_agent(self) -> None:
        for kind in "stopped", "killed":
            self.assertEqual(Story(*down(kind, "a2", 20, 29)).broken({15: "old", 28: ""}), ["4 missing"])

    def test_5_changes_show_within_ten_seconds(self) -> None:
        for story in Story(*down("killed", "s1 s2 s3")).deploy(), servers_only(*cut("s1", "s2")).deploy():
            self.assertEqual(story.broken({15: "old", 39: "old", 43: "old new", 45: "new"}), [])
            self.assertEqual(story.broken({15: "old", 45: "old"}), ["5 dead", "5 missing"])

    def test_5_news_needs_a_way_which_a_caller_with_other_servers_has(self) -> None:
        story = servers_only(*cut("s1", "s2 s3")).deploy()
        self.assertEqual(story.broken({150: "old", 209: "old"}), [])
        self.assertEqual(story.broken({211: "old"}), ["5 dead", "5 missing"])
        self.assertEqual(story.broken({15: "old", 50: "old"}, client="moving"), ["5 dead", "5 missing"])

    def test_5_write_may_fail_only_without_a_way_to_a_leader(self) -> None:
        for others, time, rules in ("s2", 40, ["5 unwritten"]), ("s2", 25, []), ("s2 s3", 40, []):
            story = servers_only(*cut("s1", others)).write("publish", "v1", time, "s1", failed=True)
            self.assertEqual(story.rules(), rules)

    def test_5_failed_write_may_or_may_not_count(self) -> None:
        story = servers_only(*down("killed", "s2")).write("register", "a", 0, "s1")
        story.write("remove", "a", 20, "s1", failed=True)
        self.assertEqual(story.broken({50: "a"}, subject="db") + story.broken({50: ""}, subject="db"), [])

    def test_5_index_keeps_its_order_on_a_running_agent(self) -> None:
        for faults, rules in ([], ["5 index"]), (down("stopped", "a1", 20, 22), []):
            story = Story(*faults)
            story.history.answers = [Answer("fixed", "a1", "web", time, time, ["old"], 99 - time) for time in (19, 26)]
            self.assertEqual(story.rules(), rules)

    def test_6_crashed_instance_leaves_if_all_its_owners_can_be_asked(self) -> None:
        story = servers_only(*cut("s3", "s1 s2")).program("old", "crash", 30)
        self.assertEqual((story.broken({101: "old"}), story.broken({103: "old"})), ([], ["6 dead"]))
        self.assertEqual(story.signal("s3", 10).broken({199: "old"}), [])

    def test_7_answers_are_quick(self) -> None:
        for patience, rules in (3, []), (2, ["7 slow"]):
            story = Story(*down("off", "s1 s2 s3"))
            story.history.clients["fixed"] = Client(["a1"], patience=patience)
            story.history.answers = [Answer("fixed", "a1", "web", 21, 23.5, ["old"])]
            self.assertEqual(story.rules(), rules)

    def test_7_running_agent_answers(self) -> None:
        story = servers_only(*down("killed", "s1", 20, 30))
        self.assertEqual((story.broken({15: "old", 25: "!"}), story.broken({15: "old", 34: "!"})), ([], ["7 error"]))

    def test_7_server_may_keep_refusing_only_clients_that_have_a_better_one(self) -> None:
        for kind in "heartbeat", "readiness":
            for faults, rules in (down("killed", "s2 s3"), ["7 refused"]), (cut("s1", "s2 s3"), []):
                self.assertEqual(servers_only(*faults).signal("s1", 25, 50, error="503", kind=kind).rules(), rules)

    def test_8_caller_keeps_a_running_instance(self) -> None:
        story = Story(*TWO_FAULTS).program("new", "start", 0).program("new", "crash", 25)
        for useless in "", "!", "new":
            self.assertEqual(story.broken({15: "old new", 30: useless, 39: useless, 41: "old"}), [])
            self.assertEqual(story.broken({15: "old new", 30: useless, 41: useless}), ["8 starved"])

    def test_8_answers_may_be_old(self) -> None:
        self.assertEqual(Story(*TWO_FAULTS).deploy().broken({15: "old", 100: "old", 150: "old"}), [])


class LimitsTest(TestCase):
    def test_check_may_fail(self) -> None:
        story = crowd("no-way", all_but())
        story.history.clients["old"] = Client(["s2"], interval=2, lease=12)
        self.assertEqual(story.broken({15: all_but(), 50: all_but("old")}), [])

    def test_few_silent_clients_count_as_crashed(self) -> None:
        self.assertEqual(crowd("no-way", "a b c d").broken({15: all_but(), 50: all_but("a b c d")}), [])

    def test_many_silent_clients_with_open_ports_stay_for_ten_minutes(self) -> None:
        story = crowd("no-way", "a b c d e", end=900)
        self.assertEqual(story.broken({15: all_but(), 619: all_but("a")}), ["4 missing"])
        self.assertEqual(story.broken({15: all_but(), 621: all_but("a")}), [])

    def test_clients_of_a_load_balancer_outlast_its_restart(self) -> None:
        story = Story(Fault("balancer-down", "", 20, 21), agents="s1 s2 s3", moves="balanced")
        self.assertEqual(story.broken({15: "old", 22: ""}), [])
        self.assertEqual(story.program("new", "start", 0).broken({15: "old new", 22: "new"}), ["4 missing"])

    def test_port_that_refuses_leaves_although_many_are_silent(self) -> None:
        self.assertEqual(crowd("no-way", all_but()).program("a", "crash", 30).broken({103: all_but()}), ["6 dead"])

    def test_silent_ports_stay_only_if_they_are_most_of_their_service(self) -> None:
        for names, if_missing in ("a b c d e", []), ("a b c d e f", ["4 missing"]):
            self.assertEqual(crowd("isolated", names).broken({15: all_but(), 50: all_but(names)}), if_missing)

    def test_silent_ports_stay_only_until_another_instance_was_heard_for_40_seconds(self) -> None:
        most = "a b c d e f"
        self.assertEqual(crowd("isolated", most).broken({15: all_but(), 61: all_but(most)}), [])
        self.assertEqual(crowd("isolated", all_but()).broken({15: all_but(), 150: all_but(most)}), ["4 missing"])

        self.assertEqual(vanished(most).broken({90: all_but()}), [])
        self.assertEqual(vanished(most).broken({93: all_but()}), ["6 dead"])
        self.assertEqual(vanished(all_but()).broken({600: all_but()}), [])
        self.assertEqual(vanished(all_but()).broken({700: all_but()}), ["6 dead"])

    def test_instance_leaves_once_a_heard_client_of_another_service_has_its_address(self) -> None:
        for moves, if_listed in ("on-error", ["6 dead"]), ("never", []):
            story = vanished(all_but())
            story.history.clients["heir"] = Client(SERVERS, moves, interval=2, lease=12)
            story.history.changes.append(Change("heir", "start", "db", "a", 30, 30, "s1"))
            self.assertEqual((story.broken({100: "a"}), story.broken({103: "a"})), ([], if_listed))

    def test_instance_whose_only_agent_is_down_or_beyond_a_partition_may_count_as_dead(self) -> None:
        for faults in down("killed", "a2"), cut("a2", "s1 s2 s3 a1"):
            self.assertEqual(Story(*faults).broken({15: "old", 25: "", 214: ""}), [])
            self.assertEqual(Story(*faults).broken({15: "old", 216: ""}), ["4 missing"])

    def test_agent_without_servers_may_lack_what_it_has_never_seen(self) -> None:
        story = Story(*down("killed", "s1 s2 s3")).write("register", "x", 1, "s1").write("register", "y", 30, "a2")
        self.assertEqual(story.broken({25: "!", 50: "y"}, subject="db"), [])
        self.assertEqual(story.broken({15: "x", 25: "!", 50: "y"}, subject="db"), ["7 error", "4 missing"])

    def test_cut_off_server_may_refuse_single_requests(self) -> None:
        story = servers_only(*down("off", "s2 s3"))
        self.assertEqual(story.broken({25: "!", 26: "old", 36: "!"}, client="moving"), [])
        self.assertEqual(story.broken({25: "!", 26: "!"}, client="moving"), ["7 error"])
        self.assertEqual(story.broken({25: "!"}), ["7 error"])


class CountingTest(TestCase):
    def test_records_of_one_event_are_one_fault(self) -> None:
        split = (*cut("s1", "s2 s3 a2"), *cut("a1", "s2 s3 a2"))
        for faults in split, (*down("killed", "s1"), *down("frozen", "s2 s3", 21)):
            self.assertEqual(list(several_faults(Story(*faults).history)), [])

    def test_three_parts_are_two_faults(self) -> None:
        self.assertEqual(list(several_faults(Story(*cut("s1", "s2 s3"), *cut("s2", "s3")).history)), [(20, 260)])

    def test_fault_counts_for_a_minute_after_its_repair(self) -> None:
        story = Story(*down("stopped", "s1", 20, 22), *down("stopped", "s2", 25, 27), *down("killed", "a1", 88))
        self.assertEqual(list(several_faults(story.history)), [(25, 82)])


class ProgramTest(TestCase):
    def test_prints_a_line_for_each_history(self) -> None:
        story = Story()
        story.broken({20: "", 22: ""})
        histories = [to_json(Story().history), to_json(story.history), to_json(Story(*down("melted", "s1")).history)]
        command = [sys.executable, "-B", str(Path(__file__).with_name("judging.py"))]
        result = subprocess.run(command, input="\n".join(map(json.dumps, histories)), capture_output=True, text=True)
        good, bad, invalid = map(json.loads, result.stdout.splitlines())
        self.assertEqual(good, {"name": "story", "violations": []})
        self.assertEqual([(it["rule"], it["first"], it["count"]) for it in bad["violations"]], [(5, 20, 2)])
        self.assertEqual((invalid, result.returncode), ({"invalid": "unknown fault: 'melted'"}, 2))
