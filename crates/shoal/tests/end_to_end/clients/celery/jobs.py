"""A producer or a worker of Celery. `jobs.rs` describes the arguments and the files."""

import itertools
import os
import sys
import time

from celery import Celery

role, name, *ports = sys.argv[1:]
app = Celery("jobs", broker=";".join(f"sentinel://127.0.0.1:{port}" for port in ports))
app.conf.update(
    task_acks_late=True,
    task_reject_on_worker_lost=True,
    worker_prefetch_multiplier=1,
    worker_cancel_long_running_tasks_on_connection_loss=False,
    broker_connection_retry_on_startup=True,
    broker_connection_max_retries=None,
    # A refusal such as NOREPLICAS is a channel error. Without this setting, it ends the worker.
    broker_channel_error_retry=True,
    broker_transport_options={
        "master_name": name,
        "socket_timeout": 3,
        "socket_connect_timeout": 3,
        "health_check_interval": 2,
        # Jobs without an acknowledgement return to the queue within seconds, instead of an hour.
        "visibility_timeout": 5,
        "unacked_restore_interval": 1,
        "unacked_restore_throttle": 1,
        "unacked_mutex_expire": 5,
    },
)


def record(file, number):
    with open(file, "a") as lines:
        lines.write(f"{number}\n")


@app.task(name="work")
def work(number):
    if os.path.exists("hold"):
        record("held", number)
    while os.path.exists("hold"):
        time.sleep(0.01)
    record("done", number)


def produce():
    for number in itertools.count():
        if os.path.exists("stop"):
            return
        try:
            work.delay(number)
            record("accepted", number)
        # Kombu can raise even AttributeError, if the connection breaks after a refusal.
        except Exception as error:
            print(f"job {number} is not accepted: {error!r}", flush=True)
        time.sleep(0.02)


if role == "producer":
    produce()
else:
    app.worker_main(["worker", "--concurrency=2", "--loglevel=warning", "--without-mingle", "--without-gossip"])
