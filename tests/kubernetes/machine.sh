#!/bin/bash
# Runs a command beside one machine of Kubernetes: machine.sh PROGRAMS IMAGE COMMAND…
#
# `cargo xtask kubernetes` starts it as root. PROGRAMS is the directory of etcd, CoreDNS and Kubernetes. All processes run in
# private namespaces without a route out, and their files are in memory. Only a control group is made outside, and removed again.
set -euo pipefail

PATH=$1:$PATH:/usr/sbin:/sbin
image=$2
address=10.10.0.1
state=/var/lib/test
export KUBECONFIG=$state/kubeconfig HOME=$state
unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY

# Prints the file system, the options and the directory of each hierarchy of control groups.
hierarchies() {
    findmnt --noheadings --raw --types cgroup,cgroup2 --output FSTYPE,FS-OPTIONS,TARGET
}

# Runs this script again in its namespaces, below a new control group in each hierarchy.
isolate() {
    groups=()
    trap 'for group in "${groups[@]}"; do find "$group" -depth -type d -delete; done' EXIT
    while read -r type options directory; do
        # In version 2, a group with processes cannot pass controllers on. So the new one is below the root.
        own=
        [ "$type" = cgroup2 ] || own=$(grep -E "[:,]${options##*,}[:,]" /proc/self/cgroup | cut -d: -f3)
        group=$directory$own/shoal-kubernetes-$$
        mkdir "$group"
        groups+=("$group")
        for file in cpuset.cpus cpuset.mems; do
            [ "$type" = cgroup2 ] || [ ! -e "$group/$file" ] || cat "$group/../$file" > "$group/$file"
        done
    done < <(hierarchies)
    (
        for group in "${groups[@]}"; do echo $BASHPID > "$group/cgroup.procs"; done
        SHOAL_IS_ISOLATED=1 exec unshare --cgroup --ipc --mount --net --uts --pid --fork --kill-child --mount-proc bash "$0" "$@"
    )
}

# Replaces a file for this machine.
replace() {
    local own
    own=$(mktemp --tmpdir=$state)
    echo "$2" > "$own"
    chmod 644 "$own"
    mount --bind "$own" "$1"
}

prepare_files() {
    local mounted
    mounted=$(hierarchies)
    for directory in /run /var/lib /var/log /sys/fs/cgroup; do mount -t tmpfs -o mode=755 private $directory; done
    while read -r type options directory; do
        mkdir -p "$directory"
        # The options of version 2 would apply to the whole machine.
        [ "$type" = cgroup ] || options=rw
        mount -t "$type" -o "$options" "$type" "$directory"
    done <<< "$mounted"
    if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
        mkdir /sys/fs/cgroup/services
        for process in $(< /sys/fs/cgroup/cgroup.procs); do echo "$process" > /sys/fs/cgroup/services/cgroup.procs || true; done
        sed 's/[^ ]*/+&/g' /sys/fs/cgroup/cgroup.controllers > /sys/fs/cgroup/cgroup.subtree_control
    fi
    mkdir $state
    # kubelet wants these settings, which belong to the whole machine.
    for directory in /proc/sys/kernel /proc/sys/vm; do mount --bind -o ro $directory $directory; done
    replace /proc/sys/vm/overcommit_memory 1
    replace /proc/sys/kernel/panic 10
    replace /proc/sys/kernel/panic_on_oops 1
    replace /etc/hosts "127.0.0.1 localhost"
    replace /etc/resolv.conf "nameserver $address"
    mount --make-rshared /var/lib
    mount --make-rshared /run
}

prepare_network() {
    hostname machine
    ip link set lo up
    ip link add outside type bridge
    ip address add $address/24 dev outside
    ip link set outside up
    # Packets for Services need a route before they get the address of a pod. This one leads nowhere.
    ip route add default dev outside
    echo 1 > /proc/sys/net/ipv4/ip_forward
    mkdir $state/cni
    cat > $state/cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isDefaultGateway": true,
  "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.20.0.0/24"}}]}
END
}

