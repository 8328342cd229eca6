"""Uses the client-side cache of redis-py with its default settings: cache.py PORT."""

import sys
import time

import redis
from redis.cache import CacheConfig

port = int(sys.argv[1])
reader = redis.Redis(host="127.0.0.1", port=port, protocol=3, cache_config=CacheConfig())
writer = redis.Redis(host="127.0.0.1", port=port)

writer.set("price", "1")
assert [reader.get("price") for _ in range(3)] == [b"1"] * 3
print("reads on the server:", writer.info("commandstats")["cmdstat_get"]["calls"])

writer.set("price", "2")
deadline = time.monotonic() + 30
while reader.get("price") != b"2":
    assert time.monotonic() < deadline, "the old value stays in the cache"
    time.sleep(0.01)
print("invalidated")
