"""Compares the vector sets of Shoal with those of Redis 8.8, and with faiss. It needs Linux, and the files of data.py.

Times are CPU time of all threads of a server. The servers take turns, so that a busy machine slows both alike.
Redis searches on its main thread, which saves it the cost of a further thread. Recall counts the exact ten nearest vectors.
"""

import argparse
import ctypes
import json
import shutil
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import faiss
import numpy
import redis

DIMENSION = 384
NEAREST = 10
QUERIES = 500
FILTERED_QUERIES = 100
TURN_COMMANDS = 100
TARGET_RECALL = 0.98
EFFORTS = [10, 20, 30, 45, 65, 100, 150, 220, 330, 500]
START_TIMEOUT_S = 600


class Data:
    """Shuffled vectors, and queries that are not among them."""

    def __init__(self, directory, count):
        vectors = numpy.fromfile(directory / "embeddings.f32", "<f4").reshape(-1, DIMENSION)
        lines = (directory / "definitions.tsv").read_text().splitlines()
        order = numpy.random.default_rng(1).permutation(len(vectors))
        chosen = order[QUERIES : QUERIES + count]
        self.vectors, self.queries = vectors[chosen], vectors[order[:QUERIES]]
        self.numbers = numpy.arange(len(chosen)) % 1000
        self.categories = numpy.array(["c" + lines[row].split("\t")[0] for row in chosen])
        self.scores = self.queries @ self.vectors.T

    def attributes(self, row):
        return json.dumps({"number": int(self.numbers[row]), "category": self.categories[row]})

    def filters(self):
        for bound in [500, 100, 10, 1]:
            yield f".number < {bound}", self.numbers < bound
        # These are the animals. Unlike the numbers, they are far from most queries.
        yield '.category == "c05"', self.categories == "c05"

    def recall(self, answers, passing=None):
        passing = self.numbers >= 0 if passing is None else passing
        wanted, hits = min(NEAREST, passing.sum()), 0
        for scores, answer in zip(self.scores, answers):
            bound = numpy.partition(scores[passing], -wanted)[-wanted] - 1e-6
            hits += sum(passing[row] and scores[row] >= bound for row in map(int, answer))
        return hits / wanted / len(answers)


