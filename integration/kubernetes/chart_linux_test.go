package kubernetes

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	chart = "../../packaging/helm/chronosdb"
)

func TestMain(m *testing.M) { harness.Main(m, removeImage) }

func need(t *testing.T, programs ...string) {
	t.Helper()
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			harness.Missing(t, "%s is not installed; run PATH=$(.ci/kubernetes):$PATH", program)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, what string, try func() error) {
	t.Helper()
	began := time.Now()
	if err := harness.Eventually(testenv.Patience, try); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
	t.Logf("%s: %v", what, time.Since(began).Round(time.Millisecond))
}

// home is the home and working directory of a test's commands. They inherit no variable but PATH,
// so they cannot find a real cluster or a real Docker engine.
type home string

func (h home) run(program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	// A script's commands would outlive the shell, and keep its output open for ever.
	cmd.SysProcAttr = harness.NewGroup()
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.Dir = string(h)
	cmd.Env = []string{
		"PATH=" + filepath.Dir(imageBinary()) + ":" + os.Getenv("PATH"), "HOME=" + string(h),
		"KUBECONFIG=" + h.path("kubeconfig"), "DOCKER_HOST=unix://" + h.path("no-engine"),
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w\n%s%s", program, strings.Join(args, " "), err, out, &stderr)
	}
	return string(out), err
}

func (h home) path(name string) string { return filepath.Join(string(h), name) }

func absolute(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	must(t, err)
	return path
}

func valuesFiles(t *testing.T) []string {
	t.Helper()
	files, err := filepath.Glob(absolute(t, "testdata/*.yaml"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no values files: %v", err)
	}
	return files
}

func TestTheChartPassesLint(t *testing.T) {
	t.Parallel()
	need(t, "helm")
	for _, file := range append(valuesFiles(t), absolute(t, chart+"/values.yaml")) {
		_, err := home(t.TempDir()).run("helm", "lint", "--strict", absolute(t, chart), "--values", file)
		must(t, err)
	}
}

func TestBadValuesAreRefused(t *testing.T) {
	t.Parallel()
	need(t, "helm")
	const nodePort, balancer = "external.type=NodePort,external.host=a", "external.type=LoadBalancer,external.host=a"
	h := home(t.TempDir())
	for _, c := range []struct{ release, values, want string }{
		{"a", "image=", "image is required"},
		{"1a", "", "choose a release name"},
		{"a.b", "", "choose a release name"},
		{strings.Repeat("a", 41), "", "choose a release name"},
		{"a", "replicas=2", "set 3 or more"},
		{"a", "replicas=0", "replicas"},
		{"a", "metricsPort=8080", "metricsPort"},
		{"a", "replica=5", "replica"},
		{"a", "storage.size=20GB", "size"},
		{"a", "security.enabled=no", "enabled"},
		{"a", "config.peers=1@a:1", "controls the flag --peers"},
		{"a", "config.--weight=1", "without its leading hyphens"},
		{"a", "config.topic-defaults.retention.ms=1", "must be one value"},
		{"a", "env[0].name=CHRONOS_NODE_ID", "controls the flag --node-id"},
		{"a", nodePort + ",config.listeners=x", "controls the flag --listeners"},
		{"a", `podLabels.app\.kubernetes\.io/name=x`, "remove it from podLabels"},
		{"a", "external.host=a", "external.host has no effect"},
		{"a", "external.type=NodePort", "set it to the host name"},
		{"a", nodePort + ":9094", "without a scheme or a port"},
		{"a", nodePort + ",security.enabled=false", "external access without security"},
		{"a", nodePort + ",external.firstNodePort=65534", "above 65535"},
		{"a", nodePort + ",external.sourceRanges[0]=192.0.2.0/24", "protects only load balancers"},
		{"a", balancer, "must contain {id}"},
		{"a", "security.peerSecret=a-chronosdb-tls", "a CA and a Secret of their own"},
		{"a", "serviceMonitor.enabled=true", "Prometheus needs a login"},
		{"a", "backup.enabled=true", `backup.location is ""`},
		{"a", "backup.enabled=true,backup.location=/backups2", "a directory below /backups"},
		{"a", "backup.enabled=true,backup.location=/backups/a", "needs a volume"},
		{"a", "remoteStorage.location=/data/cold", "a directory below /remote"},
		{"a", "remoteStorage.location=/remote", "name a ReadWriteMany claim"},
		{"a", "remoteStorage.location=s3://b,config.remote-storage=x", "controls the flag --remote-storage"},
		{"a", "backup.keep=3", "keep"},
		{"a", "restore.location=s3://b/a", "restore.backup is required"},
		{"a", "updateStrategy.rollingUpdate.maxUnavailable=2", "or set it to 1"},
		{"a", "updateStrategy.type=Recreate", "type"},
		{"a", "extraVolumes[0].name=data", "has a volume named data"},
		{"a", `backup.podLabels.app\.kubernetes\.io/name=x`, "remove it from podLabels"},
		{"a", "standby.enabled=true", "set that to the primary's backups"},
		{"a", "standby.enabled=true,restore.location=s3://b/a,restore.backup=x", "clear restore.backup"},
		{"a", "restore.backup=x", "the brokers would start empty"},
		{"a", "restore.location=bucket,restore.backup=x", `restore.location is "bucket"`},
		{"a", "restore.location=s3://b/a,restore.backup=x,backup.enabled=true,backup.location=s3://b/a/", "another prefix"},
	} {
		_, err := h.run("helm", "template", c.release, absolute(t, chart), "--set", "image=x", "--set", c.values)
		if _, message, _ := strings.Cut(fmt.Sprint(err), "\nError:"); !strings.Contains(message, c.want) {
			t.Errorf("%s with %s: got %v, want %q", c.release, c.values, err, c.want)
		}
	}
}

// Helm reads the numbers of a values file as floats, which a template prints with an exponent.
func TestConfigBecomesFlags(t *testing.T) {
	t.Parallel()
	need(t, "helm")
	values := absolute(t, "testdata/everything.yaml")
	out, err := home(t.TempDir()).run("helm", "template", absolute(t, chart), "--values", values)
	must(t, err)
	for _, want := range []string{
		`"--auto-create-topics=false"`, `"--max-request-bytes=10000000"`,
		`"--topic-defaults=retention.ms=86400000 cleanup.policy=compact,delete"`,
		"advertised-listeners: external=broker-11.example.com:443",
		`"--remote-storage=s3://example-records/second"`, `"--s3-endpoint=https://storage.example"`, `"--s3-sse=AES256"`,
		`envFrom: [{"secretRef":{"name":"record-keys"}}]`, "value: /secrets/remote-ca/ca.crt", `"secretName":"8"`,
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the manifests lack %s", want)
		}
	}
}

