# A primary with two replicas, and three Sentinels that replace it.
x-replica: &replica
  image: shoal
  depends_on: [primary]
  command: ["server", "--replicaof", "primary", "6379", "--requirepass", "${SHOAL_PASSWORD:?choose a password}", "--masterauth", "${SHOAL_PASSWORD}"]
  stop_grace_period: 5m
x-sentinel: &sentinel
  image: shoal
  depends_on: [primary]
  restart: on-failure
  command: ["sentinel", "/data/sentinel.conf", "--requirepass", "${SHOAL_PASSWORD}", "--sentinel", "resolve-hostnames", "yes", "--sentinel", "monitor", "mymaster", "primary", "6379", "2", "--sentinel", "auth-pass", "mymaster", "${SHOAL_PASSWORD}"]
services:
  primary:
    image: shoal
    command: ["server", "--requirepass", "${SHOAL_PASSWORD}", "--masterauth", "${SHOAL_PASSWORD}"]
    stop_grace_period: 5m
  replica-1: *replica
  replica-2: *replica
  sentinel-1: *sentinel
  sentinel-2: *sentinel
  sentinel-3: *sentinel
