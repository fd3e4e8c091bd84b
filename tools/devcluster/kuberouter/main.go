// kube-router's network policy controller, which enforces NetworkPolicies on one node.
//
// The complete program also contains BGP and IPVS, and takes much longer to compile. This version
// has known vulnerabilities, so use it only in tests.
package main

import (
	"log"
	"os"
	"sync"

	"github.com/cloudnativelabs/kube-router/v2/pkg/controllers/netpol"
	"github.com/cloudnativelabs/kube-router/v2/pkg/healthcheck"
	"github.com/cloudnativelabs/kube-router/v2/pkg/options"
	core "k8s.io/client-go/informers/core/v1"
	networking "k8s.io/client-go/informers/networking/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
)

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: kube-router KUBECONFIG NODE SERVICE_CIDR")
	}
	enforcePolicies(os.Args[1], os.Args[2], os.Args[3])
}

func enforcePolicies(kubeconfig, node, serviceRange string) {
	client := must(kubernetes.NewForConfig(must(clientcmd.BuildConfigFromFlags("", kubeconfig))))
	byNamespace := cache.Indexers{cache.NamespaceIndex: cache.MetaNamespaceIndexFunc}
	pods := core.NewPodInformer(client, "", 0, byNamespace)
	namespaces := core.NewNamespaceInformer(client, 0, nil)
	policies := networking.NewNetworkPolicyInformer(client, "", 0, byNamespace)
	for _, informer := range []cache.SharedIndexInformer{pods, namespaces, policies} {
		go informer.Run(nil)
		cache.WaitForCacheSync(nil, informer.HasSynced)
	}

	config := options.NewKubeRouterConfig()
	config.EnableIPv4 = true
	config.HostnameOverride = node
	config.ClusterIPCIDRs = []string{serviceRange}
	tables, sets, err := netpol.NewIPTablesHandlers(config)
	check(err)
	firewall := must(netpol.NewNetworkPolicyController(
		client, config, pods, policies, namespaces, &sync.Mutex{}, tables, sets))
	must(pods.AddEventHandler(firewall.PodEventHandler))
	must(namespaces.AddEventHandler(firewall.NamespaceEventHandler))
	must(policies.AddEventHandler(firewall.NetworkPolicyEventHandler))

	heartbeats := make(chan *healthcheck.ControllerHeartbeat)
	var running sync.WaitGroup
	running.Add(1)
	go firewall.Run(heartbeats, nil, &running)
	for range heartbeats {
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
