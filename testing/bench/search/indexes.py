"""Measures the indexes of Shoal: text beside tantivy, the pauses of another client, and the restart of a vector field.

It needs the files of data.py. Times are CPU time, except for the pauses. Shoal's include the protocol, and tantivy's the calls from Python.
"""

import argparse
import multiprocessing
import random
import re
import time
from contextlib import ExitStack
from pathlib import Path

import numpy
import tantivy
from vectors import DIMENSION, NEAREST, START_TIMEOUT_S, TURN_COMMANDS, Data, Server, run

PAIRS = 2000
PAUSES_S = 10
LARGE_CHARACTERS = 1_000_000
HEAVY = "FT.AGGREGATE text * LOAD 1 @t APPLY strlen(@t) AS n GROUPBY 1 @n REDUCE COUNT 0 TIMEOUT 0".split()


def settle(server):
    deadline = time.monotonic() + START_TIMEOUT_S
    while time.monotonic() < deadline:
        info = server.client.info("search")
        if not info["search_number_of_active_indexes_indexing"] + info["search_number_of_linking_indexes"]:
            return
        time.sleep(0.1)
    raise SystemExit("An index was not completed.")


def create(server, definition):
    """Returns the time and the memory."""
    began_us, before_bytes = server.cpu_us(), server.memory_bytes()
    server.client.execute_command("FT.CREATE", *definition.split())
    settle(server)
    return server.cpu_us() - began_us, server.memory_bytes() - before_bytes


def word_pairs(texts):
    """Two words of one text, so that each query has a match."""
    chance = random.Random(1)
    words = [re.findall("[a-z]{6,}", text) for text in texts]
    return [chance.sample(own, 2) for own in chance.sample([own for own in words if len(own) > 1], PAIRS)]


def compare_text(server, texts):
    builder = tantivy.SchemaBuilder()
    builder.add_text_field("t", tokenizer_name="en_stem")
    index = tantivy.Index(builder.build())
    writer = index.writer(num_threads=1)
    for text in texts:
        writer.add_document(tantivy.Document(t=text))
    writer.commit()
    writer.wait_merging_threads()
    index.reload()
    searcher, pairs = index.searcher(), word_pairs(texts)
    for own, other in [(" ", " AND "), ("|", " OR ")]:
        own_us = other_us = 0
        for start in range(0, PAIRS, TURN_COMMANDS):
            turn = pairs[start : start + TURN_COMMANDS]
            own_us += run([server], [["FT.SEARCH", "text", own.join(pair), "NOCONTENT"] for pair in turn])[0][0] * len(turn)
            began = time.thread_time()
            for pair in turn:
                searcher.search(index.parse_query(other.join(pair), ["t"]), NEAREST)
            other_us += (time.thread_time() - began) * 1e6
        print(f"two words with{other}: {own_us / PAIRS:.0f} µs, tantivy {other_us / PAIRS:.0f} µs")


def measure_growth(server, count):
    for name, prefix in [("tenth", "doc:0:"), ("whole", "doc:")]:
        create(server, f"{name} PREFIX 1 {prefix} SCHEMA t TEXT n NUMERIC")
        queries = [["FT.SEARCH", name, f"@n:[{n} {n}] -small", "NOCONTENT"] for n in range(0, count, 10)]
        print(f"a selective query on the {name}: {run([server], queries)[0][0]:.1f} µs")


def send_heavy_queries(server):
    end = time.monotonic() + PAUSES_S
    while time.monotonic() < end:
        server.client.execute_command(*HEAVY)


def pause_ms(server):
    times, end = [], time.monotonic() + PAUSES_S
    while (began := time.monotonic()) < end:
        server.client.get("set")
        times.append(time.monotonic() - began)
        time.sleep(0.0005)
    return numpy.quantile(times, 0.999) * 1000


def measure_pauses(server):
    idle_ms = pause_ms(server)
    sender = multiprocessing.get_context("fork").Process(target=send_heavy_queries, args=[server])
    sender.start()
    print(f"p99.9 of GET: {pause_ms(server):.1f} ms during aggregations, {idle_ms:.1f} ms without them")
    sender.join()


def measure_large_document(server, texts):
    create(server, "large PREFIX 1 large SCHEMA t TEXT")
    times, _ = run([server], [["HSET", "large", "t", " ".join(texts)[:LARGE_CHARACTERS]]])
    print(f"a document with a megabyte of text: {times[0] / 1000:.0f} ms")


def measure_restart(server, data):
    run([server], [["SET", "set", 1], *(["HSET", row, "v", vector.tobytes()] for row, vector in enumerate(data.vectors))])
    built_us, _ = create(server, f"near SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM {DIMENSION} DISTANCE_METRIC COSINE")
    server.restart_us()
    settle(server)
    print(f"{len(data.vectors):,} vectors: building {built_us / 1e6:.1f} s, restart {server.cpu_us() / 1e6:.1f} s")
    head = ["FT.SEARCH", "near", f"*=>[KNN {NEAREST} @v $v EF_RUNTIME 65]", *"NOCONTENT DIALECT 2 PARAMS 2 v".split()]
    times, replies = run([server], [[*head, query.tobytes()] for query in data.queries])
    print(f"afterwards with EF 65: {times[0]:.0f} µs, recall {data.recall([reply[1:] for reply in replies[0]]):.3f}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", help="the path of shoal")
    parser.add_argument("count", type=int, help="the number of vectors")
    parser.add_argument("--data", type=Path, required=True, help="the directory of data.py")
    options = parser.parse_args()
    texts = [line.split("\t")[1] for line in (options.data / "definitions.tsv").read_text().splitlines()]
    with ExitStack() as cleanup:
        server = Server(options.shoal, cleanup)
        run([server], [["HSET", f"doc:{n % 10}:{n // 10}", "t", text, "n", n] for n, text in enumerate(texts)])
        built_us, size_bytes = create(server, "text SCHEMA t TEXT")
        print(f"{sum(map(len, texts)):,} bytes of text: the index takes {size_bytes:,} bytes and {built_us / 1e6:.1f} s")
        compare_text(server, texts)
        measure_growth(server, len(texts))
        measure_pauses(server)
        measure_large_document(Server(options.shoal, cleanup), texts)
        measure_restart(Server(options.shoal, cleanup), Data(options.data, options.count))


if __name__ == "__main__":
    main()
