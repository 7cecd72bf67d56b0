package kubernetes

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// syncInterval is how often the kubelet reads the pods and the endpoints.
const syncInterval = 200 * time.Millisecond

// kubelet runs the pods of one Kubernetes namespace. It does not restart a container that has exited.
type kubelet struct {
	t         *testing.T
	plane     *controlPlane
	namespace string
	network   *harness.Network
	dir       string
	workers   sync.WaitGroup

	mu       sync.Mutex
	pods     []*runningPod     // all that have started, the oldest first
	free     []int32           // the unused hosts of network, the last freed first
	hosts    string            // the content of /etc/hosts
	routes   map[string]string // maps the addresses that clients dial to those of pods
	backups  string            // if set, the directory whose content a pod finds in the volume of the backups
	starting func(*runningPod) // if not nil, is called with mu held before each container starts
	passing  func(*runningPod) // if not nil, is called before a pod is reported as ready
}

// runningPod is a pod with its container. The kubelet's mutex guards the flags.
type runningPod struct {
	pod
	container
	host    int32
	ip      string
	args    []string
	process *harness.Process

	isReady, wasReady, isDeleted bool
}

func startKubelet(t *testing.T, p *controlPlane, namespace string) *kubelet {
	k := &kubelet{t: t, plane: p, namespace: namespace, network: harness.NewNetwork(t, nodes+1), dir: t.TempDir()}
	_, err := buildImage()
	must(t, err)
	for host := range int32(nodes + 1) {
		k.free = append(k.free, host+1)
	}
	k.workers.Go(func() {
		for pause(t.Context(), syncInterval) {
			if err := errors.Join(k.syncPods(), k.syncRoutes()); err != nil {
				t.Errorf("kubelet: %v", err)
				return
			}
		}
	})
	t.Cleanup(func() {
		k.workers.Wait()
		for _, r := range k.pods {
			if t.Failed() {
				t.Logf("log of %s at %s:\n%s", r.Metadata.Name, r.ip, r.process.Logs())
			}
		}
	})
	return k
}

func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func (k *kubelet) path(resource string) string {
	return "/api/v1/namespaces/" + k.namespace + "/" + resource
}

func (k *kubelet) locked(do func()) {
	k.mu.Lock()
	defer k.mu.Unlock()
	do()
}

// newest returns a copy of the latest pod with a name. Its process is nil if there is none.
func (k *kubelet) newest(name string) (found runningPod) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, r := range k.pods {
		if r.Metadata.Name == name {
			found = *r
		}
	}
	return found
}

func (k *kubelet) syncPods() error {
	var all list[pod]
	err := k.plane.call("GET", k.path("pods"), "", &all)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range all.Items {
		i := slices.IndexFunc(k.pods, func(r *runningPod) bool { return r.Metadata.UID == p.Metadata.UID })
		switch {
		case p.Spec.NodeName == "":
			err = errors.Join(err, k.schedule(p))
		case i < 0:
			err = errors.Join(err, k.start(&runningPod{pod: p}))
		case p.Metadata.DeletionTimestamp != "":
			k.pods[i].isDeleted = true
		}
	}
	return err
}

// schedule puts pod N on node N in zone N. From version 1.35, Kubernetes adds that label by itself.
func (k *kubelet) schedule(p pod) error {
	return k.plane.call("POST", k.path("pods/"+p.Metadata.Name+"/binding"), fmt.Sprintf(
		`{"metadata": {"name": %q, "labels": {"topology.kubernetes.io/zone": "zone-%s"}}, "target": {"name": "node-%[2]s"}}`,
		p.Metadata.Name, p.Metadata.Labels["apps.kubernetes.io/pod-index"]), nil)
}

// takeHost gives a pod the address that another pod has left last, and never its own previous address.
func (k *kubelet) takeHost(r *runningPod) {
	var previous int32
	for _, old := range k.pods {
		if old.Metadata.Name == r.Metadata.Name {
			previous = old.host
		}
	}
	i := slices.IndexFunc(k.free, func(host int32) bool { return host != previous })
	r.host, r.ip = k.free[i], k.network.Host(k.free[i])
	k.free = slices.Delete(k.free, i, i+1)
}

// initialize gives a pod its address and its root directory, and runs its init containers.
func (k *kubelet) initialize(r *runningPod) error {
	k.takeHost(r)
	ids := r.Spec.SecurityContext
	r.container = container{ // The next pod with this name gets the same root, and so the same volume.
		root: filepath.Join(k.dir, r.Metadata.Name), namespace: k.network.Namespace(r.host),
		user: ids.RunAsUser, group: ids.RunAsGroup,
	}
	err := errors.Join(r.unpack(), r.write("/etc/hosts", []byte(k.hosts), 0o644, 0))
	for _, spec := range r.Spec.InitContainers {
		if err == nil {
			err = k.complete(r, spec)
		}
	}
	return err
}

// complete runs a container that must exit with code 0.
func (k *kubelet) complete(r *runningPod, spec containerSpec) error {
	r.expand(spec)
	if err := k.mountAll(r, spec); err != nil {
		return err
	}
	_, err := r.exec(append([]string{"/chronos"}, r.args...)...)
	return err
}

func (k *kubelet) start(r *runningPod) (err error) {
	if err := errors.Join(k.initialize(r), k.mountAll(r, r.Spec.Containers[0])); err != nil {
		return err
	}
	r.expand(r.Spec.Containers[0])
	if k.starting != nil {
		k.starting(r)
	}
	r.process, err = r.start(r.args...)
	if err != nil {
		return err
	}
	k.pods = append(k.pods, r)
	k.workers.Go(func() {
		defer r.process.Kill()
		if err := k.tend(r); err != nil {
			k.t.Errorf("%s: %v", r.Metadata.Name, err)
		}
	})
	return nil
}

