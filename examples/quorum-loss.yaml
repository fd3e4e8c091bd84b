# Recovers from the permanent loss of a majority, using the member with the most complete log. It is
# refused while the cluster has a leader. See docs/how-to/quorum-loss.md. Set clusterUID to the output of:
#   kubectl get faunacluster orders -o jsonpath='{.metadata.uid}'
apiVersion: fauna.dev/v1alpha1
kind: FaunaRestore
metadata:
  name: orders-recovery
spec:
  source:
    survivingMember: {auto: true}
  target:
    inPlace: {clusterName: orders}
  confirm:
    clusterUID: 00000000-0000-0000-0000-000000000000
    acceptDataLoss: true
