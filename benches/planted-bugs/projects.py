"""The Compose projects of the benchmark."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
SYSTEMS = HERE.parent / "published-bugs/systems"
COMPILER = ["cc"]
SERVICE = {"command": "/app/program", "working_dir": "/data", "volumes": ["./app:/app:ro", "/data"], "init": True}
SERVER = {"server": SERVICE}
CLUSTER = {f"m{index}": {**SERVICE, "environment": [f"MEMBER={index}"]} for index in range(3)}
# The servers of each program, and its keys of `x-samestep`.
PLANTED = {
    "late-sync": (SERVER, {}),
    "compaction": (SERVER, {}),
    "no-drain": (SERVER, {"faults": {"without": ["crash"]}}),
    "retry": (SERVER, {"faults": {"spare": ["server"], "without": ["partition"]}}),
    "stale-reply": (SERVER, {"faults": {"spare": ["server"], "without": ["partition"]}}),
    "lease": (SERVER, {}),
    "lost-worker": (SERVER, {}),
    "wide-race": ({}, {"duration": "3s"}),
    "narrow-race": ({}, {"duration": "3s"}),
    "amnesia": (CLUSTER, {}),
    "leader": (CLUSTER, {}),
}
# The servers of each service that has several wrong fixes, and the names of those.
SERVICES = {
    "receipts": (
        {**SERVER, "shop": {**SERVICE, "environment": ["IS_SHOP=1"]}},
        ["THREE_ATTEMPTS", "QUEUE_IN_MEMORY", "SENT_WITHOUT_REPLY", "DEAD_LETTERS"],
    ),
    "tickets": (SERVER, ["WRITE_EACH_TIME", "SKIP_AHEAD", "START_FROM_CLOCK", "RENAME_EACH_TIME"]),
    "payments": (SERVER, ["SEEN_IN_MEMORY", "MARK_AFTER", "MARK_BEFORE", "ASK_BEFORE_RETRY"]),
    "uploads": (SERVER, ["REMOVE_IF_SHORT", "RENAME_AT_THE_END", "RENAME_BEFORE_SYNC", "CHECK_SIZE_ON_READ"]),
}
OUTAGES = ["kill", "partition", "pause", "shutdown", "power cut", "hung disk"]
PUBLISHED = ["nats-7564"]


class Project:
    """A project in an empty directory. A subclass has its `file`, its `symptoms`, and the `changes` that `change` makes."""

    def __init__(self, binary, name, directory):
        self.binary = binary
        self.name = name
        self.directory = Path(directory) / "compose"

    def run(self, *arguments):
        environment = {**os.environ, "SERVERS": str(SYSTEMS / "target/servers")}
        result = subprocess.run([self.binary, *arguments], cwd=self.directory, env=environment, capture_output=True, text=True)
        if result.returncode not in (0, 1):
            sys.exit(f"{self.name} has no verdict:\n{result.stderr}{result.stdout}")
        return result

    def search(self, seed, *options):
        """Returns the report of a search without saved failures."""
        shutil.rmtree(self.directory / "sim-regressions", ignore_errors=True)
        self.run("test", self.file, "--jobs=1", f"--seed={seed}", "--report=../report.json", *options)
        return json.loads((self.directory.parent / "report.json").read_text())


class Planted(Project):
    file = "compose.yaml"
    changes = ["HARMLESS", "WRONG_FIX", "FIX"]

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.symptoms = [f"{it} of the leader" for it in OUTAGES] if self.name == "leader" else ["planted"]
        servers, settings = PLANTED.get(self.name) or (SERVICES[self.name][0], {})
        compose = {
            "services": {**servers, "client": {**SERVICE, "environment": ["IS_CLIENT=1"]}},
            "x-samestep": {"clients": ["client"], "date": "2031-07-24", **settings},
        }
        (self.directory / "app").mkdir(parents=True)
        (self.directory / self.file).write_text(json.dumps(compose))
        self.change("BUG")

    def change(self, version):
        options = ["-O1", "-pthread", "-Wall", "-Wno-unused-result", "-Wno-enum-compare", f"-DVERSION={version}", "-o", "app/program"]
        subprocess.run([*COMPILER, *options, HERE / f"programs/{self.name}.c"], cwd=self.directory, check=True)


class Published(Project):
    changes = ["HARMLESS"]
    symptoms = ["confirmed writes are lost"]

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.file = f"{self.name}.yaml"
        for part in ["compose", "files"]:
            shutil.copytree(SYSTEMS / part, self.directory.parent / part)

    def change(self, _version):
        """The client reads the set before each tenth write."""
        workload = self.directory / "clients/workload.py"
        before, after = workload.read_text().split("        time.sleep(0.1)\n")
        read = "        if number % 10 == 9:\n            session.attempt(lambda connection: connection.read())\n"
        workload.write_text(f"{before}{read}        time.sleep(0.1)\n{after}")


def create(binary, name, directory):
    return (Published if name in PUBLISHED else Planted)(binary, name, directory)
