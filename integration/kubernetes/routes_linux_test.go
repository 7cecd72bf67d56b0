package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
)

// externalHost stands for a name of the Kubernetes nodes.
const externalHost = "kafka.example.com"

// syncRoutes does the work of DNS and kube-proxy, from the Services and their ready endpoints. Go caches
// the hosts file for 5 s, so brokers see stale names after a pod has moved, as they do in Kubernetes.
func (k *kubelet) syncRoutes() error {
	var services list[service]
	var endpoints list[endpointSlice]
	err := errors.Join(k.plane.call("GET", k.path("services"), "", &services),
		k.plane.call("GET", "/apis/discovery.k8s.io/v1/namespaces/"+k.namespace+"/endpointslices", "", &endpoints))
	routes, hosts := map[string]string{}, []string(nil)
	for _, s := range services.Items {
		for _, slice := range endpoints.Items {
			if slice.Metadata.Labels["kubernetes.io/service-name"] == s.Metadata.Name {
				hosts = append(hosts, addRoutes(routes, s, slice, k.namespace)...)
			}
		}
	}
	slices.Sort(hosts)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.routes = routes
	if k.hosts == strings.Join(hosts, "") {
		return err
	}
	k.hosts = strings.Join(hosts, "")
	for _, r := range k.pods {
		err = errors.Join(err, r.write("/etc/hosts", []byte(k.hosts), 0o644, 0))
	}
	return err
}

// addRoutes adds the addresses of a Service to routes, and returns its lines of the hosts file.
func addRoutes(routes map[string]string, s service, slice endpointSlice, namespace string) (hosts []string) {
	for _, e := range slice.Endpoints {
		if !e.Conditions.Ready {
			continue
		}
		name := s.Metadata.Name + "." + namespace + ".svc.cluster.local"
		if s.Spec.ClusterIP == "None" {
			name = e.Hostname + "." + name
			hosts = append(hosts, e.Addresses[0]+" "+name+"\n")
		}
		for _, target := range slice.Ports {
			port := s.Spec.Ports[slices.IndexFunc(s.Spec.Ports, func(p servicePort) bool { return p.Name == target.Name })]
			addr := fmt.Sprintf("%s:%d", e.Addresses[0], target.Port)
			routes[fmt.Sprintf("%s:%d", name, port.Port)] = addr
			if port.NodePort != 0 {
				routes[fmt.Sprintf("%s:%d", externalHost, port.NodePort)] = addr
			}
		}
	}
	return hosts
}

// dial connects a client to the pod behind addr. A client outside reaches only node ports, and a client
// inside only the names of Services and pods.
func (k *kubelet) dial(ctx context.Context, addr string, isOutside bool) (net.Conn, error) {
	var target string
	k.locked(func() { target = k.routes[addr] })
	if target == "" || isOutside != strings.HasPrefix(addr, externalHost) {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Name: addr, Err: "no such host"}}
	}
	return new(net.Dialer).DialContext(ctx, "tcp", target)
}
