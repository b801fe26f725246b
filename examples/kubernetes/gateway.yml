# A gateway on each node, and pods that machines call through it as the service `api`.
# docs/kubernetes.md explains each part.

apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: gossip-gateway
spec:
  selector:
    matchLabels: {app: gossip-gateway}
  template:
    metadata:
      labels: {app: gossip-gateway}
    spec:
      hostNetwork: true               # machines reach a node, and the node reaches all pods
      nodeSelector: {kubernetes.io/os: linux}
      securityContext: {runAsNonRoot: true, fsGroup: 10001}
      containers:
        - name: gateway
          image: gossip:latest
          imagePullPolicy: IfNotPresent
          command: [gossip, connect, --gateway, --listen, "$(HOST_IP):8443",
                    --token-file, /etc/gossip/gateway.token,
                    --allow-network, 10.244.0.0/16]         # the network of your pods
          env:
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
          readinessProbe:
            tcpSocket: {port: 8443}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: token, mountPath: /etc/gossip, readOnly: true}
      volumes:
        - name: token
          secret:
            secretName: gossip-tokens
            defaultMode: 0440
            items: [{key: gateway.token, path: gateway.token}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: api
spec:
  replicas: 2
  selector:
    matchLabels: {app: api}
  template:
    metadata:
      labels: {app: api}
    spec:
      securityContext: {fsGroup: 10001}
      initContainers:
        - name: connect
          image: gossip:latest
          imagePullPolicy: IfNotPresent
          restartPolicy: Always       # a sidecar: it starts before the program, and ends after it
          command: [gossip, connect, api, --local, "8080", --listen, "$(POD_IP):21000",
                    --http, "$(HOST_IP):8500", --token-file, /etc/gossip/api.token]
          env:
            - {name: HOST_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          startupProbe:
            tcpSocket: {port: 21000}
            periodSeconds: 2
            failureThreshold: 60
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: token, mountPath: /etc/gossip, readOnly: true}
            - {name: scratch, mountPath: /tmp}      # OpenSSL reads its key from a file
      containers:
        - name: api
          image: busybox:1.37         # your program, on loopback so that no caller avoids the proxy
          command: [sh, -c, "trap exit TERM; cd /tmp; echo pod > index.html; httpd -f -p 127.0.0.1:8080 & wait"]
          lifecycle:                  # serve until the pool knows the new pod
            preStop:
              exec: {command: [sleep, "5"]}
      volumes:
        - name: token
          secret:
            secretName: gossip-tokens
            defaultMode: 0440
            items: [{key: api.token, path: api.token}]
        - name: scratch
          emptyDir: {medium: Memory}