start() {
    { "$@" > "/var/log/$1.log" 2>&1 || touch $state/failed; } &
}

# Repeats a command until it succeeds, for at most five minutes. Ends early if a service has failed.
await() {
    local end=$((SECONDS + 300))
    until "$@" > /var/log/await.log 2>&1; do
        ((SECONDS < end)) && [ ! -e $state/failed ] || { tail -n 15 /var/log/*.log; exit 1; }
        sleep 1
    done
}

start_control_plane() {
    local token
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" > $state/tokens
    openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=kubernetes -addext "subjectAltName=IP:$address" \
        -keyout $state/key -out $state/certificate 2> /dev/null
    {
        kubectl config set-cluster test --server=https://$address:6443 --certificate-authority=$state/certificate
        kubectl config set-credentials admin --token="$token"
        kubectl config set-context test --cluster=test --user=admin
        kubectl config use-context test
    } > /dev/null
    start etcd --data-dir $state/etcd
    start kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=$address --token-auth-file=$state/tokens \
        --tls-cert-file=$state/certificate --tls-private-key-file=$state/key --service-cluster-ip-range=10.30.0.0/24 \
        --service-account-issuer=test --service-account-key-file=$state/key --service-account-signing-key-file=$state/key \
        --kubelet-preferred-address-types=InternalIP
    await kubectl get --raw /readyz
    start kube-controller-manager --kubeconfig=$KUBECONFIG --leader-elect=false
    start kube-scheduler --kubeconfig=$KUBECONFIG --leader-elect=false
    start kube-proxy --kubeconfig=$KUBECONFIG --proxy-mode=nftables --conntrack-max-per-core=0 \
        --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0 --oom-score-adj=0
    printf '.:53 {\n bind %s\n kubernetes cluster.local {\n  kubeconfig %s test\n }\n}\n' $address $KUBECONFIG > $state/Corefile
    start coredns -conf $state/Corefile
}

# Loads an image whose only process waits. Each pod needs one.
load_sandbox_image() (
    mkdir $state/sandbox
    cd $state/sandbox
    tar --create --dereference --file layer.tar --directory "$(dirname "$(command -v busybox)")" busybox
    cat > config.json <<END
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {"Entrypoint": ["/busybox", "sleep", "1000000"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -d' ' -f1)"]}}
END
    echo '[{"Config": "config.json", "RepoTags": ["sandbox:1"], "Layers": ["layer.tar"]}]' > manifest.json
    tar --create . | ctr --namespace k8s.io images import - > /dev/null
)

start_machine() {
    cat > $state/containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/sandbox:1"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$state/cni"}
END
    start containerd --config $state/containerd.toml
    await ctr version
    load_sandbox_image
    ctr --namespace k8s.io images import "$image" > /dev/null
    cat > $state/kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupsPerQOS: false
clusterDNS: [$address]
clusterDomain: cluster.local
enforceNodeAllocatable: []
failSwapOn: false
featureGates: {KubeletInUserNamespace: true}
makeIPTablesUtilChains: false
oomScoreAdj: 0
resolvConf: ""
volumePluginDir: $state/plugins
END
    start kubelet --config $state/kubelet.yaml --kubeconfig $KUBECONFIG --node-ip $address
    await kubectl wait --for=condition=Ready node/machine
    await kubectl get serviceaccount default
}

# Each volume is used once, so a new claim gets an empty one.
make_volumes() {
    for number in {1..20}; do
        mkdir -p "$state/volumes/$number"
        cat <<END
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: volume-$number}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 8Gi}
  local: {path: $state/volumes/$number}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}
END
    done | kubectl create --filename - > /dev/null
}

if [ -z "${SHOAL_IS_ISOLATED:-}" ]; then
    isolate "$@"
    exit
fi
prepare_files
prepare_network
start_control_plane
start_machine
make_volumes
# Kubernetes refuses pods that have more rights than they need.
kubectl label namespace default pod-security.kubernetes.io/enforce=restricted > /dev/null
echo "Kubernetes runs after $SECONDS s."
"${@:3}"
