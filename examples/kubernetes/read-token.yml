# A patch for kustomization.yml: read.token of the Secret gossip-tokens lets a pod read, but not write.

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
            - {name: GOSSIP_HTTP_READ_TOKEN_FILE, value: "/etc/gossip/tokens/read.token"}
