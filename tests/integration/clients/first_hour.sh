#!/bin/bash
# A user's first steps with the installed commands, in the current folder: three members, the
# workload, a backup, a compaction and a restore. Usage: first_hour.sh HOST PORT
# The macOS job runs this too, so it must suit Bash 3.2 and the BSD tools.
set -euxo pipefail
host=$1 port=$2
trap 'kill $(jobs -p) 2>/dev/null || true; wait; tail -n 20 dev.log' EXIT

start() {
    : > dev.log
    faunadb dev --listen "$host:$port" "$@" >> dev.log 2>&1 &
    until grep -q 'is ready' dev.log; do kill -0 $!; sleep 0.5; done 2>/dev/null
}
expect() { test "$1" = "$(faunadb shell --endpoint "http://$host:$port" --secret secret "$2")"; }

start --members 3 --demo --data-dir cluster
expect 200000 'Set.sequence(0, 200000).fold("a".indexOfRegex("(a*)*")!, (sum, n) => sum + 1)' # in a query worker
faunadb workload run teams --endpoint "http://$host:$port" --secret secret --duration 2s --clients 2

# The last member is a follower, so these commands have to find the others.
admin=$host:$((port + 7))
faunadb volume compact --endpoint "https://$admin" --tls-dir cluster/tls/operator
faunadb status --endpoint "https://$admin" --tls-dir cluster/tls/operator > status.json
id=$(grep -m 1 '"cluster_id"' status.json | cut -d '"' -f 4)
faunadb backup create --members "$admin" --tls-dir cluster/tls/backup --cluster-id "$id" \
    --backup-id one --store "file://$PWD/store"
kill $!
wait $!

faunadb backup restore --from-cluster-id "$id" --store "file://$PWD/store" --backup-id one \
    --data-dir restored --cluster-id "$id" --incarnation 1 --member-id 1 --name "$host"
start --data-dir restored
expect 60 'Order.all().count()'

kubectl-fauna --help > /dev/null
kubectl_complete-fauna sta | grep status
