package kubernetes

import (
	"bytes"
	cryptorand "crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const kubeconfig = `{"apiVersion": "v1", "kind": "Config", "current-context": "test",
"clusters": [{"name": "test", "cluster": {"server": %q, "certificate-authority": "certs/apiserver.crt"}}],
"users": [{"name": "test", "user": {"token": %q}}],
"contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}`

// nodes is the number of Node objects, and so the greatest number of pods in a release.
const nodes = 4

// controlPlane is Kubernetes without a scheduler and without kubelets.
type controlPlane struct {
	home
	url, token string
	client     *http.Client
}

func startControlPlane(t *testing.T) *controlPlane {
	need(t, "etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "helm")
	api, etcd, etcdPeer := freeAddr(t), "http://"+freeAddr(t), "http://"+freeAddr(t)
	p := &controlPlane{home: home(t.TempDir()), url: "https://" + api, token: cryptorand.Text()}
	key, err := rsa.GenerateKey(cryptorand.Reader, 2048)
	must(t, err)
	for name, data := range map[string][]byte{
		"kubeconfig":   fmt.Appendf(nil, kubeconfig, p.url, p.token),
		"tokens.csv":   []byte(p.token + ",test,test,system:masters\n"),
		"accounts.key": pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}),
	} {
		must(t, os.WriteFile(p.path(name), data, 0o600))
	}
	spawn(t, "etcd", "--data-dir="+p.path("etcd"), "--unsafe-no-fsync", "--listen-client-urls="+etcd,
		"--advertise-client-urls="+etcd, "--listen-peer-urls="+etcdPeer, "--initial-advertise-peer-urls="+etcdPeer,
		"--initial-cluster=default="+etcdPeer, "--heartbeat-interval=20", "--election-timeout=100")
	host, port, _ := net.SplitHostPort(api)
	spawn(t, "kube-apiserver", "--etcd-servers="+etcd, "--bind-address="+host, "--advertise-address="+host,
		"--secure-port="+port, "--endpoint-reconciler-type=none", "--cert-dir="+p.path("certs"),
		"--token-auth-file="+p.path("tokens.csv"), "--authorization-mode=AlwaysAllow", "--anonymous-auth=false",
		"--service-cluster-ip-range=192.0.2.0/24", "--service-account-issuer=test",
		"--service-account-key-file="+p.path("accounts.key"), "--service-account-signing-key-file="+p.path("accounts.key"),
		"--disable-admission-plugins=ServiceAccount", "--feature-gates=PodTopologyLabelsAdmission=true")
	await(t, "the API server is ready", p.connect)
	spawn(t, "kube-controller-manager", "--kubeconfig="+p.path("kubeconfig"), "--secure-port=0",
		"--leader-elect=false", "--controllers=statefulset,disruption,endpointslice,garbagecollector")
	for i := range nodes {
		must(t, p.call("POST", "/api/v1/nodes", fmt.Sprintf(`{"metadata": {"name": "node-%d"}}`, i), nil))
	}
	return p
}

func freeAddr(t *testing.T) string {
	addr, err := harness.FreeAddr()
	must(t, err)
	return addr
}

func spawn(t *testing.T, program string, args ...string) {
	process, err := harness.Launch{Binary: program, Args: args}.Spawn()
	must(t, err)
	t.Cleanup(func() {
		select {
		case <-process.Exited():
			t.Errorf("%s has exited:\n%s", program, process.Logs())
		default:
			process.Kill()
		}
	})
}

// connect trusts the certificate that the API server writes when it starts.
func (p *controlPlane) connect() error {
	roots, err := readRoots(p.path("certs/apiserver.crt"))
	if err != nil {
		return err
	}
	if p.client != nil {
		p.client.CloseIdleConnections()
	}
	p.client = &http.Client{
		Timeout: testenv.Patience, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}},
	}
	return p.call("GET", "/readyz", "", nil)
}

func readRoots(path string) (*x509.CertPool, error) {
	text, err := os.ReadFile(path)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(text)
	return roots, err
}

// call sends a request to the API server, and decodes the response into result unless that is nil.
func (p *controlPlane) call(method, path, body string, result any) error {
	req, err := http.NewRequest(method, p.url+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+p.token)
	req.Header.Set("Content-Type", "application/json")
	if method == "PATCH" {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := p.client.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return err
	case resp.StatusCode >= 300:
		return fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, bytes.TrimSpace(data))
	case result == nil:
		return nil
	}
	return json.Unmarshal(data, result)
}

func (p *controlPlane) addNamespace(t *testing.T, name string) {
	must(t, p.call("POST", "/api/v1/namespaces", fmt.Sprintf(`{"metadata": {"name": %q}}`, name), nil))
	p.restrict(t, name)
}

// restrict makes the API server refuse the pods that violate the strictest Pod Security Standard.
func (p *controlPlane) restrict(t *testing.T, namespace string) {
	must(t, p.call("PATCH", "/api/v1/namespaces/"+namespace, `{"metadata": {"labels": {
		"pod-security.kubernetes.io/enforce": "restricted", "pod-security.kubernetes.io/warn": "restricted"}}}`, nil))
}

// The types below have the fields of Kubernetes' objects that the tests read.

type list[T any] struct{ Items []T }

type metadata struct {
	Name, UID, DeletionTimestamp string
	Labels                       map[string]string
}

type pod struct {
	Metadata metadata
	Spec     struct {
		NodeName        string
		SecurityContext struct{ RunAsUser, RunAsGroup, FSGroup int }
		InitContainers  []containerSpec
		Containers      [1]containerSpec
		Volumes         []volume
	}
}

type containerSpec struct {
	Args []string
	Env  []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	Ports                         []containerPort
	LivenessProbe, ReadinessProbe probe
	VolumeMounts                  []struct{ Name, MountPath string }
}

type containerPort struct {
	Name          string
	ContainerPort int
}

type probe struct {
	HTTPGet                                         struct{ Path, Port, Scheme string }
	PeriodSeconds, TimeoutSeconds, FailureThreshold int
}

func (p probe) period() time.Duration { return time.Duration(p.PeriodSeconds) * time.Second }

type volume struct {
	Name   string
	Secret *struct {
		SecretName  string
		DefaultMode os.FileMode
		Items       []secretItem
	}
	ConfigMap             *struct{ Name string }
	PersistentVolumeClaim *struct{ ClaimName string }
}

type secretItem struct{ Key, Path string }

type service struct {
	Metadata metadata
	Spec     struct {
		ClusterIP string
		Ports     []servicePort
	}
}

type servicePort struct {
	Name           string
	Port, NodePort int
}

type endpointSlice struct {
	Metadata  metadata
	Ports     []servicePort
	Endpoints []struct {
		Addresses  [1]string
		Hostname   string
		Conditions struct{ Ready bool }
	}
}
