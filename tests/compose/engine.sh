#!/bin/bash
# Runs a command beside a Podman that has one image: engine.sh IMAGE COMMAND…
#
# `cargo xtask compose` starts it as root. All processes run in private namespaces without a route out, so nothing can be pulled.
# The end of the command removes all containers, networks and files.
set -euo pipefail

if [ -z "${SHOAL_STATE:-}" ]; then
    SHOAL_STATE=$(mktemp --directory)
    trap 'rm -rf "$SHOAL_STATE"' EXIT
    export SHOAL_STATE
    unshare --cgroup --ipc --mount --net --uts --pid --fork --kill-child --mount-proc bash "$0" "$@"
    exit
fi

PATH=$PATH:/usr/sbin:/sbin
unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY CONTAINER_HOST
for directory in /run /dev/shm; do mount -t tmpfs private $directory; done
mkdir "$SHOAL_STATE/lib"
mount --bind "$SHOAL_STATE/lib" /var/lib
# crun refuses a mix of both versions of control groups. The containers get no groups of their own.
mount -t cgroup2 -o ro cgroup2 /sys/fs/cgroup
ip link set lo up
# Podman replaces a name server on the loopback network with public ones. This address refuses all queries instead.
ip address add 10.10.0.1/32 dev lo
# Podman's own name server sometimes leaves a query unanswered, so the timeout is short.
printf 'nameserver 10.10.0.1\noptions timeout:1\n' > "$SHOAL_STATE/resolv.conf"
mount --bind "$SHOAL_STATE/resolv.conf" /etc/resolv.conf

export CONTAINERS_CONF=$SHOAL_STATE/containers.conf
cat > "$CONTAINERS_CONF" <<END
[containers]
cgroups = "disabled"
default_ulimits = []
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "crun"
[network]
network_backend = "netavark"
END
podman load --quiet --input "$1" > /dev/null
"${@:2}"
