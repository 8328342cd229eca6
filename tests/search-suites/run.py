#!/usr/bin/env python3.11
"""Runs the search and vector tests of redis-py, go-redis, redis-om and redisvl on one server and on three shards.

It needs Linux with user namespaces, unshare, ip, Python 3.11 and Go. expected.toml explains each test that does not pass.
The tests use fixed ports and delete all data. So each run has its own network, and its processes end with its PID namespace.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import time
import tomllib
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from xml.etree import ElementTree

HERE = Path(__file__).resolve().parent
EXPECTED = tomllib.loads((HERE / "expected.toml").read_text())
SETUPS = ["one", "shards"]
SHARDS = 3
FORWARDING_OFFSET = 1000

INSTALL_TIMEOUT_S = 1200
SERVER_TIMEOUT_S = 60
TEST_TIMEOUT_S = 180
SUITE_TIMEOUT_S = 1800

GO_MODULE = "github.com/redis/go-redis/v9@v9.24.0"
GO_SPEC_FILES = r"(search|vectorset)\w*_test\.go"
# The other plain tests of these files use no server.
GO_PLAIN_TESTS = "TestSearchCommandsRESP2AndRESP3Equivalence|TestFTAggregateCollect_Integration"
GO_STATES = {"passed": "passed", "PASS": "passed", "skipped": "skipped", "pending": "skipped", "SKIP": "skipped"}


@dataclass(frozen=True)
class Suite:
    # The source package in sources.txt. go-redis has none.
    source: str | None
    arguments: str
    port: int = 6379


@dataclass(frozen=True)
class Result:
    name: str
    # "passed", "failed" or "skipped".
    state: str
    message: str = ""


# The files tests/test_search_*.py use no server.
REDIS_PY = (
    "tests/test_search.py tests/test_vsets.py tests/test_asyncio/test_search.py tests/test_asyncio/test_vsets.py"
    " --redis-url=redis://localhost:6379 --redis-mod-url=redis://localhost:6379"
)
SUITES = {
    "redis-py-resp2": Suite("redis", f"{REDIS_PY} --protocol=2"),
    "redis-py-resp3": Suite("redis", f"{REDIS_PY} --protocol=3"),
    "go-redis": Suite(None, f"-test.v -test.run=^(TestGinkgoSuite|{GO_PLAIN_TESTS})$ -ginkgo.focus-file={GO_SPEC_FILES}"),
    "redis-om": Suite("redis_om", "tests_sync", port=6380),
    "redisvl": Suite("redisvl", "tests/integration"),
}


def call(*words: str | Path, cwd: Path | None = None, env: dict[str, str] | None = None) -> None:
    subprocess.run(words, cwd=cwd, env=env, check=True, timeout=INSTALL_TIMEOUT_S)


def install_python(directory: Path) -> None:
    pins = (HERE / "requirements.txt").read_text() + (HERE / "sources.txt").read_text()
    stamp = directory / "pins.txt"
    if stamp.exists() and stamp.read_text() == pins:
        return
    call(sys.executable, "-m", "venv", "--clear", directory)
    pip = [directory / "bin/python", "-m", "pip", "--quiet"]
    call(*pip, "install", "--no-deps", "--no-compile", "-r", HERE / "requirements.txt")
    sources = directory / "sources"
    call(*pip, "download", "--no-deps", "--no-binary=:all:", "--no-build-isolation", "-d", sources, "-r", HERE / "sources.txt")
    for path in list(sources.glob("*.tar.gz")):
        with tarfile.open(path) as archive:
            archive.extractall(sources, filter="data")
    # The tests of redis-om import a helper from the package `tests`, which its source package lacks.
    (next(sources.glob("redis_om-*/")) / "tests").symlink_to("tests_sync")
    stamp.write_text(pins)


def install_go(directory: Path) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    env = os.environ | {"GOMODCACHE": str(directory), "GOFLAGS": "-modcacherw -buildvcs=false"}
    call("go", "mod", "download", GO_MODULE, cwd=directory, env=env)
    call("go", "test", "-c", "-vet=off", "-o", directory / "go-redis.test", cwd=directory / GO_MODULE, env=env)


def pytest_results(report: Path) -> Iterator[Result]:
    for case in ElementTree.parse(report).iter("testcase"):
        name = f"{case.get('classname')}.{case.get('name')}"
        if problems := case.findall("failure") + case.findall("error"):
            yield Result(name, "failed", "\n".join(f"{problem.get('message')}\n{problem.text}" for problem in problems))
        else:
            yield Result(name, "passed" if case.find("skipped") is None else "skipped")


def go_results(report: Path, log: Path) -> Iterator[Result]:
    for spec in json.loads(report.read_text())[0]["SpecReports"]:
        if re.search(GO_SPEC_FILES, spec["LeafNodeLocation"]["FileName"]):
            name = " / ".join([*spec["ContainerHierarchyTexts"], spec["LeafNodeText"]])
            yield Result(name, GO_STATES.get(spec["State"], "failed"), spec.get("Failure", {}).get("Message", ""))
    for state, name in re.findall(rf"^--- (\w+): ({GO_PLAIN_TESTS}) ", log.read_text(errors="replace"), re.MULTILINE):
        yield Result(name, GO_STATES.get(state, "failed"))


@dataclass(frozen=True)
class Run:
    """One suite on one set-up."""

    shoal: Path
    cache: Path
    name: str
    setup: str

    @property
    def suite(self) -> Suite:
        return SUITES[self.name]

    @property
    def directory(self) -> Path:
        return self.cache / "runs" / f"{self.name}-{self.setup}"

    def isolate(self) -> bool:
        """Calls `execute` in new namespaces. Returns whether the run was complete."""
        shutil.rmtree(self.directory, ignore_errors=True)
        self.directory.mkdir(parents=True)
        unshare = "unshare --map-root-user --net --pid --mount-proc --fork --kill-child".split()
        own = [sys.executable, __file__, str(self.shoal), f"--cache={self.cache}", f"--only={self.name}", f"--setup={self.setup}"]
        try:
            return subprocess.run([*unshare, *own, "--inside"], timeout=SUITE_TIMEOUT_S).returncode == 0
        except subprocess.TimeoutExpired:
            print(f"The suite did not end within {SUITE_TIMEOUT_S} seconds.", file=sys.stderr)
            return False

    def execute(self) -> None:
        if os.getpid() != 1:
            raise SystemExit("--inside needs the namespaces that this program creates. Omit the option.")
        call("ip", "link", "set", "lo", "up")
        if self.setup == "one":
            words = f"server --port {self.suite.port}"
        else:
            words = f"up --forwarding --no-console --nodes {SHARDS} --replicas 0 --port {self.suite.port - FORWARDING_OFFSET}"
        with (self.directory / "shoal.log").open("w") as log:
            server = subprocess.Popen([self.shoal, *words.split()], cwd=self.directory, stdout=log, stderr=log)
        deadline = time.monotonic() + SERVER_TIMEOUT_S
        while not self.is_serving():
            if server.poll() is not None or time.monotonic() > deadline:
                raise SystemExit("Shoal did not start.")
            time.sleep(0.1)
        self.test()
        if not self.is_serving():
            raise SystemExit("Shoal does not answer after the tests.")
        server.terminate()
        server.wait(SERVER_TIMEOUT_S)

    def is_serving(self) -> bool:
        def reply(port: int, *request: str) -> bytes:
            return subprocess.run([self.shoal, "cli", "-p", str(port), *request], capture_output=True, timeout=SERVER_TIMEOUT_S).stdout

        if self.setup == "one":
            return b"PONG" in reply(self.suite.port, "PING")
        first = self.suite.port - FORWARDING_OFFSET
        return all(b"cluster_state:ok" in reply(first + node, "CLUSTER", "INFO") for node in range(SHARDS))

    def test(self) -> None:
        report = self.directory / "report"
        # Other variables could give the tests the address of a real server, or an API key.
        env = {"PATH": os.defpath, "HOME": str(self.directory), "TZ": "UTC"}
        if self.suite.source is None:
            cwd = self.cache / "go" / GO_MODULE
            words = [str(self.cache / "go/go-redis.test"), "-ginkgo.no-color", "-ginkgo.seed=1", f"-ginkgo.json-report={report}"]
            # RE_CLUSTER omits the Sentinels and clusters that other specs need.
            env |= {"REDIS_VERSION": "8.10", "RE_CLUSTER": "true"}
        else:
            cwd = next((self.cache / "python/sources").glob(f"{self.suite.source}-*/"))
            words = [str(self.cache / "python/bin/python"), "-m", "pytest", "-q", "--tb=short", "-pno:cacheprovider"]
            words += [f"--timeout={TEST_TIMEOUT_S}", f"--junit-xml={report}"]
            words += [f"--ignore={path}" for rule in EXPECTED["ignored"] if rule["suite"] == self.name for path in rule["paths"]]
            env |= {"PYTHONPATH": str(HERE / "stand-ins"), "PYTHONPYCACHEPREFIX": str(self.cache / "python/bytecode")}
            env |= {"REDIS_OM_URL": f"redis://localhost:{self.suite.port}?decode_responses=True", "REDISVL_TEST_SVS": "1"}
        with (self.directory / "tests.log").open("w") as log:
            code = subprocess.run(words + self.suite.arguments.split(), cwd=cwd, env=env, stdout=log, stderr=log).returncode
        # The code 1 means that tests have failed.
        if code not in (0, 1) or not report.exists():
            raise SystemExit(f"The tests ended early, with the code {code}.")

    def kind(self, result: Result) -> str:
        """Returns the state of a test, or the kind of its failure."""
        if result.state != "failed":
            return result.state
        for rule in EXPECTED["failures"]:
            is_here = fnmatchcase(self.name, rule["suite"]) and rule.get("setup", self.setup) == self.setup
            is_named = any(fnmatchcase(result.name, pattern) for pattern in rule["tests"])
            if is_here and is_named and re.search(rule["message"], result.message):
                return str(rule["kind"])
        return "unknown"

    def judge(self) -> bool:
        """Prints the figures. Returns whether they are as expected."""
        report = self.directory / "report"
        results = list(pytest_results(report) if self.suite.source else go_results(report, self.directory / "tests.log"))
        count = Counter(map(self.kind, results))
        passed, failed, missing = count["passed"], count["known"] + count["unknown"], count["missing"]
        print(
            f"{self.name:15}{self.setup:7}{passed:4} passed {failed:3} failed {count['skipped']:3} skipped"
            f" {missing:3} need missing features {count['excluded']:3} excluded"
            f"  {passed / max(passed + failed, 1):6.1%}, or {passed / max(passed + failed + missing, 1):6.1%} with missing features"
        )
        for result in results:
            if self.kind(result) == "unknown":
                print(f"    unknown failure: {result.name}")
        passes_min: int = EXPECTED["passes"][self.name][self.setup]
        if passed < passes_min:
            print(f"    at least {passes_min} tests must pass")
        return passed >= passes_min and not count["unknown"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path, help="the path of the program")
    parser.add_argument("--only", choices=SUITES, help="run only this suite")
    parser.add_argument("--setup", choices=SETUPS, help="use only one server, or only three shards")
    parser.add_argument("--cache", type=Path, default=HERE.parents[1] / "target/search-suites", help="the place for downloads and logs")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    shoal, cache = options.shoal.resolve(), options.cache.resolve()
    if not shoal.is_file():
        parser.error(f"{shoal} is not a file. Build it with `cargo build --release`.")
    if options.inside:
        return Run(shoal, cache, options.only, options.setup).execute()
    names = [options.only] if options.only else list(SUITES)
    setups = [options.setup] if options.setup else SETUPS
    if any(SUITES[name].source for name in names):
        install_python(cache / "python")
    if "go-redis" in names:
        install_go(cache / "go")
    is_good = True
    for run in [Run(shoal, cache, name, setup) for name in names for setup in setups]:
        if not (run.isolate() and run.judge()):
            print(f"    {run.name} has failed on the set-up `{run.setup}`. Read the logs in {run.directory}.")
            is_good = False
        sys.stdout.flush()
    sys.exit(0 if is_good else 1)


if __name__ == "__main__":
    main()
