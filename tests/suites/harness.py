"""Installs the tests of client libraries, runs them on Shoal, and reads their reports.

The tests use fixed ports and delete all data. So each run has its own network, and its processes end with its PID namespace.
"""

import json
import os
import shutil
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

SETUPS = ["one", "shards"]
SHARDS = 3
FORWARDING_OFFSET = 1000

INSTALL_TIMEOUT_S = 1200
SERVER_TIMEOUT_S = 60
TEST_TIMEOUT_S = 180
SUITE_TIMEOUT_S = 1800

GO_STATES = {"passed": "passed", "PASS": "passed", "skipped": "skipped", "pending": "skipped", "SKIP": "skipped"}


@dataclass(frozen=True)
class Result:
    name: str
    # "passed", "failed" or "skipped".
    state: str
    message: str = ""


def call(*words: str | Path, cwd: Path | None = None, env: dict[str, str] | None = None) -> None:
    subprocess.run(words, cwd=cwd, env=env, check=True, timeout=INSTALL_TIMEOUT_S)


def stop(server: subprocess.Popen[bytes]) -> None:
    server.terminate()
    server.wait(SERVER_TIMEOUT_S)


def install_python(directory: Path, lists: Path) -> None:
    """Installs requirements.txt and unpacks sources.txt. Both are in the directory `lists`."""
    pins = (lists / "requirements.txt").read_text() + (lists / "sources.txt").read_text()
    stamp = directory / "pins.txt"
    if stamp.exists() and stamp.read_text() == pins:
        return
    call(sys.executable, "-m", "venv", "--clear", directory)
    pip = [directory / "bin/python", "-m", "pip", "--quiet"]
    call(*pip, "install", "--no-deps", "--no-compile", "-r", lists / "requirements.txt")
    sources = directory / "sources"
    call(*pip, "download", "--no-deps", "--no-binary=:all:", "--no-build-isolation", "-d", sources, "-r", lists / "sources.txt")
    for path in list(sources.glob("*.tar.gz")):
        call("tar", "--extract", "--no-same-owner", "--file", path, "--directory", sources)
    stamp.write_text(pins)


def install_go(directory: Path, module: str) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    env = os.environ | {"GOMODCACHE": str(directory), "GOFLAGS": "-modcacherw -buildvcs=false"}
    call("go", "mod", "download", module, cwd=directory, env=env)
    call("go", "test", "-c", "-vet=off", "-o", directory / "go-redis.test", cwd=directory / module, env=env)


def pytest_results(report: Path) -> Iterator[Result]:
    for case in ElementTree.parse(report).iter("testcase"):
        name = f"{case.get('classname')}.{case.get('name')}"
        if problems := case.findall("failure") + case.findall("error"):
            yield Result(name, "failed", "\n".join(f"{problem.get('message')}\n{problem.text}" for problem in problems))
        else:
            yield Result(name, "passed" if case.find("skipped") is None else "skipped")


