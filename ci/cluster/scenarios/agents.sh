# docs/kubernetes.md, and "In Kubernetes" of docs/mesh.md.

fetch() { at machine curl --fail --silent --max-time 10 "$@"; }
put() { fetch --request PUT --data "$2" "http://127.0.0.1:8500/v1/$1" | grep --quiet true; }
lookup() { at machine dig @127.0.0.1 -p 8600 +short web.service.consul "$1" | sed -n 1p; }
web() { fetch "http://$(lookup A):$(lookup SRV | cut -d ' ' -f 3)/"; }
in_pod() { kubectl exec "$1" --container web -- busybox timeout 10 wget -O - "${@:2}"; }
is_locked() { { at n1 gossip members 2>&1 || true; } | grep -- --rpc-auth-file; }

secret() {
    kubectl create secret generic gossip --from-file "gossip.key=$1" --dry-run=client --output yaml |
        kubectl apply --filename -
}

machine_agent() {
    start machine-agent exec_at machine gossip agent --bind 10.0.0.5 --rpc-addr 127.0.0.1:7373 \
        --config-file db.json --data-dir off "$@"
}

# rollout WORKLOAD REQUEST WHAT: the machine makes the request all the time, while pods are replaced.
rollout() {
    local waiting count=0
    kubectl rollout restart "$1"
    # Old pods, and the records of an old agent, go up to ten seconds after the rollout.
    { ready "$1" && sleep 12; } &
    waiting=$!
    while kill -0 $waiting 2> /dev/null; do
        "$2" > /dev/null || fail "$3"
        count=$((count + 1))
        sleep 0.2
    done
    wait $waiting
    ok "$3: $count requests"
}

agent_of_n1() {
    kubectl get pods --selector app=gossip --field-selector spec.nodeName=n1 \
        --output "jsonpath={.items[0].status.containerStatuses[?(@.name=='agent')].$1}"
}
restarted() { [ "$(agent_of_n1 restartCount)" = "$1" ]; }

discovery() {
    echo '{"service": {"name": "db", "port": 5432}}' > db.json
    echo database > index.html
    start database exec_at machine busybox httpd -f -p 5432
    machine_agent --key-file first.key
    secret first.key
    kubectl create secret generic gossip-rpc --from-literal "rpc.key=$(gossip keygen)"
    kubectl create service clusterip gossip-raft --tcp 8300     # each pod gets GOSSIP_RAFT_PORT
    kubectl apply --filename "$examples/gossip.yml" --filename "$examples/web.yml"
    see "the agents are ready" ready daemonset/gossip
    see "a command in the pod has the key" kubectl exec daemonset/gossip -c agent -- gossip members
    see "a user of the node has not" is_locked
    set_corefile "consul:53 {\nforward . $(kubectl get service gossip-dns --output 'jsonpath={.spec.clusterIP}')\n}\n"
    kubectl --namespace kube-system rollout restart deployment/coredns
    ready deployment/site
    see "a pod calls the database" in_pod deployment/site http://db.service.consul:5432/
    see "the machine finds and calls a pod" web
    rollout deployment/site web "no request fails in a rollout of the pods"
    at machine gossip keys rotate second.key
    secret second.key
    rollout daemonset/gossip web "no request fails in a rollout of the agents, with a new key"
    see "no probe has ended a healthy agent" restarted 0
    at n1 ctr --namespace k8s.io tasks kill --all --signal SIGSTOP "$(agent_of_n1 containerID | cut -d / -f 3)"
    see "the liveness probe ends a frozen agent" restarted 1
    see "the machine finds the pods again" web
}

# apply_with PATCH...: turns these lines of kustomization.yml on, in a copy, and applies it.
apply_with() {
    local each
    for each; do sed -i "s/# - path: $each/- path: $each/" manifests/kustomization.yml; done
    kubectl apply --kustomize manifests
    see "the agents run with kustomization.yml $*" ready daemonset/gossip
}

rule() { put "connect/intentions/exact?source=web&destination=db" "{\"Action\": \"$1\"}"; }
call() { in_pod deployment/web http://127.0.0.1:5432/; }
refused() { ! call; }

calls_from_pods() {
    start proxy-of-db exec_at machine gossip connect db --local 5432
    kubectl create secret generic gossip-tokens --from-file={http,web,read,api,gateway}.token
    rule allow
    apply_with
    kubectl apply --filename "$examples/calls.yml"
    see "a pod calls the database by mutual TLS" call
    rule deny
    see "a rule ends that" refused
    rule allow
    apply_with read-token.yml gateway-tokens.yml
    see "the pod calls the database after a further apply" call
}

api() { fetch http://127.0.0.1:9000/ "$@"; }

calls_into_pods() {
    kubectl apply --filename "$examples/gateway.yml"
    ready daemonset/gossip-gateway
    ready deployment/api
    put "connect/intentions/exact?source=billing&destination=api" '{"Action": "allow"}'
    start proxy-of-billing exec_at machine gossip connect billing --upstream api:9000
    see "the machine calls pods through a gateway" api
    see "a call does not wait for the pods' addresses" api --max-time 0.24
    rollout deployment/api api "no call fails in a rollout of the called pods"
    kubectl delete --filename "$examples/gateway.yml" --wait=false
}

color() { in_pod deployment/site --header "X-Consul-Token: $(< read.token)" "$color?raw" | grep "$1"; }
cannot_write() {
    curl --silent --request PUT --header "X-Consul-Token: $(< read.token)" --write-out '%{http_code}' \
        "$color" | grep '403$'
}

configuration() {
    color=http://10.0.0.22:8500/v1/kv/config/color
    put kv/config/color blue
    see "a pod reads the machine's configuration" color blue
    see "its token cannot write" cannot_write
    kill "$(< machine-agent.pid)"
    wait "$(< machine-agent.pid)"
    machine_agent --key-file second.key --join 10.0.0.21 --raft raft --raft-expect 1
    see "the machine has Raft" put kv/config/color green
    apply_with raft-client.yml
    see "a pod reads the configuration in Raft" color green
    see "its token cannot write there" cannot_write
}

cp -r "$examples" manifests
for each in {first,second}.key {http,web,read,api,gateway}.token; do
    (umask 077; gossip keygen > $each)
done
discovery
calls_from_pods
calls_into_pods
configuration
