# controller.yml: the Raft group keeps each acknowledged write through a rollout.

# A volume that either node can attach.
volume() {
    mkdir "$1"
    kubectl apply --filename - << END
apiVersion: v1
kind: PersistentVolume
metadata: {name: $1}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  local: {path: $run/$1}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]
END
}

writes() {
    exec_at n1 env GOSSIP_BIND=10.244.1.1 GOSSIP_KEY_FILE=controller.key \
        "GOSSIP_SEEDS=$(kubectl get pods --output 'jsonpath={..podIP}')" \
        python "$here/write_keys.py" raft-client
}

rollout() {
    kubectl rollout restart statefulset/controller
    ready statefulset/controller
}

runs_job() { kubectl logs --selector app=controller --since 5s | grep " done"; }

use_namespace controller
for each in 0 1 2; do volume volume-$each; done
kubectl apply --filename "$examples/controller.yml"
see "each pod knows the leader" ready statefulset/controller
see "the job runs" runs_job
checked "a rollout of the controller" writes rollout
see "the job runs again" runs_job
[ "$(kubectl get pods --output 'jsonpath={..restartCount}')" = "0 0 0" ] || fail "a pod has crashed"
kubectl delete namespace controller --wait=false
