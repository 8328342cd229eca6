"""Empty jobs of Celery, with results. `../src/queues.rs` describes the arguments, the input and the output."""

import multiprocessing
import sys
import time

from celery import Celery

RESULT_TIMEOUT_S = 60

port, prefix = sys.argv[1:]
url, options = f"redis://127.0.0.1:{port}", {"global_keyprefix": prefix}
app = Celery("jobs", broker=url, backend=url)
app.conf.update(broker_transport_options=options, result_backend_transport_options=options)


@app.task(name="work")
def work():
    pass


def run(count):
    for result in [work.delay() for _ in range(count)]:
        result.get(RESULT_TIMEOUT_S)


words = ["--quiet", "worker", "--pool=solo", "--without-mingle", "--without-gossip"]
worker = multiprocessing.get_context("fork").Process(target=app.worker_main, args=[words])
worker.start()
try:
    run(1)
    for line in sys.stdin:
        began = time.monotonic()
        run(int(line))
        print(round(int(line) / (time.monotonic() - began)), flush=True)
finally:
    worker.kill()
