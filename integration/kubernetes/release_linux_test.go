package kubernetes

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestKubernetes shares one control plane, whose start takes seconds, among its subtests.
func TestKubernetes(t *testing.T) {
	t.Parallel()
	p := startControlPlane(t)
	for name, test := range map[string]func(*testing.T, *controlPlane){
		"manifests": checkManifests, "secure": checkSecureRelease, "trial": checkTrialRelease,
		"strategy": checkUpdateStrategy,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, p)
		})
	}
}

const quickRetention = "--set config.retention-check-interval=1s"

// release is the chart's release chronosdb in a kubelet's namespace.
type release struct {
	*kubelet
	loads []*load
}

// checkSecureRelease follows docs/operate/kubernetes.md, while clients inside and outside produce.
func checkSecureRelease(t *testing.T, p *controlPlane) {
	r := release{kubelet: startKubelet(t, p, "chronos")}
	r.follow("# Create the certificates and the password.")
	r.follow("# Create the namespace and the Secrets.")
	p.restrict(t, r.namespace)
	r.follow("# Install the chart.", "--wait", quickRetention+" --set external.type=NodePort,external.host="+externalHost)
	r.awaitReady(3)
	password := r.createUser("billing")
	for topic, bootstrap := range map[string]string{
		"inside": "chronosdb.chronos.svc.cluster.local:9092", "outside": externalHost + ":30092",
	} {
		r.chronos("topic", "create", topic, "--partitions", "6")
		r.loads = append(r.loads, startLoad(t, topic, r.secureClient(bootstrap, "billing", password)...))
	}
	r.awaitProgress()
	r.checkSecureBackup()
	r.checkBudget()
	r.checkRollingUpdate()
	r.checkScaleUp()
	r.chronos("topic", "create", "wide", "--partitions", "24")
	r.loads = append(r.loads, startLoad(t, "wide", r.secureClient(externalHost+":30092", "billing", password)...))
	r.awaitLeader(3)
	r.awaitProgress()
	r.checkScaleDown()
	r.awaitProgress()
	r.chronos("cluster", "wait")
	for _, l := range r.loads {
		l.verify()
	}
	r.checkRecovery()
	r.compareRecords(r.loads[0].options)
}

// checkTrialRelease grows one broker without security into three, replaces all pods at once, and
// restores its backup.
func checkTrialRelease(t *testing.T, p *controlPlane) {
	r := release{kubelet: startKubelet(t, p, "trial")}
	p.addNamespace(t, r.namespace)
	r.follow("# Install one broker without security.", "-n chronos --create-namespace", "-n trial", "--wait", "")
	r.awaitReady(1)
	r.chronos("topic", "create", "orders", "--partitions", "6")
	l := startLoad(t, "orders", r.plainClient()...)
	r.loads = []*load{l}
	l.awaitProgress()
	first := r.pod(0)
	must(t, r.upgrade("replicas=3,backup.enabled=true,backup.location=/backups/production,backupStorage.claimName=a"))
	r.awaitReplaced(first)
	r.awaitReady(3)
	r.chronos("cluster", "wait")
	old := []runningPod{r.pod(0), r.pod(1), r.pod(2)}
	for _, one := range old {
		one.process.Kill()
	}
	must(t, p.call("DELETE", r.path("pods"), "", nil))
	r.awaitReplaced(old...)
	r.awaitReady(3)
	l.awaitProgress()
	l.verify()
	volume := r.checkRestore()
	checkStandby(t, p, volume, r.loads)
}

// follow runs a block of the manual.
func (r *release) follow(comment string, replacements ...string) {
	r.t.Helper()
	r.followPage("operate/kubernetes.md", comment, replacements...)
}

// operate runs a block of the page on operations.
func (r *release) operate(comment string, replacements ...string) {
	r.t.Helper()
	r.followPage(operationsPage, comment, replacements...)
}

func (r *release) followPage(page, comment string, replacements ...string) {
	r.t.Helper()
	script := harness.Snippet(r.t, page, "   "+comment,
		append(replacements, "packaging/helm/chronosdb", absolute(r.t, chart))...)
	_, err := r.plane.run("bash", "-euc", script)
	must(r.t, err)
}

func (r *release) upgrade(values string) error {
	_, err := r.plane.run("helm", "upgrade", "chronosdb", absolute(r.t, chart), "-n", r.namespace,
		"--reset-then-reuse-values", "--set", values)
	return err
}

