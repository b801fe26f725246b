# Paths and helpers for all parts of ci/kubernetes.

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=${here%/ci/cluster}
examples=$root/examples/kubernetes
work=$root/build/kubernetes
run=$work/run
coredns=$(sed -n 's/ *image: \(.*coredns:.*\)/\1/p' "$examples/gossip.yml")
controllers="cpu cpuacct cpuset memory devices freezer blkio pids systemd"
export PATH=$work/agent/bin:$work/programs/bin:$PATH
export KUBECONFIG=$run/super-admin.conf KUBECACHEDIR=$run/cache

make_cgroup() {
    local each
    mkdir -p "$1"
    for each in cpuset.cpus cpuset.mems; do
        [ ! -e "$1/$each" ] || cat "$1/../$each" > "$1/$each"
    done
}

# start NAME COMMAND...: runs a command in the background, with a log.
start() {
    "${@:2}" > "$run/$1.log" 2>&1 < /dev/null &
    echo $! > "$run/$1.pid"
}

# at HOST COMMAND...: runs a command on n1, n2 or machine. `exec_at` is the same for `start`.
at() { (exec_at "$@"); }
exec_at() { exec nsenter --target "$(< "$run/$1.pid")" --mount --net --uts --wdns="$run" "${@:2}"; }

ok() { echo "$(date +%T) ok: $1"; }
fail() {
    echo "$(date +%T) FAILED: $1"
    exit 1
}

# see WHAT COMMAND...: tries a command for five minutes, and ends the script if it never works.
see() {
    local end=$((SECONDS + 300)) output
    until output=$("${@:2}" 2>&1); do
        [ $SECONDS -lt $end ] || fail "$1: $(tail <<< "$output")"
        sleep 2
    done
    ok "$1"
}

ready() { kubectl rollout status --timeout 300s "$@" > /dev/null; }

# has_pods APP COUNT: all other pods of the app have ended.
has_pods() { [ "$(kubectl get pods --selector "app=$1" --output name | wc -l)" = "$2" ]; }

# use_namespace NAME: a new namespace with the Pod Security level `restricted`, and a key in a Secret.
use_namespace() {
    kubectl create namespace "$1"
    kubectl label namespace "$1" pod-security.kubernetes.io/enforce=restricted
    cp "$KUBECONFIG" "$1.conf"
    KUBECONFIG=$run/$1.conf
    kubectl config set-context --current --namespace "$1"
    (umask 077; gossip keygen > "$1.key")
    kubectl create secret generic "$1" --from-file "gossip.key=$1.key"
}

# checked WHAT ORACLE COMMAND...: runs a command while the function ORACLE makes requests. An oracle
# prints "running", and at SIGTERM prints its verdict and exits.
checked() {
    start oracle "$2"
    local oracle=$!
    see "the requests have begun" grep running "$run/oracle.log"
    "${@:3}"
    kill $oracle || true
    wait $oracle || fail "$1: $(tail "$run/oracle.log")"
    ok "$1: $(tail -n 1 "$run/oracle.log")"
}

# set_corefile [BLOCK]: configures the cluster's DNS server. Records live for 30 s, as with kubeadm.
set_corefile() {
    printf '.:53 {\nhealth\nready\nkubernetes cluster.local {\nttl 30\n}\ncache 30\n}\n%b' "${1:-}" \
        > Corefile
    kubectl create configmap coredns --from-file Corefile --dry-run=client --output yaml |
        kubectl --namespace kube-system replace --filename -
}
