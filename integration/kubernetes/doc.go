// Package kubernetes tests the Helm chart and the Compose file in packaging.
//
// The tests run a real control plane on loopback: etcd, kube-apiserver and kube-controller-manager.
// Helm installs the chart there, and Kubernetes' own controllers create the pods, roll them, keep
// the disruption budget and select the Services' endpoints.
//
// The tests replace the parts of Kubernetes that need a container runtime. Their kubelet runs each
// pod's broker in a network namespace and a chroot that has only what the image and the pod's
// volumes provide. It takes the arguments, the environment, the user and the probes from the pod.
// A hosts file stands in for DNS, and the clients' dialer for kube-proxy.
//
// `PATH=$(.ci/kubernetes):$PATH` provides Helm and the programs, with micromamba. The tests that
// start brokers need Linux and root.
package kubernetes