func (r *release) pod(id int) runningPod { return r.newest(fmt.Sprint("chronosdb-", id)) }

// chronos runs a command in the first pod.
func (r *release) chronos(args ...string) string {
	r.t.Helper()
	first := r.pod(0)
	out, err := first.exec(append([]string{"/chronos"}, args...)...)
	must(r.t, err)
	return out
}

func (r *release) createUser(name string) (password string) {
	var user struct{ Password string }
	out := r.chronos("user", "create", name, "--write", "*", "--read", "*", "-o", "json")
	must(r.t, json.Unmarshal([]byte(out), &user))
	return user.Password
}

func (r *release) plainClient() []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers("chronosdb." + r.namespace + ".svc.cluster.local:9092"),
		kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) { return r.dial(ctx, addr, false) }),
	}
}

func (r *release) secureClient(bootstrap, user, password string) []kgo.Opt {
	roots, err := readRoots(r.plane.path("sec/ca.crt"))
	must(r.t, err)
	return []kgo.Opt{
		kgo.SeedBrokers(bootstrap), kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()),
		kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) {
			conn, err := r.dial(ctx, addr, strings.HasPrefix(bootstrap, externalHost))
			if err != nil {
				return nil, err
			}
			host, _, _ := net.SplitHostPort(addr)
			return tls.Client(conn, &tls.Config{RootCAs: roots, ServerName: host}), nil
		}),
	}
}

// awaitReady waits until the first n pods are ready and live.
func (r *release) awaitReady(n int) {
	r.t.Helper()
	await(r.t, fmt.Sprintf("%d pods are ready", n), func() (err error) {
		for id := 0; id < n && err == nil; id++ {
			p := r.pod(id)
			if p.process != nil && !p.isDeleted && p.hasExited() {
				r.t.Fatalf("pod %d has exited", id)
			}
			if err = expect(p.isReady && !p.isDeleted, "pod %d is not ready", id); err == nil {
				err = p.probe(p.Spec.Containers[0].LivenessProbe)
			}
		}
		return err
	})
}

func (r *release) awaitReplaced(old ...runningPod) {
	r.t.Helper()
	for _, p := range old {
		await(r.t, p.Metadata.Name+" is replaced", func() error {
			return expect(r.newest(p.Metadata.Name).Metadata.UID != p.Metadata.UID, "the old pod is still there")
		})
	}
}

func (r *release) awaitProgress() {
	r.t.Helper()
	for _, l := range r.loads {
		l.awaitProgress()
	}
}

// awaitLeader waits until a broker leads replica groups, and returns them.
func (r *release) awaitLeader(id int) (led []groupStatus) {
	r.t.Helper()
	await(r.t, fmt.Sprintf("broker %d leads a replica group", id), func() error {
		s, err := statusAt(r.pod(0))
		led = slices.DeleteFunc(s.Groups, func(g groupStatus) bool { return g.Leader != id })
		return errors.Join(err, expect(len(led) > 0, "it leads none"))
	})
	return led
}

// mayEvict asks whether kubectl drain could evict a pod now.
func (r *release) mayEvict(name string) error {
	return r.plane.call("POST", r.path("pods/"+name+"/eviction?dryRun=All"),
		fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, name), nil)
}

// checkBudget cuts a running broker off. The disruption budget must then protect the other two.
func (r *release) checkBudget() {
	t, behind := r.t, r.pod(0)
	await(t, "a pod may be evicted", func() error { return r.mayEvict("chronosdb-1") })
	r.network.Cut(behind.host, r.pod(1).host, r.pod(2).host)
	await(t, "the budget refuses an eviction", func() error {
		err := r.mayEvict("chronosdb-1")
		return expect(!r.pod(0).isReady && strings.Contains(fmt.Sprint(err), "violate the pod's disruption budget"),
			"the eviction gets %v", err)
	})
	// The route /health/ready would not have protected them, and a restart would not help.
	await(t, "the other probes pass", func() error {
		return errors.Join(behind.get("/health/ready"), behind.probe(behind.Spec.Containers[0].LivenessProbe))
	})
	r.network.Heal()
	r.awaitReady(3)
	await(t, "a pod may be evicted again", func() error { return r.mayEvict("chronosdb-1") })
}

