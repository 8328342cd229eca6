#!/bin/bash
# Runs files of packaging/compose, and kills their primaries: stories.sh [server] [sentinel] [cluster]
#
# It needs the Podman of engine.sh.
set -euo pipefail

export SHOAL_PASSWORD=password SHOAL_CLUSTER_SECRET=the-secret-of-this-test
KEYS=30
LIMIT_SECONDS=180
writes=0

compose() {
    podman-compose --project-name "$file" --file "packaging/compose/$file.yaml" "$@" > "$SHOAL_STATE/compose.log" 2>&1
}

# Runs the client in the container of a service.
cli() {
    podman exec --interactive --env REDISCLI_AUTH=$SHOAL_PASSWORD "${file}_$1_1" shoal cli "${@:2}"
}

# Whether the output of a command has a line that matches.
prints() {
    grep -E "$1" <<< "$("${@:2}")"
}

# Repeats a command until it succeeds, and prints the time that this took.
await() {
    local began=$SECONDS
    until "${@:2}" > "$SHOAL_STATE/await.log" 2>&1 < /dev/null; do
        if ((SECONDS - began > LIMIT_SECONDS)); then
            tail -n 15 "$SHOAL_STATE"/{compose,await}.log
            for container in $(podman ps --all --format '{{.Names}}'); do echo "== $container"; podman logs --tail 15 "$container"; done
            echo "$file: not within $LIMIT_SECONDS s: $1"
            exit 1
        fi
        sleep 1
    done
    echo "$file: $1 after $((SECONDS - began)) s"
}

# These take a service and options for the client. Each write has a new value, so that older data are noticed.
write_keys() {
    value=value$((++writes))
    [ "$(seq -f "set %g $value" $KEYS | cli "$@" | grep -cx OK)" = $KEYS ]
}

has_keys() {
    [ "$(seq -f 'get %g' $KEYS | cli "$@" | grep -cx "$value")" = $KEYS ]
}

# `podman kill` does not trigger the policy for restarts, so the container stays down.
lose() {
    podman kill "${file}_$1_1" > /dev/null
    podman wait "${file}_$1_1" > /dev/null
}

revive() {
    prints exited podman inspect --format '{{.State.Status}}' "${file}_$1_1" > /dev/null
    podman start "${file}_$1_1" > "$SHOAL_STATE/compose.log" 2>&1
}

recreate() {
    compose down
    compose up --detach
}

server() {
    await "keys are written" write_keys shoal
    await "the published port answers" prints NOAUTH bash -c 'exec 3<> /dev/tcp/127.0.0.1/6379; echo ping >&3; head -n 1 <&3'
    await "the keys are on the disk" prints '^1$' cli shoal waitaof 1 0 0
    lose shoal
    revive shoal
    await "the killed server has its keys" has_keys shoal
    recreate
    await "a new container has the keys" has_keys shoal
}

group_is_whole() {
    for number in 1 2 3; do
        prints 'status=ok.*slaves=2,sentinels=3' cli sentinel-$number -p 26379 info sentinel || return
    done
    [ "$(for service in primary replica-1 replica-2; do cli $service info replication; done | grep -c 'link_status:up')" = 2 ]
}

sentinel() {
    local through=(sentinel-1 --sentinel 127.0.0.1:26379)
    await "the group is whole" group_is_whole
    await "keys are written" write_keys "${through[@]}"
    for replica in replica-1 replica-2; do await "$replica has the keys" has_keys $replica; done
    lose primary
    await "a replica has taken over" prints '^replica' cli sentinel-1 -p 26379 sentinel get-master-addr-by-name mymaster
    await "it has the keys" has_keys "${through[@]}"
    await "it accepts writes" write_keys "${through[@]}"
    lose sentinel-1
    revive sentinel-1
    await "a restarted Sentinel leads to the keys" has_keys "${through[@]}"
    # The old primary returns with older data, and all servers get the roles of their commands.
    recreate
    await "new containers form the group" group_is_whole
    for service in primary replica-1 replica-2; do await "$service has the newest keys" has_keys $service; done
    await "the group accepts writes" write_keys "${through[@]}"
}

cluster_is_whole() {
    podman exec --env REDISCLI_AUTH=$SHOAL_PASSWORD cluster_node-1_1 shoal status 127.0.0.1:6379 &&
        [ "$(for number in {1..6}; do cli node-$number info replication; done | grep -c 'link_status:up')" = 3 ]
}

cluster() {
    local primary=1 other
    await "the cluster is whole" cluster_is_whole
    await "keys are written" write_keys node-1 -c
    until prints '^master' cli node-$primary role > /dev/null; do ((++primary <= 6)); done
    other=node-$((primary % 6 + 1))
    await "the replica has the keys" prints '^1$' cli node-$primary wait 1 1000
    lose node-$primary
    # Until the failover, the client is redirected to an address that does not answer.
    await "a replica has taken over" has_keys $other -c -t 0.2
    await "it accepts writes" write_keys $other -c
    revive node-$primary
    await "the old primary is back" cluster_is_whole
    recreate
    await "new containers form the cluster" cluster_is_whole
    await "they have the keys" has_keys node-1 -c
}

(($#)) || set -- server sentinel cluster
for file; do
    compose up --detach
    $file
    compose down --volumes
done
