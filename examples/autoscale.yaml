# Adds members while the read load is high. It requires metrics-server. Set maxVoters: 3 in the
# FaunaCluster so that the new members are read replicas, because more voters slow down writes.
# Request one core for each member. More members do not help a leader that is busy with writes, so
# the target is an average that the leader's one core cannot reach alone.
# A new member must copy all the data, so this autoscaler scales slowly.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: orders
spec:
  scaleTargetRef: {apiVersion: fauna.dev/v1beta1, kind: FaunaCluster, name: orders}
  minReplicas: 3              # at least 3, because a cluster cannot have two members
  maxReplicas: 9
  metrics:
    - type: Resource
      resource: {name: cpu, target: {type: AverageValue, averageValue: 750m}}
  behavior:
    scaleUp:
      policies: [{type: Pods, value: 1, periodSeconds: 300}]
    scaleDown:
      stabilizationWindowSeconds: 3600
      policies: [{type: Pods, value: 1, periodSeconds: 1800}]
