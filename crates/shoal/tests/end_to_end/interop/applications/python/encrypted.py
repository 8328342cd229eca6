"""Logs in over TLS with redis-py. Arguments: port, authority, certificate, key."""
import sys

import redis

port, authority, certificate, key = sys.argv[1:]
client = redis.Redis(
    host="localhost",
    port=int(port),
    username="app",
    password="secret",
    ssl=True,
    ssl_ca_certs=authority,
    ssl_certfile=certificate,
    ssl_keyfile=key,
    decode_responses=True,
)
client.set("language", "python")
print(client.get("language"), client.acl_whoami())
