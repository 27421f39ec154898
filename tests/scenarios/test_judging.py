import json
import subprocess
import sys
from itertools import permutations
from math import inf
from pathlib import Path
from unittest import TestCase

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
        done = inf if action == "crash" else time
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
        return [violation.rule for violation in judge(self.history)]


def servers_only(*faults: Fault) -> Story:
    return Story(*faults, agents="s2 s3 s1", moves="on-error")


class ValuesTest(TestCase):
    def test_changes_may_take_some_seconds_also_without_servers(self) -> None:
        story = Story(*down("killed", "s1 s2 s3")).deploy()
        self.assertEqual(story.broken({39: "old", 43: "old new", 45: "new"}), [])
        self.assertEqual(story.broken({41: "old"}), ["missing"])
        self.assertEqual(story.broken({45: "old new"}), ["dead"])
        self.assertEqual(story.broken({25: "old new"}), ["unknown"])

    def test_empty_answer_is_wrong_at_once_unless_the_service_is_new(self) -> None:
        self.assertEqual(Story().deploy().broken({35: ""}), ["empty"])
        self.assertEqual(Story().broken({-95: ""}), [])

    def test_crashed_instance_may_stay_for_its_lease(self) -> None:
        story = Story().program("old", "crash", 34)
        self.assertEqual((story.broken({55: "old"}), story.broken({57: "old"})), ([], ["dead"]))

    def test_removed_instance_must_not_return(self) -> None:
        self.assertEqual(Story().deploy().broken({33: "old", 35: "new", 36: "old new"}), ["returned"])

    def test_services_outlast_a_short_restart_of_their_agent(self) -> None:
        self.assertEqual(Story(*down("stopped", "a2", 20, 23)).broken({25: ""}), ["empty"])
        story = Story(*down("left", "a2", 20, 23))
        self.assertEqual((story.broken({25: ""}), story.broken({36: ""})), ([], ["empty"]))

    def test_leaving_ends_the_grace_of_an_earlier_restart(self) -> None:
        story = Story(*down("stopped", "a2", 20, 23), *down("left", "a2", 25, 29))
        self.assertEqual((story.broken({24: ""}), story.broken({27: ""})), (["empty"], []))

    def test_partition_ends_the_grace_of_an_earlier_restart(self) -> None:
        others = (*cut("a1", "s1 s2 s3 a2", 25), *cut("a3", "s1 s2 s3 a2", 25))
        story = Story(*down("stopped", "a2", 20, 23), *others)
        story.history.agents["a3"] = "client"
        self.assertEqual((story.broken({24: ""}), story.broken({27: ""})), (["empty"], []))

    def test_agent_is_not_alone_if_one_with_blocked_gossip_can_connect_to_it(self) -> None:
        faults = (*down("gossip-blocked", "a3"), *cut("a1", "s1 s2 s3 a2"))
        for further, broken in (([], []), (cut("a1", "a3"), ["empty"])):
            story = Story(*faults, *further)
            story.history.agents["a3"] = "client"
            self.assertEqual(story.broken({60: ""}), broken)

    def test_instances_that_die_with_their_agent_must_go(self) -> None:
        story = Story(*down("off", "s1 s2 s3 a2"), moves="on-error").program("old", "crash", 20)
        self.assertEqual(story.broken({100: "old"}), [], "a lone agent must suspect itself")
        story.history.agents["a3"] = "client"
        self.assertEqual((story.broken({70: "old"}), story.broken({80: "old"})), ([], ["dead"]))

    def test_time_for_a_crashed_instance_begins_when_its_agent_dies_before_its_lease_ends(self) -> None:
        story = Story(*down("off", "s1 s2 s3 a2", 30), moves="on-error").program("old", "crash", 20).signal("a2", 19)
        story.history.agents["a3"] = "client"
        self.assertEqual((story.broken({80: "old"}), story.broken({90: "old"})), ([], ["dead"]))

    def test_agent_that_is_cut_off_before_the_lease_ends_counts_as_one_that_has_died(self) -> None:
        story = Story(*down("off", "s1 s2 s3"), *cut("a2", "a1 a3", 30), moves="on-error")
        story.program("old", "crash", 20).signal("a2", 19).history.agents["a3"] = "client"
        self.assertEqual((story.broken({80: "old"}), story.broken({90: "old"})), ([], ["dead"]))

    def test_services_of_an_agent_with_blocked_gossip_last_only_while_it_runs(self) -> None:
        story = Story(*down("gossip-blocked", "a2", 0), *down("stopped", "a2"))
        self.assertEqual((story.broken({19: ""}), story.broken({25: ""})), (["empty"], []))

    def test_first_question_gets_nothing_from_servers_that_die_at_that_moment(self) -> None:
        story = Story(*down("killed", "s1 s2 s3")).program("new", "start", -50, "s1")
        story.history.clients["new"] = Client(SERVERS, "on-error", interval=2, lease=12)
        self.assertEqual((story.broken({19: "old"}), story.broken({20: "old"})), (["missing"], []))

    def test_blocked_gossip_takes_services_out_only_with_their_ports(self) -> None:
        self.assertEqual(Story(*down("gossip-blocked", "a2")).broken({30: ""}), ["empty"])
        self.assertEqual(Story(*down("gossip-blocked", "a2"), *down("ports-blocked", "a2")).broken({30: ""}), [])

    def test_server_that_lacks_one_link_must_be_current(self) -> None:
        self.assertEqual(servers_only(*cut("s1", "s2")).deploy().broken({50: "old"}), ["missing", "dead"])

    def test_isolated_server_may_be_stale_only_for_callers_that_cannot_move(self) -> None:
        story = servers_only(*cut("s1", "s2 s3")).deploy()
        self.assertEqual(story.broken({150: "old", 209: "old"}), [])
        self.assertEqual(story.broken({211: "old"}), ["missing", "dead"])
        self.assertEqual(story.broken({32: ""}), ["empty"])
        self.assertEqual(story.broken({15: "old", 50: "old"}, client="moving"), ["missing", "dead"])
        self.assertEqual(story.broken({50: "old"}, client="moving"), [], "a new caller is served first")

    def test_last_server_must_drop_a_crashed_instance_that_came_back_to_it(self) -> None:
        story = Story(*down("off", "s2 s3"), agents="s1 s2 s3", moves="on-error").program("old", "crash", 91)
        self.assertEqual(story.broken({150: "old"}), [])
        self.assertEqual(story.signal("s1", 40, 90).broken({115: "old"}), ["dead"])
        # It may be behind a load balancer.
        self.assertEqual(story.signal("s2", 10).broken({115: "old"}), [])

    def test_programs_get_time_to_find_a_server_that_returns(self) -> None:
        story = servers_only(*down("killed", "s1", 20, 100), *down("killed", "s2 s3")).program("old", "crash", 25)
        self.assertEqual((story.broken({150: "old"}), story.broken({156: "old"})), ([], ["dead"]))

    def test_isolated_server_may_drop_programs_that_stay_away_but_not_all(self) -> None:
        story = servers_only(*cut("s1", "s2 s3")).program("new", "start", 25, "s1")
        self.assertEqual((story.broken({40: "new"}), story.broken({70: "new"})), (["missing"], []))
        self.assertEqual(story.broken({70: ""}), ["empty"])

    def test_isolated_server_must_keep_an_instance_that_it_has_sent_away(self) -> None:
        story = servers_only(*cut("s1", "s2 s3")).signal("s1", 40).signal("s2", 43)
        self.assertEqual(story.broken({60: ""}), [])
        self.assertEqual(story.signal("s1", 42, error="503").broken({60: ""}), ["empty"])

    def test_last_resort_of_a_cut_off_server_does_not_depend_on_the_order_of_its_instances(self) -> None:
        story = servers_only(*cut("s1", "s2 s3")).program("new", "start", -50).program("old", "stop", 30)
        story.program("third", "start", 25, "s1").history.clients["third"] = Client(SERVERS, "on-error", 2, 2, 12)
        story.program("third", "crash", 70)
        for values in ("new old", "old new"):
            self.assertEqual(story.broken({22: "new old", 65: "third", 90: values}), [])
        self.assertEqual(story.broken({22: "new old", 65: "new", 90: "new old"}), ["returned"])

    def test_last_server_knows_that_no_program_has_moved_to_killed_servers(self) -> None:
        self.assertEqual(
            servers_only(*down("killed", "s2 s3")).program("old", "crash", 20).broken({80: "old"}), ["dead"]
        )

    def test_heartbeat_that_waited_in_a_frozen_server_counts_for_one_lease(self) -> None:
        story, answers = (
            servers_only(*down("frozen", "s2", 20, 100)).program("old", "crash", 30),
            {25: "old", 60: "", 101: "old"},
        )
        self.assertEqual(story.broken(answers), ["returned"])
        self.assertEqual(story.signal("s2", 21, error="timed out").broken(answers), [])
        self.assertEqual(story.broken({140: "old"}), ["dead"])

    def test_last_heartbeat_of_a_crashed_program_may_wait_in_a_frozen_server(self) -> None:
        for last, rules in ((27, []), (29, ["returned"])):
            story = servers_only(*down("frozen", "s2", 20, 100)).program("old", "crash", 30).signal("s1", last)
            self.assertEqual(story.broken({25: "old", 60: "", 101: "old"}), rules)

    def test_crashed_instance_may_show_again_with_its_agent_until_its_check_fails(self) -> None:
        story = Story(*down("killed", "a2", 20, 40)).program("old", "crash", 35)
        self.assertEqual(story.broken({15: "old", 38: "", 42: "old"}), [])
        story = Story(*down("killed", "a2", 20, 40)).program("old", "stop", 19)
        self.assertEqual(story.broken({15: "old", 38: "", 42: "old"}), ["returned"])

    def test_restart_of_its_agent_gives_a_crashed_instance_one_more_ttl(self) -> None:
        story = Story(*down("killed", "a2", 20, 60)).program("old", "crash", 19).signal("a2", 18)
        self.assertEqual(story.broken({70: "old"}), [])
        self.assertEqual(story.broken({55: "old"}), ["dead"])
        self.assertEqual(story.broken({80: "old"}), ["dead"])

    def test_program_that_could_not_deregister_counts_as_crashed(self) -> None:
        for done, rules in (inf, []), (19, ["dead"]):
            story = Story(*down("killed", "a2", 20, 60)).signal("a2", 18)
            story.history.changes.append(Change("old", "stop", "web", "old", 19, done, "a2"))
            self.assertEqual(story.broken({70: "old"}), rules)

    def test_cut_between_servers_counts_as_a_possible_election(self) -> None:
        story = Story(*down("off", "a2"), *cut("s1", "s2 s3", 40), moves="on-error").program("old", "crash", 20)
        self.assertEqual((story.broken({90: "old"}), story.broken({100: "old"})), ([], ["dead"]))

    def test_instance_may_be_missing_only_if_no_source_was_in_reach_since_the_first_question(self) -> None:
        story = Story(*down("killed", "s1 s2 s3"), *cut("a1", "a2")).program("new", "start", 25, "a1")
        self.assertEqual(story.broken({50: "new", 60: "new"}), [])
        self.assertEqual(story.broken({15: "old", 60: "new"}), ["missing"])

    def test_persistent_instance_may_be_missing_only_if_no_server_was_in_reach(self) -> None:
        story = Story(*down("killed", "s1 s2 s3")).write("register", "x", 1, "s1").write("register", "y", 30, "a2")
        self.assertEqual(story.broken({50: "y", 60: "y"}, subject="db"), [])
        self.assertEqual(story.broken({15: "x", 60: "y"}, subject="db"), ["missing"])

    def test_program_may_stay_with_a_cut_off_server_only_if_it_came_back_before_there_was_a_majority(self) -> None:
        story = servers_only(*cut("s3", "s1 s2"), *down("off", "s1 s2", 20, 100)).signal("s3", *range(40, 200, 2))
        self.assertEqual(story.broken({150: ""}), [])
        self.assertEqual(story.broken({215: ""}), ["empty"])
        story = servers_only(*cut("s3", "s1 s2")).signal("s3", *range(40, 200, 2))
        self.assertEqual(story.broken({150: ""}), ["empty"])

    def test_program_may_stay_with_a_cut_off_server_only_until_the_next_round(self) -> None:
        story = servers_only(*cut("s3", "s1 s2", end=900), *down("off", "s1 s2", 20, 100))
        story.signal("s3", *range(40, 900, 2))
        self.assertEqual((story.broken({230: ""}), story.broken({260: ""})), ([], ["empty"]))

    def test_crashed_instance_may_stay_if_a_new_leader_cannot_ask_one_of_its_agents(self) -> None:
        story = servers_only(*cut("s3", "s1 s2", start=40)).program("old", "crash", 35).signal("s2", 34)
        self.assertEqual(story.broken({65: "old"}), ["dead"])
        self.assertEqual((story.signal("s3", 10).broken({65: "old"}), story.broken({96: "old"})), ([], ["dead"]))

    def test_later_write_wins_when_a_partition_heals(self) -> None:
        story = servers_only(*cut("s3", "s1 s2", 20, 60)).write("register", "a", 0, "s1")
        story.write("remove", "a", 30, "s3").write("register", "b", 30, "s3")
        story.write("register", "a", 34, "s1").write("remove", "b", 34, "s1")
        self.assertEqual(story.broken({25: "a", 55: "b", 65: "a"}, "s3", subject="db"), [])
        self.assertEqual(story.broken({61: "b"}, subject="db"), ["missing", "dead"])

    def test_write_may_fail_only_without_a_way_to_a_leader(self) -> None:
        for others, time, expected in (("s2", 40, ["unwritten"]), ("s2", 25, []), ("s2 s3", 40, [])):
            story = servers_only(*cut("s1", others)).write("publish", "v1", time, "s1", failed=True)
            self.assertEqual(story.rules(), expected)

    def test_failed_write_may_or_may_not_count(self) -> None:
        story = (
            servers_only(*down("killed", "s2"))
            .write("register", "a", 0, "s1")
            .write("remove", "a", 20, "s1", failed=True)
        )
        self.assertEqual(story.broken({50: "a"}, subject="db") + story.broken({50: ""}, subject="db"), [])

    def test_file_has_its_latest_version(self) -> None:
        story = servers_only().write("publish", "v1", 0, "s2").write("publish", "v2", 30, "s2")
        self.assertEqual(story.broken({35: "v1", 36: "v2", 50: "v2"}, subject="db"), [])
        self.assertEqual(story.broken({41: "v1", 42: ""}, subject="db"), ["dead", "empty"])
        self.assertEqual(story.broken({31: "v1", 32: "v2", 33: "v1"}, subject="db"), ["returned"])