// A restore without the store would turn tiering off, and put all records on the brokers' volumes.
func TestARestoreGetsTheRemoteStorage(t *testing.T) {
	t.Parallel()
	need(t, "helm")
	out, err := home(t.TempDir()).run("helm", "template", absolute(t, chart), "-f", absolute(t, "testdata/trial.yaml"))
	must(t, err)
	for text, want := range map[string]int{
		"--remote-storage=/remote/trial": 2, `"mountPath":"/remote"`: 2, `"claimName":"records"`: 1,
	} {
		if got := strings.Count(out, text); got != want {
			t.Errorf("the manifests have %s %d times, want %d", text, got, want)
		}
	}
}

// checkManifests has the API server validate the chart with each values file. The namespace warns
// about a pod template that violates the restricted Pod Security Standard.
func checkManifests(t *testing.T, p *controlPlane) {
	p.addNamespace(t, "valid")
	_, err := p.run("kubectl", "create", "--filename", absolute(t, "testdata/servicemonitors.json"))
	must(t, err)
	await(t, "the API server knows ServiceMonitors", func() error {
		_, err := p.run("kubectl", "get", "servicemonitors")
		return err
	})
	for _, file := range valuesFiles(t) {
		// The name has the greatest length that the chart accepts.
		text, err := p.run("helm", "template", strings.Repeat("a", 40), absolute(t, chart), "-n", "valid", "-f", file)
		must(t, err)
		must(t, os.WriteFile(p.path("rendered.yaml"), []byte(text), 0o600))
		_, err = p.run("kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors",
			"--filename", "rendered.yaml")
		must(t, err)
	}
	_, err = p.run("kubectl", "create", "--dry-run=server", "--validate=strict", "--warnings-as-errors",
		"--namespace", "valid", "--filename", absolute(t, "../../packaging/relay-kubernetes.yaml"))
	must(t, err)
}
