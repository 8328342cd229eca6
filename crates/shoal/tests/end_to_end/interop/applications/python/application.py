"""An application with redis-py. Arguments: the port of a server with no keys, and the parts to run.

Every part that succeeds prints its name. The first failure ends the program.
"""

import sys
import threading
import time

import redis

# The limit for everything that waits, in seconds.
DEADLINE = 20

# Counts requests per client and minute. Returns 0 for a request above the limit.
RATE_LIMIT = """
local count = redis.call('INCR', KEYS[1])
if count == 1 then
  redis.call('PEXPIRE', KEYS[1], ARGV[2])
end
if count > tonumber(ARGV[1]) then
  return 0
end
return count
"""


def script(client):
    """A script runs by its digest. The server receives its text only when it does not know the digest."""
    digest = client.register_script(RATE_LIMIT).sha
    texts_sent = 0
    replies = []
    for _ in range(5):
        arguments = (1, "requests:ada", 3, 60_000)
        try:
            replies.append(client.evalsha(digest, *arguments))
        except redis.exceptions.NoScriptError:
            texts_sent += 1
            replies.append(client.eval(RATE_LIMIT, *arguments))
    assert replies == [1, 2, 3, 0, 0], replies
    assert texts_sent == 1
    assert 0 < client.pttl("requests:ada") <= 60_000


def lock(client):
    """Threads change a value one after another under redis-py's lock. Its owner alone can release it."""
    client.set("stock", 0)

    def change():
        for _ in range(10):
            with client.lock("lock:stock", timeout=DEADLINE, sleep=0.001, blocking_timeout=DEADLINE):
                client.set("stock", int(client.get("stock")) + 1)

    in_threads([change] * 4)
    assert client.get("stock") == "40"

    owner = client.lock("lock:report", timeout=DEADLINE)
    assert owner.acquire(blocking=False)
    assert not client.lock("lock:report", timeout=DEADLINE).acquire(blocking=False)
    assert owner.extend(DEADLINE) and client.pttl("lock:report") > DEADLINE * 1000
    client.set("lock:report", "another owner")
    try:
        owner.release()
    except redis.exceptions.LockNotOwnedError:
        return
    raise AssertionError("the lock of another owner was released")


def queue(client):
    """Workers wait for jobs. A job stays in a second list until it is done, so that a crash loses no job."""
    def work():
        while (job := client.blmove("jobs", "jobs:running", DEADLINE, "RIGHT", "LEFT")) != "end":
            client.hset("results", job, int(job) ** 2)
            assert client.lrem("jobs:running", 1, job) == 1
        client.lrem("jobs:running", 1, job)

    def produce():
        for number in range(200):
            client.lpush("jobs", number)
        client.lpush("jobs", *["end"] * 3)

    in_threads([work] * 3 + [produce])
    assert client.hgetall("results") == {str(number): str(number**2) for number in range(200)}
    assert client.exists("jobs", "jobs:running") == 0


def scan(client):
    """SCAN finds every key of a pattern, while other keys come and go."""
    with client.pipeline(transaction=False) as pipeline:
        for number in range(3000):
            pipeline.set(f"session:{number}", number, ex=600)
        assert all(pipeline.execute())
    found = set()
    for key in client.scan_iter("session:*", count=100):
        found.add(key)
        client.set(f"other:{len(found)}", 1)
        client.delete(f"other:{len(found) - 5}")
    assert found == {f"session:{number}" for number in range(3000)}, len(found)

    client.hset("users", mapping={f"user:{number}": number for number in range(2000)})
    assert len(dict(client.hscan_iter("users", match="user:1*"))) == 1111


def publish(client):
    """One connection receives messages of a channel and of a pattern while others send them."""
    with client.pubsub(ignore_subscribe_messages=True) as subscriber:
        subscriber.subscribe("news")
        subscriber.psubscribe("orders:*")
        until(lambda: client.pubsub_numsub("news") == [("news", 1)] and client.pubsub_numpat() == 1)
        assert client.publish("news", "open") == 1
        assert client.publish("orders:7", "paid") == 1
        assert client.publish("other", "nothing") == 0
        messages = []
        until(lambda: messages.append(subscriber.get_message(timeout=1)) or len(list(filter(None, messages))) == 2)
        fields = [(m["type"], m["pattern"], m["channel"], m["data"]) for m in messages if m]
        assert fields == [("message", None, "news", "open"), ("pmessage", "orders:*", "orders:7", "paid")], fields


def transaction(client):
    """Accounts change together in MULTI, or not at all when another client was faster."""
    client.mset({"account:a": 100, "account:b": 0})

    def transfer():
        def move_one(pipeline):
            balance = int(pipeline.get("account:a"))
            pipeline.multi()
            pipeline.set("account:a", balance - 1)
            pipeline.incr("account:b")

        for _ in range(20):
            client.transaction(move_one, "account:a")

    in_threads([transfer] * 4)
    assert client.mget("account:a", "account:b") == ["20", "80"]

    with client.pipeline() as pipeline:
        pipeline.set("text", "word").incr("text").get("text")
        replies = pipeline.execute(raise_on_error=False)
    assert replies[0] is True and replies[2] == "word", replies
    assert isinstance(replies[1], redis.exceptions.ResponseError), replies


def until(condition):
    """Waits until a condition is true."""
    end = time.monotonic() + DEADLINE
    while not condition():
        assert time.monotonic() < end, "the condition did not become true"
        time.sleep(0.01)


def in_threads(functions):
    """Runs functions at the same time. Every one of them must succeed."""
    finished = []

    def run(function):
        function()
        finished.append(function)

    threads = [threading.Thread(target=run, args=[function], daemon=True) for function in functions]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(DEADLINE * 2)
    assert len(finished) == len(functions), "a thread failed"


PARTS = {part.__name__: part for part in (script, lock, queue, scan, publish, transaction)}

if __name__ == "__main__":
    connected = redis.Redis(port=int(sys.argv[1]), decode_responses=True, socket_timeout=DEADLINE * 2)
    for name in sys.argv[2:]:
        PARTS[name](connected)
        print(name)