class RequestsTest(TestCase):
    def test_errors_are_allowed_only_while_the_own_agent_is_down(self) -> None:
        story = servers_only(*down("killed", "s2 s3"), *down("killed", "s1", 20, 30))
        self.assertEqual((story.broken({25: "!", 34: "!"}), story.broken({36: "!"})), ([], ["error"]))

    def test_last_server_sends_a_caller_away_only_once(self) -> None:
        story = servers_only(*down("off", "s2 s3"))
        self.assertEqual(story.broken({25: "!", 26: "old"}, client="moving"), [])
        self.assertEqual(story.broken({25: "!", 26: "!"}, client="moving"), ["error"])

    def test_agent_without_servers_needs_only_the_files_that_it_has_served(self) -> None:
        story = Story(*down("killed", "s1 s2 s3")).write("publish", "v1", 0, "s1")
        self.assertEqual(story.broken({30: "!"}, subject="db"), [])
        self.assertEqual(story.broken({15: "v1", 30: "!"}, subject="db"), ["error"])

    def test_first_question_may_fail_only_where_no_owner_can_be_reached(self) -> None:
        servers = down("killed", "s1 s2 s3")
        self.assertEqual(Story(*servers).broken({40: "!"}), ["error"])
        self.assertEqual(Story(*servers, *cut("a1", "a2")).broken({40: "!"}), [])
        self.assertEqual(Story(*servers, *cut("a1", "a2")).broken({15: "old", 40: "!"}), ["error"])

    def test_first_run_of_a_prepared_query_needs_a_server(self) -> None:
        story = Story(*down("killed", "s1 s2 s3"))
        story.history.clients["fixed"] = Client(["a1"], runs_query=True)
        self.assertEqual((story.broken({40: "!"}), story.broken({15: "old", 40: "!"})), ([], ["error"]))

    def test_server_may_keep_refusing_only_clients_that_have_a_better_one(self) -> None:
        for kind in ("heartbeat", "readiness"):
            for faults, expected in ((down("killed", "s2 s3"), ["refused"]), (cut("s1", "s2 s3"), [])):
                self.assertEqual(servers_only(*faults).signal("s1", 25, 50, error="503", kind=kind).rules(), expected)

    def test_answer_must_not_wait(self) -> None:
        story = Story()
        story.history.answers = [Answer("fixed", "a1", "web", 20, 24, ["old"])]
        self.assertEqual(story.rules(), ["slow"])

    def test_only_a_first_question_may_wait_until_the_silence_of_all_servers_is_noticed(self) -> None:
        cases = (("off", [21], []), ("off", [10, 21], ["slow"]), ("off", [30], ["slow"]), ("killed", [21], ["slow"]))
        for kind, times, rules in cases:
            story = Story(*down(kind, "s1 s2 s3"))
            story.history.answers = [Answer("fixed", "a1", "web", it, it + 5 * (it > 20), ["old"]) for it in times]
            self.assertEqual(story.rules(), rules)

    def test_index_keeps_its_order_on_a_running_agent(self) -> None:
        for faults, expected in (([], ["index"]), (down("emptied", "s1"), []), (down("stopped", "a1", 20, 22), [])):
            story = Story(*faults)
            story.history.answers = [Answer("fixed", "a1", "web", time, time, ["old"], 99 - time) for time in (10, 30)]
            self.assertEqual(story.rules(), expected)

    def test_revoked_token_reads_nothing(self) -> None:
        story = Story()
        story.history.clients["fixed"] = Client(["a1"], denied_after=30)
        self.assertEqual((story.broken({29: "old", 31: "!"}), story.broken({31: "old"})), ([], ["revoked"]))

    def test_agent_must_not_exit(self) -> None:
        self.assertEqual(Story(*down("exited", "s1")).rules(), ["exited"])


class ProgramTest(TestCase):
    def test_prints_a_line_for_each_history(self) -> None:
        story = Story()
        story.broken({20: "", 22: ""})
        histories = [to_json(Story().history), to_json(story.history), to_json(Story(*down("melted", "s1")).history)]
        command = [sys.executable, "-B", str(Path(__file__).with_name("judging.py"))]
        result = subprocess.run(command, input="\n".join(map(json.dumps, histories)), capture_output=True, text=True)
        good, bad, invalid = map(json.loads, result.stdout.splitlines())
        self.assertEqual(good, {"name": "story", "violations": []})
        self.assertEqual([(it["rule"], it["first"], it["count"]) for it in bad["violations"]], [("empty", 20, 2)])
        self.assertEqual((invalid, result.returncode), ({"invalid": "unknown fault: 'melted'"}, 2))