// expand resolves a container's environment, and the references to it in the arguments.
func (r *runningPod) expand(spec containerSpec) {
	r.env, r.args = nil, nil
	fields := map[string]string{"metadata.name": r.Metadata.Name, "spec.nodeName": r.Spec.NodeName}
	for key, value := range r.Metadata.Labels {
		fields["metadata.labels['"+key+"']"] = value
	}
	var references []string
	for _, e := range spec.Env {
		value := strings.NewReplacer(references...).Replace(e.Value) + fields[e.ValueFrom.FieldRef.FieldPath]
		r.env, references = append(r.env, e.Name+"="+value), append(references, "$("+e.Name+")", value)
	}
	for _, arg := range spec.Args {
		r.args = append(r.args, strings.NewReplacer(references...).Replace(arg))
	}
}

func (k *kubelet) mountAll(r *runningPod, spec containerSpec) (err error) {
	group := r.Spec.SecurityContext.FSGroup
	for _, mount := range spec.VolumeMounts {
		var secret struct{ Data map[string][]byte }
		var config struct{ Data map[string]string }
		v := r.Spec.Volumes[slices.IndexFunc(r.Spec.Volumes, func(v volume) bool { return v.Name == mount.Name })]
		switch {
		case v.Secret != nil:
			err = errors.Join(err, k.plane.call("GET", k.path("secrets/"+v.Secret.SecretName), "", &secret))
		case v.ConfigMap != nil:
			err = errors.Join(err, k.plane.call("GET", k.path("configmaps/"+v.ConfigMap.Name), "", &config))
		case v.PersistentVolumeClaim != nil:
			err = errors.Join(err, r.mountVolume(mount.MountPath, group))
			if v.Name == "backups" && k.backups != "" {
				_, failed := k.plane.run("cp", "-a", k.backups+"/.", r.path(mount.MountPath))
				err = errors.Join(err, failed)
			}
		}
		for name, data := range secret.Data {
			if v.Secret.Items == nil || slices.Contains(v.Secret.Items, secretItem{name, name}) {
				err = errors.Join(err, r.write(mount.MountPath+"/"+name, data, v.Secret.DefaultMode, group))
			}
		}
		for name, text := range config.Data {
			err = errors.Join(err, r.write(mount.MountPath+"/"+name, []byte(text), 0o644, group))
		}
	}
	return err
}

// tend probes a pod and reports its status, until the pod is deleted or the test ends.
func (k *kubelet) tend(r *runningPod) error {
	readiness, failures := r.Spec.Containers[0].ReadinessProbe, 0
	err := k.report(r, false)
	for next := time.Now(); err == nil && pause(k.t.Context(), syncInterval/4); {
		// The exit code must be 0, but a process that has printed nothing may not handle signals yet.
		if k.newest(r.Metadata.Name).isDeleted && (r.process.Logs() != "" || r.hasExited()) {
			return k.terminate(r)
		}
		if time.Now().Before(next) {
			continue
		}
		next = time.Now().Add(readiness.period())
		failures++
		if r.probe(readiness) == nil {
			failures = 0
		}
		isReady := failures == 0 || r.isReady && failures < readiness.FailureThreshold && !r.hasExited()
		if isReady != r.isReady {
			err = k.report(r, isReady)
		}
	}
	return err
}

func (k *kubelet) report(r *runningPod, isReady bool) error {
	var passing func(*runningPod)
	k.locked(func() { passing = k.passing })
	if isReady && passing != nil {
		passing(r)
	}
	k.locked(func() { r.wasReady = r.wasReady || isReady })
	defer k.locked(func() { r.isReady = isReady }) // A test that sees the flag relies on the API server having it.
	return k.plane.call("PATCH", k.path("pods/"+r.Metadata.Name+"/status"), fmt.Sprintf(
		`{"status": {"phase": "Running", "podIP": %q, "podIPs": [{"ip": %[1]q}],
		"conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`,
		r.ip, map[bool]string{true: "True", false: "False"}[isReady], time.Now().UTC().Format(time.RFC3339)), nil)
}

func (k *kubelet) terminate(r *runningPod) (err error) {
	if !r.hasExited() {
		err = r.process.Stop()
	}
	k.locked(func() { r.isReady, k.free = false, slices.Insert(k.free, 0, r.host) })
	return errors.Join(err, k.plane.call("DELETE", k.path("pods/"+r.Metadata.Name+"?gracePeriodSeconds=0"), "", nil))
}

func (r *runningPod) hasExited() bool {
	select {
	case <-r.process.Exited():
		return true
	default:
		return false
	}
}

// probe runs an HTTP probe. Like Kubernetes, it has no credentials and verifies no certificate.
func (r *runningPod) probe(p probe) error {
	ports := r.Spec.Containers[0].Ports
	port := ports[slices.IndexFunc(ports, func(c containerPort) bool { return c.Name == p.HTTPGet.Port })]
	client := http.Client{Timeout: time.Duration(p.TimeoutSeconds) * time.Second, Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true,
	}}
	resp, err := client.Get(fmt.Sprintf("%s://%s:%d%s", p.HTTPGet.Scheme, r.ip, port.ContainerPort, p.HTTPGet.Path))
	if err != nil {
		return err
	}
	if _ = resp.Body.Close(); resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s of %s: %s", p.HTTPGet.Path, r.Metadata.Name, resp.Status)
	}
	return nil
}

// get probes another route than the pod's own probes do.
func (r *runningPod) get(path string) error {
	p := r.Spec.Containers[0].ReadinessProbe
	p.HTTPGet.Path = path
	return r.probe(p)
}
