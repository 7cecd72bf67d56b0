package upgrades

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/harness"
)

const raisableNote = "note: feature level 4 can be raised: level 5 has the fixes"

// awaitNote waits until the server has a note, or no longer has it.
func (d downgrade) awaitNote(text string, want bool) {
	d.Helper()
	text = strings.TrimPrefix(text, "note: ")
	d.Await(func() error {
		if details := string(d.Get(d.Server, "/health/details")); strings.Contains(details, text) != want {
			return fmt.Errorf("waiting for the note %q to be %t: %s", text, want, details)
		}
		return nil
	})
}

func (d downgrade) restartAs(binary string) {
	d.Server.Stop()
	d.startAs(binary)
}

// startAtLevel4 returns a node of this version on a directory of 0.4.0, with the queue "jobs".
func startAtLevel4(t *testing.T) downgrade {
	d := startReleased(t, commit040, harness.PrepareSingle(t))
	d.ask("queue create jobs --partitions 1")
	d.restartAs(d.current)
	return d
}

// enqueue sends jobs whose IDs are their values.
func (d downgrade) enqueue(ids ...string) {
	d.Helper()
	for _, id := range ids {
		d.send(record("jobs", 0, id, dueNow, withID+id))
	}
}

func TestANodeOf040KeepsItsWayBackAndItsStandby(t *testing.T) {
	t.Parallel()
	d, backups, standby := startAtLevel4(t), t.TempDir(), filepath.Join(t.TempDir(), "data")
	d.enqueue("dead")
	d.work("jobs", 1, "dead")
	d.Do("consume dlq.jobs -n 1")
	d.enqueue("header", "command", "wanted", "prefix-1", "committed")
	d.send(record("jobs", 0, "reminder", dueLater, withID+"reminder"))
	d.Server.Kill()
	d.startAs(d.current)
	d.Do("doctor", "all is well", raisableNote)

	d.send(record("jobs", 0, "", cancelID+"header"), record("jobs", 0, "", cancelID+"reminder"))
	d.Do("schedule cancel --yes --topic jobs --id command", "1 dropped")
	// Each cancellation that the level keeps from its job says so.
	d.Do("schedule cancel --yes --topic jobs --id dead", "does not reach dead jobs")
	got := string(d.post("/v1/topics/jobs/records", `{"schedule":{"cancel":"dead"}}`))
	if !strings.Contains(got, "does not reach dead jobs") {
		t.Errorf("the response has no warning: %s", got)
	}
	d.Do("schedule cancel --yes --topic jobs --id-prefix prefix-", "a prefix reaches only pending records")
	d.transact(kgo.TryCommit, record("jobs", 0, "", cancelID+"committed"))
	d.Await(func() error {
		if !strings.Contains(d.Server.Logs(), "a cancellation in a transaction does not reach") {
			return errors.New("the log has no warning about the transaction")
		}
		return nil
	})

	d.Do("backup create " + backups)
	d.ask("restore " + backups + " --data-dir " + standby)
	d.restartAs(d.released)
	d.work("jobs", 1, "wanted", "prefix-1", "committed")
	d.restartAs(d.current)
	d.Do("doctor", raisableNote)
	d.Server.Stop()

	takeover := d.newNode(standby)
	takeover.startAs(d.released)
	takeover.ask("restore finish --overdue deliver")
	takeover.work("jobs", 1, "wanted", "prefix-1", "committed")
}

func TestANodeOf040GetsLevel5(t *testing.T) {
	t.Parallel()
	for name, raise := range map[string]func(d downgrade){
		"by its upgrade": func(d downgrade) {
			d.Do("cluster upgrade --dry-run", "would raise the feature level from 4 to 6")
			d.Do("cluster upgrade", "from 4 to 6")
		},
		"by a config": func(d downgrade) { d.Do("queue create reminders --partitions 1 --replace-jobs") },
		"by a start of 0.5.0": func(d downgrade) {
			d.restartAs(harness.BuildReleased(d.T, commit050))
			d.restartAs(d.current)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := startAtLevel4(t)
			d.enqueue("wanted", "prefix-1", "committed")
			raise(d)
			d.awaitNote(raisableNote, false)
			d.Do("schedule cancel --yes --topic jobs --id-prefix prefix-")
			d.transact(kgo.TryCommit, record("jobs", 0, "", cancelID+"committed"))
			d.work("jobs", 1, "wanted")
			d.Server.Stop()
			d.wantRefused(knowsUpTo4)
		})
	}
}
