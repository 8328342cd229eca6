"""Writes a dataset with Django, Celery or redis-py, and prints the library's name and version.

Usage: python3 write.py DATASET PORT COUNT INPUTS
"""

import json
import sys
import uuid
from collections.abc import Iterable
from itertools import islice
from urllib.parse import urlencode

import celery
import django
import redis
from django.conf import settings
from django.core.cache import cache
from django.core.cache.utils import make_template_fragment_key

DAY_SECONDS = 86_400
STREAMS = 8
# Fragments have about 1.4 KB, so a page has about 10 KB.
FRAGMENTS_PER_PAGE = 7
PLAIN_LIBRARY = f"redis-py {redis.__version__}"

Records = Iterable[dict]


def compact(value: object) -> str:
    return json.dumps(value, ensure_ascii=False, separators=(",", ":"))


def write_fragments(url: str, records: Records) -> str:
    settings.configure(CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": url}})
    for number, record in enumerate(records):
        cache.set(make_template_fragment_key("shop", [number]), record["html"], DAY_SECONDS)
    return f"Django {django.__version__}"


def write_results(url: str, records: Records) -> str:
    backend = celery.Celery("shop", backend=url).backend
    for record in records:
        order = record["order"]
        result = {"order": order["id"], "total": order["total"], "sent_to": record["user"]["email"]}
        backend.mark_as_done(str(uuid.uuid4()), result)
    return f"Celery {celery.__version__}"


def write_jobs(url: str, records: Records) -> str:
    app = celery.Celery("shop", broker=url)
    for number, record in enumerate(records):
        user = record["user"]
        task = ["send_receipt", "reserve_stock", "update_customer"][number % 3]
        details = {"email": user["email"], "name": user["name"], "locale": user["locale"]}
        app.send_task(f"shop.tasks.{task}", [record["order"]["id"]], details)
    return f"Celery {celery.__version__}"


def write_short_values(url: str, records: Records) -> str:
    """The records become tokens, links and short profiles in turn."""
    client = redis.from_url(url)
    for number, record in enumerate(records):
        user, product, token = record["user"], record["product"], record["token"]
        if number % 3 == 0:
            client.set(f"token:{number}", token, ex=DAY_SECONDS)
        elif number % 3 == 1:
            query = urlencode({"q": product["name"], "utm_source": "newsletter", "ref": token[8:24]})
            client.set(f"link:{token[:8]}", f"https://shop.example/products/{product['id']}?{query}")
        else:
            fields = ("id", "name", "email", "locale", "city", "ip")
            client.set(f"user:{number}", compact({field: user[field] for field in fields}))
    return PLAIN_LIBRARY


def write_orders(url: str, records: Records) -> str:
    client = redis.from_url(url)
    for record in records:
        client.set(f"order:{record['order']['id']}", compact(record["order"]))
    return PLAIN_LIBRARY


def write_streams(url: str, records: Records) -> str:
    client = redis.from_url(url)
    for record in records:
        order = record["order"]
        fields = {"type": f"order.{order['status']}", "order": compact(order)}
        client.xadd(f"orders:{order['customer']['id'] % STREAMS}", fields, id=f"{record['time']}000-*")
    return PLAIN_LIBRARY


def write_pages(url: str, records: Records) -> str:
    client = redis.from_url(url)
    fragments = [record["html"] for record in records]
    for start in range(0, len(fragments), FRAGMENTS_PER_PAGE):
        body = "".join(fragments[start : start + FRAGMENTS_PER_PAGE])
        client.set(f"page:{start}", f'<!DOCTYPE html>\n<html lang="en"><body><main>{body}</main></body></html>')
    return PLAIN_LIBRARY


WRITERS = {
    "django": write_fragments,
    "celery-results": write_results,
    "celery-jobs": write_jobs,
    "short-values": write_short_values,
    "orders": write_orders,
    "streams": write_streams,
    "pages": write_pages,
}


def main() -> None:
    dataset, port, count, inputs = sys.argv[1:]
    with open(inputs) as lines:
        print(WRITERS[dataset](f"redis://127.0.0.1:{port}", map(json.loads, islice(lines, int(count)))))


if __name__ == "__main__":
    main()
