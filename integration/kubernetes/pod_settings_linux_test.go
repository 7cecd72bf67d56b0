package kubernetes

import (
	"os"
	"strings"
	"testing"
)

func render(t *testing.T, values string, more ...string) string {
	t.Helper()
	need(t, "helm")
	out, err := home(t.TempDir()).run("helm", append([]string{
		"template", "a", absolute(t, chart), "--values", absolute(t, "testdata/"+values),
	}, more...)...)
	must(t, err)
	return out
}

func TestPodSettingsReachTheirPods(t *testing.T) {
	t.Parallel()
	brokers := render(t, "pod-settings.yaml", "--show-only", "templates/statefulset.yaml")
	job := render(t, "pod-settings.yaml", "--show-only", "templates/cronjob.yaml")
	for _, c := range []struct {
		inBrokers, inJob bool
		texts            []string
	}{
		{true, true, []string{
			"team", "example.com/mesh", "ndots", "192.0.2.1", "packer", `"readOnlyRootFilesystem":false`,
			"--key-file=", "--s3-sse=aws:kms", "--s3-sse-kms-key=alias/backups", "--s3-addressing=virtual",
		}},
		{true, false, []string{
			"nvme", "noisy", `"app.kubernetes.io/name":"chronosdb"}},"topologyKey":"kubernetes.io/hostname"`,
			`"app.kubernetes.io/name":"chronosdb"}},"maxSkew":1,"topologyKey":"example.com/room"`,
			`serviceAccountName: "brokers"`, `"settings"`, "/audit", `"name":"prepare"`, `"name":"shipper"`,
			"terminationGracePeriodSeconds: 120", "minReadySeconds: 10", `"partition":2`, "--name=drill", "secret-key",
		}},
		{false, true, []string{
			"--check-within=3d", "--exclude-topic=clicks", "--exclude-topic=views", "public-key", "Europe/Berlin",
			"failedJobsHistoryLimit: 0", `"key":"batch"`, `serviceAccountName: "jobs"`, "/scratch",
		}},
	} {
		for _, text := range c.texts {
			if strings.Contains(brokers, text) != c.inBrokers || strings.Contains(job, text) != c.inJob {
				t.Errorf("%s should be in the StatefulSet: %v, and in the CronJob: %v", text, c.inBrokers, c.inJob)
			}
		}
	}
	job = render(t, "pod-settings.yaml", "--show-only", "templates/cronjob.yaml", "--set-json", "backup.podAnnotations={}")
	if strings.Contains(job, "example.com/mesh") {
		t.Error("the job cannot drop the brokers' annotations")
	}
}

func TestAStandbyHasNoBrokers(t *testing.T) {
	t.Parallel()
	out := render(t, "standby.yaml")
	for text, want := range map[string]bool{
		"--follow": true, "--max-lag=2h": true, "--interval=1m": true, ",3@a-chronosdb-3.": true, "suspend: true": true,
		"- serve": false, "initContainers": false, "PodDisruptionBudget": false, "scheme: https": false,
	} {
		if strings.Contains(out, text) != want {
			t.Errorf("the manifests should have %q: %v", text, want)
		}
	}
}

// With --reuse-values, Helm ignores the defaults of the new chart.
func TestTheValuesOfTheFirstReleaseSuffice(t *testing.T) {
	t.Parallel()
	want, h := render(t, "everything.yaml"), home(t.TempDir())
	must(t, os.CopyFS(h.path("chart"), os.DirFS(chart)))
	released, err := os.ReadFile("testdata/released/values.yaml")
	must(t, err)
	must(t, os.WriteFile(h.path("chart/values.yaml"), released, 0o600))
	got, err := h.run("helm", "template", "a", "chart", "--values", absolute(t, "testdata/everything.yaml"))
	must(t, err)
	if got != want {
		t.Errorf("with the released defaults, the manifests are\n%s", got)
	}
}

func TestARestoreWithoutANameGetsAWarning(t *testing.T) {
	t.Parallel()
	need(t, "helm")
	for values, warns := range map[string]bool{
		"restore.name=": true, "restore.name=drill": false, "restore.flags[0]=--name=drill": false,
	} {
		out, err := home(t.TempDir()).run("helm", "install", "a", absolute(t, chart), "--dry-run=client",
			"--set", "image=x,restore.location=s3://b/a,restore.backup=x,"+values)
		must(t, err)
		if strings.Contains(out, "WARNING: restore.name") != warns {
			t.Errorf("with %s, a warning is expected: %v", values, warns)
		}
	}
}

// checkUpdateStrategy changes the strategy of a release whose pods never run.
func checkUpdateStrategy(t *testing.T, p *controlPlane) {
	r := release{kubelet: &kubelet{t: t, plane: p, namespace: "strategy"}}
	p.addNamespace(t, r.namespace)
	r.follow("# Install one broker without security.", "-n chronos --create-namespace", "-n strategy", "--wait", "")
	kubectl := func(verb string, args ...string) string {
		out, err := p.run("kubectl", append([]string{"-n", r.namespace, verb, "statefulset", "chronosdb"}, args...)...)
		must(t, err)
		return out
	}
	upgrade := func(values, want string) {
		must(t, r.upgrade(values))
		if got := kubectl("get", "-o", "jsonpath={.spec.updateStrategy}"); !strings.Contains(got, want) {
			t.Errorf("with %s, the strategy is %s", values, got)
		}
	}
	upgrade("updateStrategy.type=OnDelete", "OnDelete")
	upgrade("updateStrategy.type=RollingUpdate", `"partition":0`)
	upgrade("updateStrategy=null", `"partition":0`)
	kubectl("patch", "-p", `{"spec": {"updateStrategy": {"rollingUpdate": {"partition": 1}}}}`)
	upgrade("config.weight=7", `"partition":1`)
}
