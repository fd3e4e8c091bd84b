#!/bin/sh
# A `docker` that starts nothing, with the responses that the real kind needs to create a cluster.
# It works in its own folder. `calls` lists its invocations, `nodes/NAME` has the arguments of each
# `docker run`, and `NAME.kubeadm` is the configuration that kind has written into that node.
cd "$(dirname "$0")" && mkdir -p nodes || exit
echo "$*" >> calls
for last; do :; done
case "$*" in
  -v) echo "Docker version 28.0.0" ;;
  info*ServerVersion*) echo 28.0.0 ;;
  info*) echo '{"CgroupVersion": "2"}' ;;
  network*) echo kind ;;
  ps*) ls nodes ;;
  run*) printf '%s\n' "$@" > "nodes/$3" ;;
  rm*) shift 3; cd nodes && rm "$@" ;;
  logs*) echo "Reached target Multi-User System" ;;
  inspect*kind.role*) sed -n 's/^io.x-k8s.kind.role=//p' "nodes/$last" ;;
  inspect*IPAddress*) echo "192.0.2.1," ;;
  inspect*desktop.docker.io*) echo ;;
  inspect*HostPort*) sed -n 's/^--publish=\(.*\):6443.*/\1/p' "nodes/$last" | tr : '\t' ;;
  exec*/kind/version) sed -n 's/^kindest.node:\(.*\)@.*/\1/p' "nodes/$3" ;;
  exec*"/dev/stdin /kind/kubeadm.conf") cat > "$4.kubeadm" ;;
  exec*"cat /etc/kubernetes/admin.conf") echo '{clusters: [{}], users: [{}], contexts: [{}]}' ;;
  exec*|start*|"inspect --type=image"*) ;;
  *) echo "unexpected call: docker $*" >&2; exit 1 ;;
esac
