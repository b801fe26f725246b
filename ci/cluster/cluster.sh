# cluster.sh SCENARIO...: the first process in the namespaces that ci/kubernetes has made. It starts
# the hosts and Kubernetes, and runs the scenarios. No host has a route to anything else.
#
#   10.0.0.1     the control plane and the scenarios; reaches pods and Services
#   10.0.0.21    n1, with the pods 10.244.1.0/24
#   10.0.0.22    n2, with the pods 10.244.2.0/24
#   10.0.0.5     machine, a seed of gossip.yml; its packets to pods are dropped
set -euo pipefail
source "$(dirname "$0")/common.sh"
[ $$ = 1 ] || fail "run ci/kubernetes instead"
cd "$run"

isolate() {
    local each
    hostname control
    mount -t tmpfs run /run
    mount -t tmpfs cgroups /sys/fs/cgroup
    for each in $controllers; do
        mkdir "/sys/fs/cgroup/$each"
        mount -t cgroup -o "${each/systemd/none,name=systemd}" cgroup "/sys/fs/cgroup/$each"
    done
    echo "nameserver 127.0.0.9" > resolv.conf
    mount --bind resolv.conf /etc/resolv.conf
    # The kubelet wants these values, and would change them for the whole machine.
    for each in vm/{overcommit_memory=1,panic_on_oom=0} kernel/{panic=10,panic_on_oops=1} \
        kernel/keys/root_max{keys=1000000,bytes=25000000}; do
        echo "${each#*=}" > "/run/${each##*/}"
        mount --bind "/run/${each##*/}" "/proc/sys/${each%=*}"
    done
}

# host NAME ADDRESS: a process that holds the host's network, name and folders.
host() {
    ip netns add "$1"
    ip link add "to-$1" up master switch type veth peer name eth0 netns "$1"
    ip -netns "$1" -batch - << END
link set lo up
address add $2/24 dev eth0
link set eth0 up
route add default via 10.0.0.1
END
    start "$1" nsenter "--net=/run/netns/$1" unshare --mount --uts sh -ec '
        hostname $0
        for folder in /run /var/lib /var/log; do
            mkdir -p $0$folder
            mount --bind --make-shared $0$folder $folder
        done
        echo running
        exec sleep infinity' "$1"
    see "$1 is up" grep running "$1.log"
}

network() {
    local number
    ip link set lo up
    ip link add switch address 02:00:00:00:00:01 up type bridge
    ip address add 10.0.0.1/24 dev switch
    echo 0 > /proc/sys/net/ipv4/ip_forward
    host n1 10.0.0.21
    host n2 10.0.0.22
    host machine 10.0.0.5
    for number in 1 2; do
        ip route add "10.244.$number.0/24" via "10.0.0.2$number"
        at "n$((3 - number))" ip route add "10.244.$number.0/24" via "10.0.0.2$number"
    done
    ip route add 10.96.0.0/12 via 10.0.0.21
}

control_plane() {
    cat > kubeadm.yml << END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 10.0.0.1}
nodeRegistration: {name: control, criSocket: "unix:///run/containerd/containerd.sock"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: $(kubeadm version --output short)
certificatesDir: $run/pki
encryptionAlgorithm: ECDSA-P256
END
    kubeadm init phase certs all --config kubeadm.yml > /dev/null
    kubeadm init phase kubeconfig all --config kubeadm.yml --kubeconfig-dir . > /dev/null
    start etcd etcd --data-dir etcd --unsafe-no-fsync --heartbeat-interval 500 --election-timeout 2500
    start apiserver kube-apiserver --advertise-address 10.0.0.1 --etcd-servers http://127.0.0.1:2379 \
        --service-cluster-ip-range 10.96.0.0/12 --authorization-mode Node,RBAC \
        --enable-priority-and-fairness=false \
        --client-ca-file pki/ca.crt --kubelet-preferred-address-types InternalIP \
        --tls-cert-file pki/apiserver.crt --tls-private-key-file pki/apiserver.key \
        --kubelet-client-certificate pki/apiserver-kubelet-client.crt \
        --kubelet-client-key pki/apiserver-kubelet-client.key \
        --service-account-issuer https://kubernetes.default.svc.cluster.local \
        --service-account-key-file pki/sa.pub --service-account-signing-key-file pki/sa.key
    see "the API server answers" kubectl get --raw /readyz
    kubectl create clusterrolebinding admins --clusterrole cluster-admin --group kubeadm:cluster-admins
    start controllers kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false \
        --secure-port 0 --root-ca-file pki/ca.crt --service-account-private-key-file pki/sa.key \
        --node-monitor-grace-period 90s --flex-volume-plugin-dir /run/flex
    start scheduler kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
}

nodes() {
    kubeadm init phase addon coredns --config kubeadm.yml --kubeconfig "$KUBECONFIG"
    set_corefile
    kubectl --namespace kube-system scale deployment/coredns --replicas 1
    kubectl --namespace kube-system set image deployment/coredns "coredns=$coredns"
    at n1 bash "$here/node.sh" 1
    at n2 bash "$here/node.sh" 2
    see "the nodes are ready" kubectl wait node/n1 node/n2 --for condition=Ready
    see "DNS answers" ready --namespace kube-system deployment/coredns
}

# The kubelet deletes a pod's logs with the pod.
keep_logs() {
    mkdir pods
    while sleep 3; do cp -aln n?/var/log/pods/. pods || true; done
}

isolate
network
control_plane
nodes
start keep-logs keep_logs
for each; do
    bash -euo pipefail -c 'source "$0/common.sh"; source "$0/scenarios/$1.sh"' "$here" "$each" && continue
    kubectl get pods --all-namespaces --output wide
    kubectl get events --all-namespaces --field-selector type=Warning | tail -n 30
    fail "$each; the logs are in $run"
done