// checkRollingUpdate changes a flag. The first new pod cannot reach one of the leaders, and must hold up
// the update. Each later pod starts at the address that the previous one has left.
func (r *release) checkRollingUpdate() {
	t, old := r.t, []runningPod{r.pod(0), r.pod(1), r.pod(2)}
	led := r.awaitLeader(1)
	var lagging int32
	r.locked(func() {
		lagging, r.starting = r.free[0], r.checkTurn
		// A stall of this machine can end the leaderships of broker 1. The pod is then ready with reason.
		r.passing = func(p *runningPod) {
			if p.host != lagging {
				return
			}
			s, _ := statusAt(old[0])
			if slices.ContainsFunc(s.Groups, func(g groupStatus) bool { return slices.Contains(led, g) }) {
				t.Errorf("%s is ready although it cannot reach a leader", p.Metadata.Name)
			}
		}
	})
	r.network.Cut(lagging, old[1].host)
	r.operate("# Change a flag.")
	r.awaitReplaced(old[2])
	replaced := r.pod(2)
	await(t, "the new pod serves clients", func() error { return replaced.get("/health") })
	pause(t.Context(), replaced.Spec.Containers[0].ReadinessProbe.period()*3/2)
	r.locked(func() { r.passing = nil })
	r.network.Heal()
	r.awaitReplaced(old[1], old[0])
	r.awaitReady(3)
	r.locked(func() { r.starting = nil })
	if r.pod(1).ip != old[2].ip || r.pod(0).ip != old[1].ip {
		t.Errorf("the pods have not taken each other's addresses")
	}
	if out := r.chronos("topic", "create", "later"); !strings.Contains(out, "8 partitions") {
		t.Errorf("the new flag has no effect: %s", out)
	}
}

// checkTurn reports a pod that starts before the previous pods have been ready.
func (r *release) checkTurn(next *runningPod) {
	for _, other := range r.pods {
		if !other.wasReady {
			r.t.Errorf("%s was replaced before %s was ready", next.Metadata.Name, other.Metadata.Name)
		}
	}
}

// checkScaleUp adds a fourth broker, which must restart no pod.
func (r *release) checkScaleUp() {
	t, first := r.t, r.pod(0)
	r.operate("# Add a broker.", "--wait", "")
	r.awaitReady(4)
	added := r.pod(3)
	if !slices.Equal(added.Spec.Containers[0].Args, first.Spec.Containers[0].Args) ||
		added.Metadata.Labels["controller-revision-hash"] != first.Metadata.Labels["controller-revision-hash"] {
		t.Errorf("the new pod has another template than the first: %v", added.args)
	}
	await(t, "the cluster has four brokers", func() error {
		const want = "[{0 up zone-0} {1 up zone-1} {2 up zone-2} {3 up zone-3}]"
		s, err := statusAt(first)
		return errors.Join(err, expect(fmt.Sprint(s.Brokers) == want, "the brokers are %v", s.Brokers))
	})
	await(t, "the fourth broker has a node port", func() error {
		conn, err := r.dial(t.Context(), externalHost+":30095", true)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		return expect(conn.RemoteAddr().String() == added.ip+":9094", "the port leads to %s", conn.RemoteAddr())
	})
}

// checkScaleDown moves the replicas off the fourth broker, and deletes its pod.
func (r *release) checkScaleDown() {
	t := r.t
	if err := r.upgrade("replicas=3"); !strings.Contains(fmt.Sprint(err), "run chronos cluster remove 3 first") {
		t.Errorf("lowering replicas without a removal: %v", err)
	}
	r.chronos("cluster", "remove", "3", "--yes")
	await(t, "the removed broker's pod is not ready", func() error { return expect(!r.pod(3).isReady, "it is ready") })
	r.operate("# Delete the last pod.")
	if s, err := statusAt(r.pod(0)); err != nil || len(s.Brokers) != 3 {
		t.Errorf("after the removal, the brokers are %v: %v", s.Brokers, err)
	}
}

type clusterStatus struct {
	Brokers []struct {
		Node        int
		State, Rack string
	}
	Groups []groupStatus
}

type groupStatus struct{ Group, Leader, Term int }

func statusAt(p runningPod) (s clusterStatus, _ error) {
	out, err := p.exec("/chronos", "cluster", "status", "-o", "json")
	return s, errors.Join(err, json.Unmarshal([]byte(out), &s))
}