def ginkgo_results(report: Path) -> Iterator[tuple[str, Result]]:
    """Yields the file and the result of each spec."""
    for spec in json.loads(report.read_text())[0]["SpecReports"]:
        name = " / ".join([*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"]])
        result = Result(name, GO_STATES.get(spec["State"], "failed"), spec.get("Failure", {}).get("Message", ""))
        yield spec["LeafNodeLocation"]["FileName"], result


@dataclass(frozen=True)
class IsolatedRun(ABC):
    """One suite on one set-up."""

    shoal: Path
    cache: Path
    name: str
    setup: str

    @property
    @abstractmethod
    def port(self) -> int:
        """The port of the single server, or the forwarding port of the first shard."""

    @abstractmethod
    def test(self) -> None:
        """Runs the tests while Shoal serves."""

    @property
    def directory(self) -> Path:
        return self.cache / "runs" / f"{self.name}-{self.setup}"

    @property
    def directives(self) -> str:
        """Lines of redis.conf for each node."""
        return ""

    def isolate(self, *options: str) -> bool:
        """Calls `execute` in new namespaces. Returns whether the run was complete."""
        shutil.rmtree(self.directory, ignore_errors=True)
        self.directory.mkdir(parents=True)
        unshare = "unshare --map-root-user --net --pid --mount-proc --fork --kill-child".split()
        own = [sys.executable, sys.argv[0], str(self.shoal), f"--cache={self.cache}", f"--only={self.name}", f"--setup={self.setup}"]
        try:
            return subprocess.run([*unshare, *own, *options, "--inside"], timeout=SUITE_TIMEOUT_S).returncode == 0
        except subprocess.TimeoutExpired:
            print(f"The suite did not end within {SUITE_TIMEOUT_S} seconds.", file=sys.stderr)
            return False

    def execute(self) -> None:
        if os.getpid() != 1:
            raise SystemExit("--inside needs the namespaces that this program creates. Omit the option.")
        call("ip", "link", "set", "lo", "up")
        (self.directory / "shoal.conf").write_text(self.directives)
        server = self.start()
        if self.directives and self.setup == "shards":
            # The files of the nodes exist only after the first start.
            stop(server)
            for port in self.node_ports:
                with (self.directory / f"shoal-data/{port}/redis.conf").open("a") as file:
                    file.write(self.directives)
            server = self.start()
        self.test()
        if not self.is_serving():
            raise SystemExit("Shoal does not answer after the tests.")
        stop(server)

    def start(self) -> subprocess.Popen[bytes]:
        if self.setup == "one":
            words = f"server shoal.conf --port {self.port}"
        else:
            words = f"up --forwarding --no-console --nodes {SHARDS} --replicas 0 --port {self.port - FORWARDING_OFFSET}"
        with (self.directory / "shoal.log").open("a") as log:
            server = subprocess.Popen([self.shoal, *words.split()], cwd=self.directory, stdout=log, stderr=log)
        deadline = time.monotonic() + SERVER_TIMEOUT_S
        while not self.is_serving():
            if server.poll() is not None or time.monotonic() > deadline:
                raise SystemExit("Shoal did not start.")
            time.sleep(0.1)
        return server

    @property
    def node_ports(self) -> list[int]:
        return [self.port] if self.setup == "one" else [self.port - FORWARDING_OFFSET + node for node in range(SHARDS)]

    def reply(self, port: int, *request: str) -> bytes:
        return subprocess.run([self.shoal, "cli", "-p", str(port), *request], capture_output=True, timeout=SERVER_TIMEOUT_S).stdout

    def is_serving(self) -> bool:
        if self.setup == "one":
            return b"PONG" in self.reply(self.port, "PING")
        return all(b"cluster_state:ok" in self.reply(port, "CLUSTER", "INFO") for port in self.node_ports)

    @property
    def report(self) -> Path:
        return self.directory / "report"

    def pytest_words(self) -> list[str]:
        python = str(self.cache / "python/bin/python")
        return [python, "-m", "pytest", "-q", "--tb=short", "-pno:cacheprovider", f"--timeout={TEST_TIMEOUT_S}", f"--junit-xml={self.report}"]

    def ginkgo_words(self) -> list[str]:
        return [str(self.cache / "go/go-redis.test"), "-ginkgo.no-color", "-ginkgo.seed=1", f"-ginkgo.json-report={self.report}"]

    def run_tests(self, words: list[str], cwd: Path, variables: dict[str, str]) -> None:
        # Other variables could give the tests the address of a real server, or an API key.
        env = {"PATH": os.defpath, "HOME": str(self.directory), "TZ": "UTC", "PYTHONPYCACHEPREFIX": str(self.cache / "python/bytecode")}
        with (self.directory / "tests.log").open("w") as log:
            code = subprocess.run(words, cwd=cwd, env=env | variables, stdout=log, stderr=log).returncode
        # The code 1 means that tests have failed.
        if code not in (0, 1) or not self.report.exists():
            raise SystemExit(f"The tests ended early, with the code {code}.")
