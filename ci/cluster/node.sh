# node.sh NUMBER: makes the host nNUMBER a node of the cluster. It runs on that host.
set -euo pipefail
source "$(dirname "$0")/common.sh"
name=n$1
cd "$run/$name"

mkdir cni
cat > cni/pods.conflist << END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [
  {"type": "bridge", "isDefaultGateway": true, "hairpinMode": true,
   "ipam": {"type": "host-local", "subnet": "10.244.$1.0/24"}}]}
END
cat > containerd.toml << END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "busybox:1.37"
restrict_oom_score_adj = true
cni = {bin_dir = "/usr/lib/cni", conf_dir = "$PWD/cni"}
END
cat > kubelet.yml << END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {x509: {clientCAFile: $run/pki/ca.crt}}
cgroupRoot: /$name
failCgroupV1: false
failSwapOn: false
oomScoreAdj: 0
clusterDNS: [10.96.0.10]
clusterDomain: cluster.local
volumePluginDir: /run/flex
nodeLeaseDurationSeconds: 80
localStorageCapacityIsolation: false
evictionHard: {nodefs.available: 1%, imagefs.available: 1%}
imageGCHighThresholdPercent: 100
END

iptables -t nat -A POSTROUTING -s 10.244.0.0/16 ! -d 10.244.0.0/16 -j MASQUERADE
for each in $controllers; do make_cgroup "/sys/fs/cgroup/$each/$name"; done
echo 4096 > "/sys/fs/cgroup/cpu/$name/cpu.shares"
start "containerd-$name" containerd --config containerd.toml
for each in "$work"/images/*.tar; do
    see "$name has ${each##*/}" ctr --namespace k8s.io images import "$each"
done
start "kubelet-$name" kubelet --config kubelet.yml --kubeconfig "$KUBECONFIG" --node-ip "10.0.0.2$1" \
    --housekeeping-interval 60s
# The options for conntrack leave the settings of the whole machine as they are.
start "proxy-$name" kube-proxy --kubeconfig "$KUBECONFIG" --cluster-cidr 10.244.0.0/16 \
    --oom-score-adj 0 --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 \
    --conntrack-tcp-timeout-close-wait 0
