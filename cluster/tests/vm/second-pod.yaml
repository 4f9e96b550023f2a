# For the node that `second-kubelet` starts, which has no pod network.
apiVersion: v1
kind: Pod
metadata: {name: sliced}
spec:
  nodeName: second
  hostNetwork: true
  tolerations: [{operator: Exists}]
  terminationGracePeriodSeconds: 1
  containers:
  - name: sliced
    image: localhost/imported:1
    command: [sleep, "88888"]
    resources: {requests: {memory: 32Mi}, limits: {memory: 64Mi}}
