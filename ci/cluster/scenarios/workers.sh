# workers.yml: README's service keeps its counts, and answers each request.

counts() { exec python "$here/count_views.py" "$service"; }
dns() { kubectl --namespace kube-system scale deployment/coredns --replicas "$1"; }
logged() { cat n?/var/log/pods/views_*/*/*.log | grep "$1"; }
field() { kubectl get deployment/views --output "jsonpath=$1"; }

settle() {
    ready deployment/views
    see "three pods remain" has_pods views 3
}

rollout() {
    kubectl rollout restart deployment/views
    settle
}

rollout_without_dns() {
    dns 0
    kubectl --namespace kube-system wait pods --selector k8s-app=kube-dns --for delete --timeout 120s
    kubectl rollout restart deployment/views
    see "the new pod says why it waits" logged "until the name server answers"
    sleep 50                          # the outage lasts longer than GOSSIP_SEED_WAIT
    [ "$(field '{.status.updatedReplicas} {.status.readyReplicas}')" = "1 3" ] ||
        fail "the rollout has gone on without DNS"
    dns 1
    settle
}

drain() {
    [ "$(kubectl get pods --output 'jsonpath={..nodeName}')" = "n2 n2 n2" ] || fail "a pod is on n1"
    kubectl drain n2 --timeout 300s > drain.log 2>&1
    grep --quiet "disruption budget" drain.log || fail "the budget has delayed no eviction"
    settle
}

use_namespace views
kubectl apply --filename "$examples/workers.yml"
settle
service=$(kubectl get service views --output 'jsonpath={.spec.clusterIP}')
see "the Service answers" curl --fail --max-time 5 "http://$service/docs"
checked "a rollout" counts rollout
kubectl cordon n1                     # so the drain hits all pods, and the DNS server
checked "a rollout without DNS" counts rollout_without_dns
kubectl uncordon n1
checked "a drain" counts drain
kubectl uncordon n2
kubectl delete namespace views --wait=false
