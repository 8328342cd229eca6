"""Long-running programs with Python libraries that were written for one Redis, for `cargo xtask chaos --libraries`.

Usage: workers.py LIBRARY producer|worker, with the server in REDIS_URL. All libraries keep their default settings.

A job carries the time of its creation, and appends it to the file `done`. A library without workers does that itself after each
round of requests. A producer retries after a lost connection, as an application does, but ends after an error reply.
"""

import asyncio
import os
import sys
import time
import traceback

import redis

URL = os.environ["REDIS_URL"]
PAUSE_S = 2


def finish(created_ms):
    with open("done", "a") as file:
        print(created_ms, file=file)


def is_error_reply(error):
    """Libraries wrap the errors of redis-py, sometimes in a circle."""
    chain = []
    while error is not None and error not in chain:
        chain.append(error)
        error = error.__cause__ or error.__context__
    return any(isinstance(link, redis.ResponseError) for link in chain)


def repeat(send):
    while True:
        try:
            send(time.time_ns() // 1_000_000)
        except Exception as error:
            if is_error_reply(error):
                raise
            print(*traceback.format_exception_only(error), end="", flush=True)
        time.sleep(PAUSE_S)


def celery(role):
    from celery import Celery

    app = Celery("workers", broker=URL, backend=URL)
    task = app.task(name="finish")(finish)
    if role == "worker":
        app.worker_main(["worker", "--concurrency", "1"])
    else:
        repeat(task.delay)


def rq(role):
    from rq import Queue, Worker

    connection = redis.Redis.from_url(URL)
    queues = [Queue(name, connection=connection) for name in ("default", "slow")]
    if role == "worker":
        Worker(queues, connection=connection).work()
    else:
        repeat(lambda now_ms: queues[now_ms % 2].enqueue("workers.finish", now_ms))


def arq(role):
    from arq import Worker, create_pool, func
    from arq.connections import RedisSettings

    async def job(_, created_ms):
        finish(created_ms)

    settings = RedisSettings.from_dsn(URL)
    loop = asyncio.new_event_loop()
    asyncio.set_event_loop(loop)
    if role == "worker":
        Worker([func(job, name="finish")], redis_settings=settings).run()
    else:
        pool = loop.run_until_complete(create_pool(settings))
        repeat(lambda now_ms: loop.run_until_complete(pool.enqueue_job("finish", now_ms)))


def dramatiq(role):
    from dramatiq import Worker, actor
    from dramatiq.brokers.redis import RedisBroker

    broker = RedisBroker(url=URL)
    task = actor(finish, broker=broker)
    if role == "worker":
        worker = Worker(broker)
        worker.start()
        for consumer in list(worker.consumers.values()):
            consumer.join()
    else:
        repeat(task.send)


def huey(role):
    from huey import RedisHuey

    queue = RedisHuey("shop", url=URL)
    task = queue.task()(finish)
    if role == "worker":
        queue.create_consumer().run()
    else:
        repeat(task)


def use_django(backend, location):
    from django.conf import settings
    from django.core.cache import cache

    settings.configure(CACHES={"default": {"BACKEND": backend, "LOCATION": location}})

    def use(now_ms):
        prices = {"tea": 3, "milk": 2, "bread": 4}
        cache.set("visits", now_ms)
        cache.set_many(prices)
        cache.get_many(prices)
        cache.delete_many(prices)
        finish(now_ms)

    repeat(use)


def django_cache(_):
    use_django("django.core.cache.backends.redis.RedisCache", URL)


def django_redis(_):
    # The example of the library uses database 1.
    use_django("django_redis.cache.RedisCache", URL + "/1")


def limits(_):
    from limits import parse, storage, strategies

    store = storage.storage_from_string(URL)

    def use(now_ms):
        for name, strategy in strategies.STRATEGIES.items():
            strategy(store).hit(parse("100/minute"), name, str(now_ms % 7))
        finish(now_ms)

    repeat(use)


def redis_py(_):
    client = redis.Redis.from_url(URL)

    def copy(pipeline):
        price = pipeline.get("tea")
        pipeline.multi()
        pipeline.set("bill", price)

    def use(now_ms):
        client.mset({"tea": 3, "milk": 2})
        with client.lock(f"shelf{now_ms}", timeout=60):
            client.mget("tea", "milk")
        client.pipeline().set("bread", 4).get("tea").incr("visits").execute()
        client.transaction(copy, "tea")
        finish(now_ms)

    repeat(use)


if __name__ == "__main__":
    globals()[sys.argv[1]](sys.argv[2])
