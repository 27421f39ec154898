"""Starts Java programs, and calls the methods of the clients in this folder."""

import itertools
import os
import socket
from collections.abc import Callable, Sequence
from pathlib import Path
from urllib.parse import quote

from support import Machine, Program, call, eventually

TARGET = Path(os.environ["CARGO_TARGET_DIR"]).resolve()
# The only address of the network namespace that is not a loopback address.
ADDRESS = os.environ["MUSTER_JAVA_ADDRESS"]
# Maximum time for the start of a program, in seconds.
START_PATIENCE = 600
PORTS = itertools.count(9100)


def java_environment(machine: Machine) -> dict[str, str]:
    """Returns the variables with which a JVM starts quickly, and finds the name of its host without DNS."""
    hosts = machine.folder / "hosts"
    if not hosts.exists():
        hosts.write_text(f"127.0.0.1 localhost\n{ADDRESS} {socket.gethostname()}\n")
    options = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xms128m"
    options += f' "-Dpolaris.log.home={machine.folder}/polaris"'
    return {"JAVA_TOOL_OPTIONS": f'{options} "-Djdk.net.hosts.file={hosts}" "-Djava.io.tmpdir={machine.folder}"'}


def wait_for_start(program: Program, is_ready: Callable[[], object]) -> None:
    """Waits until a program is ready. Fails at once if it ends."""
    name = program.log.stem
    eventually(f"{name} starts", lambda: program.process.poll() is not None or is_ready(), START_PATIENCE)
    assert program.process.poll() is None, f"{name} has ended:\n{program.log.read_text()[-2000:]}"


class Jvm(Program):
    """A Java program whose classes are in the folder `built` below target/.

    Each runs in a new home folder, so that it cannot get answers from the cache files of another one.
    """

    def __init__(self, machine: Machine, name: str, built: str, arguments: Sequence[str], **variables: str) -> None:
        classes = f"{TARGET / built / 'classes'}:{(TARGET / built / 'classpath').read_text()}"
        self.working_folder = machine.folder / name
        self.working_folder.mkdir(exist_ok=True)
        command = ["java", "-Xmx512m", f"-Duser.home={self.working_folder}", *arguments]
        super().__init__(machine, name, command, {**java_environment(machine), "CLASSPATH": classes, **variables})


class ClientJvm(Jvm):
    """Runs ObjectServer.java for one class, with the libraries of a profile in pom.xml."""

    def __init__(self, machine: Machine, profile: str, class_name: str) -> None:
        port = next(PORTS)
        self.name, self.address = profile, f"127.0.0.1:{port}"
        super().__init__(machine, profile, f"test-java/{profile}", [class_name, str(port)])
        wait_for_start(self, lambda: "listening for calls" in self.log.read_text())

    def send(self, *words: object) -> str:
        return call(self.address, "POST", "/?" + "&".join(quote(str(word), safe="") for word in words))

    def new(self, *arguments: object) -> "JavaObject":
        return JavaObject(self, self.send("", "new", *arguments))


class JavaObject:
    """Has the public methods of an object in a JVM. They return text, and turn exceptions into failed assertions."""

    def __init__(self, jvm: ClientJvm, number: str) -> None:
        self.jvm, self.number = jvm, number

    def __getattr__(self, method: str) -> Callable[..., str]:
        return lambda *arguments: self.jvm.send(self.number, method, *arguments)

    def expect(self, wanted: object, method: str, *arguments: object) -> None:
        """Waits until a method returns the wanted value."""

        def has_value() -> bool:
            found = self.jvm.send(self.number, method, *arguments)
            assert found == str(wanted), found
            return True

        eventually(f"{method}{arguments} of {self.jvm.name} is {wanted}", has_value)