class Server:
    def __init__(self, program, cleanup):
        self.directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        # Shoal takes the options of Redis when it runs under this name.
        (self.directory / "redis-server").symlink_to(Path(shutil.which(program) or program).resolve())
        self.process = None
        cleanup.callback(self.stop)
        self.start()

    def start(self):
        socket = str(self.directory / "socket")
        options = ["--port", "0", "--unixsocket", socket, "--save", "", "--logfile", "log"]
        options += ["--vset-force-single-threaded-execution", "yes"]
        self.process = subprocess.Popen([self.directory / "redis-server", *options], cwd=self.directory)
        self.client = redis.Redis(unix_socket_path=socket, protocol=2, socket_timeout=None)
        deadline = time.monotonic() + START_TIMEOUT_S
        while self.process.poll() is None and time.monotonic() < deadline:
            try:
                return self.client.exists("set")
            except redis.ConnectionError:
                time.sleep(0.1)
        raise SystemExit("A server did not start.")

    def stop(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def cpu_us(self):
        clock = ctypes.c_int()
        if ctypes.CDLL(None).clock_getcpuclockid(self.process.pid, ctypes.byref(clock)):
            raise SystemExit("A server has ended.")
        return time.clock_gettime(clock.value) * 1e6

    def memory_bytes(self):
        return self.client.info("memory")["used_memory"]

    def restart_us(self):
        self.client.save()
        self.stop()
        if not self.start():
            raise SystemExit("A server has lost its set.")
        return self.cpu_us()


def run(servers, commands):
    """Returns the time of each server for one command, and its replies."""
    times, replies = numpy.zeros(len(servers)), [[] for _ in servers]
    for start in range(0, len(commands), TURN_COMMANDS):
        for index, server in enumerate(servers):
            pipeline = server.client.pipeline(transaction=False)
            for command in commands[start : start + TURN_COMMANDS]:
                pipeline.execute_command(*command)
            began = server.cpu_us()
            replies[index] += pipeline.execute()
            times[index] += server.cpu_us() - began
    return times / len(commands), replies


def search(servers, queries, *options):
    return run(servers, [["VSIM", "set", "FP32", query.tobytes(), *options] for query in queries])


def show(title, figures, remark=""):
    print(f"| {title} | {figures[0]:,.0f} | {figures[1]:,.0f} | {figures[0] / figures[1]:.2f} | {remark} |", flush=True)


def at_target(curve):
    """Interpolates the time for the target recall from pairs of recall and time."""
    return numpy.interp(TARGET_RECALL, *zip(*sorted(curve)), right=numpy.nan)


def compare(servers, data, quantisation):
    count, curves = len(data.vectors), []
    print(f"\n| {count:,} vectors, {quantisation} | Shoal | Redis | ratio | remark |\n|---|---|---|---|---|")
    empty = [server.memory_bytes() for server in servers]
    additions = [
        ["VADD", "set", "FP32", vector.tobytes(), row, quantisation, "SETATTR", data.attributes(row)]
        for row, vector in enumerate(data.vectors)
    ]
    inserts, _ = run(servers, additions)
    show("insert, µs", inserts)
    show("bytes per vector", [(server.memory_bytes() - old) / count for server, old in zip(servers, empty)])
    for effort in EFFORTS:
        times, replies = search(servers, data.queries, "EF", effort)
        recalls = [data.recall(answers) for answers in replies]
        show(f"query with EF {effort}, µs", times, "recall {:.3f}, {:.3f}".format(*recalls))
        curves.append(list(zip(recalls, times)))
        if min(recalls) >= TARGET_RECALL:
            break
    show(f"query at recall {TARGET_RECALL}, µs", [at_target(curve) for curve in zip(*curves)])
    for text, passing in data.filters():
        times, replies = search(servers, data.queries[:FILTERED_QUERIES], "FILTER", text)
        recalls = [data.recall(answers, passing) for answers in replies]
        show(f"`{text}` ({passing.mean():.1%}), µs", times, "recall {:.3f}, {:.3f}".format(*recalls))
    restarts = numpy.array([server.restart_us() for server in servers])
    show("restart, ms", restarts / 1000, "share of building {:.3f}, {:.3f}".format(*(restarts / inserts / count)))
    payloads = [server.client.dump("set") for server in servers]
    show("RESTORE, ms", [run([server], [["RESTORE", "copy", 0, own]])[0][0] / 1000 for server, own in zip(servers, payloads)])


def measure_faiss(data):
    faiss.omp_set_num_threads(1)
    index = faiss.IndexHNSWFlat(DIMENSION, 16, faiss.METRIC_INNER_PRODUCT)
    index.hnsw.efConstruction = 200
    began, curve = time.thread_time(), []
    index.add(data.vectors)
    insert_us = (time.thread_time() - began) * 1e6 / index.ntotal
    for effort in EFFORTS:
        index.hnsw.efSearch, began = effort, time.thread_time()
        _, answers = index.search(data.queries, NEAREST)
        query_us = (time.thread_time() - began) * 1e6 / QUERIES
        curve.append((data.recall(answers), query_us))
        if curve[-1][0] >= TARGET_RECALL:
            break
    print(
        f"\nfaiss, as a library with floats: insert {insert_us:.0f} µs, query at recall {TARGET_RECALL} "
        f"{at_target(curve):.0f} µs, {len(faiss.serialize_index(index)) // index.ntotal} bytes per vector"
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", help="the path of shoal")
    parser.add_argument("redis", help="the path of redis-server")
    parser.add_argument("count", type=int, help="the number of vectors, at least 1000")
    parser.add_argument("--data", type=Path, required=True, help="the directory of data.py")
    parser.add_argument("--quantisations", nargs="+", default=["Q8", "NOQUANT"])
    options = parser.parse_args()
    data = Data(options.data, options.count)
    for quantisation in options.quantisations:
        with ExitStack() as cleanup:
            compare([Server(program, cleanup) for program in [options.shoal, options.redis]], data, quantisation)
    measure_faiss(data)


if __name__ == "__main__":
    main()
