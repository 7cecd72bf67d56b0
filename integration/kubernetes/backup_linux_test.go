package kubernetes

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// onVolume replaces the manual's bucket with a volume.
var onVolume = []string{
	"s3://example-backups/", "/backups/",
	"backupStorage.credentialsSecret=chronosdb-s3", "backupStorage.claimName=backups",
}

// runBackupJob runs the pod of the release's CronJob, and returns the directory of its volume.
func (r *release) runBackupJob() string {
	t := r.t
	var job struct {
		Spec struct {
			ConcurrencyPolicy string
			JobTemplate       struct{ Spec struct{ Template pod } }
		}
	}
	must(t, r.plane.call("GET", "/apis/batch/v1/namespaces/"+r.namespace+"/cronjobs/chronosdb-backup", "", &job))
	p := &runningPod{pod: job.Spec.JobTemplate.Spec.Template}
	const label = "app.kubernetes.io/name"
	if p.Metadata.Labels[label] == r.pod(0).Metadata.Labels[label] || job.Spec.ConcurrencyPolicy != "Forbid" {
		t.Errorf("the jobs count as brokers, or may overlap: %+v", job)
	}
	p.Metadata.Name = "backup"
	var err error
	r.locked(func() {
		err = r.initialize(p)
		r.free = append(r.free, p.host) // No other pod starts while the job runs.
	})
	must(t, err)
	must(t, r.complete(p, p.Spec.Containers[0]))
	for _, secret := range []string{"/secrets/tls/tls.key", "/secrets/admin", "/secrets/peer"} {
		if _, err := os.Stat(p.path(secret)); err == nil {
			t.Errorf("the job can read %s", secret)
		}
	}
	return p.path("/backups")
}

// newestBackup returns the ID of the newest backup in a volume.
func (r *release) newestBackup(volume string) string {
	var last struct{ ID string }
	out, err := r.plane.run(imageBinary(), "backup", "list", filepath.Join(volume, "production"), "-o", "json")
	must(r.t, err)
	lines := strings.Split(strings.TrimSpace(out), "\n")
	if err := json.Unmarshal([]byte(lines[len(lines)-1]), &last); err != nil {
		r.t.Fatalf("no backup is listed (%v): %s", err, out)
	}
	return last.ID
}

// checkSecureBackup turns the CronJob on, which must restart no pod, and runs its job with TLS and a login.
func (r *release) checkSecureBackup() {
	first := r.pod(0)
	var user struct{ Password string }
	must(r.t, json.Unmarshal([]byte(r.chronos("user", "create", "backup", "--backup", "-o", "json")), &user))
	must(r.t, os.WriteFile(r.plane.path("backup.password"), []byte(user.Password+"\n"), 0o600))
	r.followPage(backupPage, "# Store the job's password.")
	r.followPage(backupPage, "# Turn on the CronJob.", onVolume...)
	r.newestBackup(r.runBackupJob())
	if r.pod(0).Metadata.UID != first.Metadata.UID || r.pod(2).isDeleted {
		r.t.Error("turning on the CronJob has restarted the pods")
	}
}

// checkRestore backs up a release without security, and restores it to four pods in another namespace.
// It returns the directory of the backups.
func (r *release) checkRestore() (volume string) {
	t := r.t
	r.chronos("topic", "create", "saved")
	volume = r.runBackupJob()
	next := release{kubelet: startKubelet(t, r.plane, "restored"), loads: r.loads}
	next.locked(func() { next.backups = volume })
	r.plane.addNamespace(t, next.namespace)
	next.followPage(backupPage, "# Install the chart from a backup.", append([]string{
		"-n chronos", "-n restored", "--wait", quickRetention + " --set replicas=4,security.enabled=false",
		"BACKUP_ID", r.newestBackup(volume),
	}, onVolume...)...)
	next.awaitReady(4)
	next.chronos("topic", "create", "later")

	// A later start keeps the volume's data, and does not need the backups.
	old := next.pod(3)
	next.locked(func() { next.backups = "" })
	must(t, os.RemoveAll(old.path("/backups")))
	must(t, r.plane.call("DELETE", next.path("pods/chronosdb-3"), "", nil))
	next.awaitReplaced(old)
	next.awaitReady(4)
	next.chronos("restore", "finish", "--overdue", "deliver")
	if out := next.chronos("topic", "list"); !strings.Contains(out, "saved") || !strings.Contains(out, "later") {
		t.Errorf("the restored cluster lacks a topic:\n%s", out)
	}
	next.compareRecords(next.plainClient())
	if err := next.upgrade("replicas=5"); !strings.Contains(fmt.Sprint(err), "clear restore.location first") {
		t.Errorf("raising replicas during a restore: %v", err)
	}
	return volume
}

// The brokers' own container must get no credentials for the backups, and no pod keeps them after a restore.
func TestOnlyBackupAndRestoreReachTheStorage(t *testing.T) {
	t.Parallel()
	need(t, "helm")
	render := func(template string, more ...string) string {
		out, err := home(t.TempDir()).run("helm", append([]string{
			"template", absolute(t, chart), "--values", absolute(t, "testdata/everything.yaml"), "--is-upgrade",
			"--show-only", "templates/" + template,
		}, more...)...)
		must(t, err)
		return out
	}
	var set struct {
		Spec struct {
			Template struct{ Spec map[string]any }
		}
	}
	must(t, yaml.Unmarshal([]byte(render("statefulset.yaml")), &set))
	spec, job := set.Spec.Template.Spec, render("cronjob.yaml")
	afterwards := render("statefulset.yaml", "--set", "restore.location=")
	for _, word := range []string{"s3-keys", "AWS_REGION", "/secrets/storage-ca"} {
		if !strings.Contains(fmt.Sprint(spec["initContainers"]), word) || !strings.Contains(job, word) {
			t.Errorf("the restore, or the job, lacks %s", word)
		}
		if strings.Contains(fmt.Sprint(spec["containers"])+afterwards, word) {
			t.Errorf("a broker has %s", word)
		}
	}
	if !strings.Contains(job, `"--keep-for=`) {
		t.Error("the job does not prune")
	}
	if spec["serviceAccountName"] != "s3-role" || !strings.Contains(job, "s3-role") ||
		!strings.Contains(afterwards, `serviceAccountName: "default"`) {
		t.Errorf("the service account is missing, or outlasts the restore")
	}
}
