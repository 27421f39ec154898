"""Further addresses of the test's network namespace."""

import subprocess

from support import Machine


class AddedAddress:
    """Lasts as long as one group of scenarios. An application of a later group could otherwise register with it."""

    def __init__(self, machine: Machine, prefix: str, interface: str) -> None:
        self.arguments = [prefix, "dev", interface]
        subprocess.run(["ip", "address", "add", *self.arguments], check=True)
        machine.programs.append(self)

    def kill(self) -> None:
        subprocess.run(["ip", "address", "delete", *self.arguments], check=True)
