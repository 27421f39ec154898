"""Applies the table that decides instead of rules 4 and 6 while many clients are silent.

A history does not show when the leader notices a silence. So the brake must hold only if many running programs have
lost their way, while it may hold if they are many together with those that have just crashed. In the same way, a
running program must stay until another one may have been heard, and a dead one may stay until another one surely is.
"""

from collections.abc import Iterable
from math import inf

from contract import BRAKE_TIME, HEARD_TIME, RECOVERY_TIME, are_many
from programs import Program
from spans import Spans


class Brake:
    def __init__(self, programs: Iterable[Program], with_leader: Spans, with_all_agents: Spans) -> None:
        """`with_all_agents` has the times at which no agent or link between agents has a fault."""
        self.all_programs = list(programs)
        self.programs = [program for program in self.all_programs if not program.has_check]
        self.with_leader, self.with_all_agents = with_leader, with_all_agents
        self.silences = {program: possible_silence(program) for program in self.programs}

        times = set[float]()
        for program in self.programs:
            times.update((program.registered, program.end), *program.wayless, *self.silences[program])
        self.must_hold = Spans.where(times, self.have_many_lost_their_way).common(with_leader)
        self.may_hold = Spans.where(times, self.may_many_be_silent)

    def must_keep(self, program: Program) -> Spans:
        """Returns the times at which a running program must stay, although it has lost its way."""
        spans = []
        for start, end in () if program.has_check else program.wayless:
            if holding := self.must_hold.first_overlap(start, start):
                silent_port = program.unreachable.first_overlap(start, end)
                if silent_port and not self.is_most_surely_unreachable(program, start):
                    end = silent_port[0]
                elif silent_port:
                    end = min(end, max(silent_port[0], self.may_be_contradicted(program, start)))
                spans.append((start, min(end, holding[1], start + BRAKE_TIME)))
        return Spans(spans)

    def may_keep(self, program: Program) -> Spans:
        """Returns the times at which a crashed program may stay, because many are silent."""
        if program.has_check:
            return Spans()

        spans = list(self.may_hold.without(self.with_leader))
        for start, end in program.unreachable:
            noticed = start + program.client.lease
            if self.may_hold.overlaps(start, noticed) and self.may_most_be_unreachable(program, start):
                heard = self.surely_heard(self.same_service(program), start, program)
                spans.append((start, min(end, start + BRAKE_TIME, heard)))

        # The port accepts again while another program has the address.
        if self.may_hold.overlaps(program.end, program.end + program.client.lease):
            for other in self.all_programs:
                if other.address == program.address and other.start >= program.end:
                    counts = not other.has_check and other.subject != program.subject
                    heard = self.surely_heard([other] if counts else [], other.start, program)
                    spans.append((other.start, min(other.end, program.end + BRAKE_TIME, heard)))
        return Spans(spans)

    def may_be_contradicted(self, program: Program, since: float) -> float:
        """Returns the earliest time at which the service has had a heard instance for long enough."""
        later = Spans([(since, inf)])
        spans = []
        for other in self.same_service(program):
            running = Spans([(other.start, other.end)]).without(other.wayless).common(later)
            spans += [(start, end + other.client.lease) for start, end in running]
        return Spans(spans).lasted(HEARD_TIME, since)

    def surely_heard(self, others: list[Program], since: float, dead: Program) -> float:
        """Returns the time from which one leader hears one of the others, for as long as rule 6 gives `dead`."""
        heard = Spans(span for it in others for span in Spans([(it.registered, it.end)]).without(it.wayless))
        wait = dead.client.lease + RECOVERY_TIME
        return heard.common(self.with_all_agents).lasted(wait, since) - wait

    def same_service(self, program: Program) -> list[Program]:
        return [it for it in self.programs if it.subject == program.subject and it is not program]

    def have_many_lost_their_way(self, time: float) -> bool:
        running = [program for program in self.programs if program.runs(time)]
        return are_many(sum(time in program.wayless for program in running), len(running))

    def may_many_be_silent(self, time: float) -> bool:
        silent = {program for program in self.programs if time in self.silences[program]}
        return are_many(len(silent), len(silent.union(it for it in self.programs if it.runs(time))))

    def is_most_surely_unreachable(self, program: Program, time: float) -> bool:
        """Also counts the instances that the service may still have, or get before the brake begins."""
        noticed = time + program.client.lease
        service = [it for it in self.programs if it.subject == program.subject and it.start <= noticed]
        listed = [it for it in service if time < it.end or time in self.silences[it]]
        return 2 * sum(it.runs(time) and time in it.unreachable for it in listed) > len(listed)

    def may_most_be_unreachable(self, program: Program, time: float) -> bool:
        noticed = time + program.client.lease
        service = [it for it in self.programs if it.subject == program.subject]
        unreachable = {it for it in service if it.unreachable.common(self.silences[it]).overlaps(time, noticed)}
        return len(unreachable) > sum(it.runs(time) for it in service if it not in unreachable)


def possible_silence(program: Program) -> Spans:
    """Returns the times at which a program may count for the brake."""
    lease = program.client.lease
    spans = [(start, min(end, program.end) + lease) for start, end in program.wayless if start < program.end]
    if program.end < inf and not program.has_deregistered:
        spans.append((program.end, program.end + lease + RECOVERY_TIME))
    return Spans(spans)
