package kubernetes

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	operationsPage = "operate/kubernetes-operations.md"
	backupPage     = "operate/kubernetes-backup.md"
)

// checkStandby follows the backups in a directory, takes over, and then operates on the volumes.
func checkStandby(t *testing.T, p *controlPlane, backups string, loads []*load) {
	r := release{kubelet: startKubelet(t, p, "standby"), loads: loads}
	r.locked(func() { r.backups = backups })
	p.addNamespace(t, r.namespace)
	here := []string{"-n chronos", "-n standby"}
	r.followPage(backupPage, "# Install a standby.",
		slices.Concat(here, onVolume, []string{"--wait", quickRetention + " --set security.enabled=false"})...)
	r.awaitReady(3)
	old, id := []runningPod{r.pod(0), r.pod(1), r.pod(2)}, r.newestBackup(backups)
	must(t, old[0].get("/metrics"))
	r.followPage(backupPage, "# Take over.", append(here, "BACKUP_ID", id)...)
	r.awaitReplaced(old...)
	r.awaitReady(3)
	if !strings.HasSuffix(old[0].process.Logs(), "is at backup "+id+"\n") {
		t.Errorf("the standby's last line does not name the backup:\n%s", old[0].process.Logs())
	}
	r.chronos("restore", "finish", "--overdue", "deliver")
	if out := r.chronos("topic", "list"); !strings.Contains(out, "saved") {
		t.Errorf("the standby lacks a topic:\n%s", out)
	}
	if err := r.upgrade("standby.enabled=true,restore.backup="); !strings.Contains(fmt.Sprint(err), "runs brokers") {
		t.Errorf("turning brokers into a standby: %v", err)
	}
	r.checkGrownVolumes(here)
	r.checkFlagForOnePod(here)
	r.compareRecords(r.plainClient())
}

// checkGrownVolumes changes the size in the StatefulSet, which must keep its pods.
func (r *release) checkGrownVolumes(replacements []string) {
	first := r.pod(2)
	r.operate("# Create the StatefulSet again.", replacements...)
	await(r.t, "the new StatefulSet has adopted the pods", func() error {
		out, err := r.plane.run("kubectl", "-n", r.namespace, "get", "statefulset", "chronosdb", "-o",
			"jsonpath={.status.updatedReplicas} {.status.readyReplicas} {.spec.volumeClaimTemplates..storage}")
		return expect(out == "3 3 200Gi", "the StatefulSet has %q: %v", out, err)
	})
	if now := r.pod(2); now.Metadata.UID != first.Metadata.UID || now.isDeleted {
		r.t.Error("the new StatefulSet has restarted a pod")
	}
}

// checkFlagForOnePod empties the volume of the second pod, gives that pod --accept-loss, and takes the flag away again.
func (r *release) checkFlagForOnePod(replacements []string) {
	const flag = "--accept-loss=true"
	first, old, last := r.pod(0), r.pod(1), r.pod(2)
	r.chronos("cluster", "wait")
	old.process.Kill()
	must(r.t, os.RemoveAll(old.path("/data")))
	// A step of the restore shares this update. Without it, the pod would fill its volume from the backup.
	r.operate("# Give one pod the flag.", append(replacements, "OnDelete,", "OnDelete,restore.location=,restore.backup=,")...)
	r.awaitReplaced(old)
	r.awaitReady(3)
	flagged := r.pod(1)
	if !slices.Contains(flagged.args, flag) || r.pod(2).Metadata.UID != last.Metadata.UID {
		r.t.Errorf("the flag has not reached exactly one pod: %v", flagged.args)
	}
	r.operate("# Turn the flag off.", replacements...)
	r.awaitReplaced(flagged)
	if slices.Contains(r.pod(1).args, flag) {
		r.t.Error("the pod keeps the flag")
	}
	r.awaitReplaced(first)
	r.awaitReady(3)
}

// checkRecovery loses the volumes of two brokers of three. Their new pods run during the recovery.
func (r *release) checkRecovery() {
	lost := []runningPod{r.pod(1), r.pod(2)}
	for _, p := range lost {
		p.process.Kill()
	}
	for _, p := range lost {
		must(r.t, os.RemoveAll(p.path("/data")))
		must(r.t, r.plane.call("DELETE", r.path("pods/"+p.Metadata.Name), "", nil))
	}
	r.awaitReplaced(lost...)
	_, line, _ := strings.Cut(harness.Snippet(r.t, operationsPage, "   # Recover the cluster.", "\\\n", ""), "pod ")
	survivor := r.pod(0)
	await(r.t, "the cluster is recovered", func() error { // The survivor first has to miss the lost brokers.
		_, err := survivor.exec(slices.Concat([]string{"/chronos"}, strings.Fields(line), []string{"--accept-loss"})...)
		return err
	})
	r.awaitReady(3)
	r.chronos("cluster", "wait")
}
