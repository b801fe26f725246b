# A patch for kustomization.yml: the agents read their keys from the Raft group of the machines.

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
            - {name: GOSSIP_RAFT, value: "/var/lib/gossip/raft"}
            - {name: GOSSIP_RAFT_PORT, value: "8300"}
            - {name: GOSSIP_RAFT_VOTER, value: "false"}     # a voter needs a folder that lasts
          volumeMounts:
            - {name: raft, mountPath: /var/lib/gossip}
      volumes:
        - name: raft
          emptyDir: {}
