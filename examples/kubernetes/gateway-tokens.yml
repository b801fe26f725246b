# A patch for kustomization.yml: tokens for the gateway and the service of gateway.yml.
# This list replaces that of agents-for-pods.yml.

apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: gossip
spec:
  template:
    spec:
      containers:
        - name: agent
          env:
            - name: GOSSIP_HTTP_SERVICE_TOKEN_FILE
              value: "web=/etc/gossip/tokens/web.token,\
                api=/etc/gossip/tokens/api.token,\
                mesh-gateway=/etc/gossip/tokens/gateway.token"
