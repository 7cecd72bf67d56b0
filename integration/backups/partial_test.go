package backups

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestOnePartitionDoesNotStopTheBackups kills a broker that has the only replica of some partitions.
func TestOnePartitionDoesNotStopTheBackups(t *testing.T) {
	harness.Parallel(t)
	c, dir := harness.PrepareCluster(t, make([]string, 3)), t.TempDir()
	c.UpAll()
	expect := func(code int, line string, texts ...string) {
		t.Helper()
		command := spawn(t, []string{"CHRONOS_BOOTSTRAP=" + c.Broker(1).Addr()}, strings.Fields(line)...)
		if err := command.wait(); command.ExitCode() != code {
			t.Fatalf("chronos %s has the exit code %d, want %d: %v", line, command.ExitCode(), code, err)
		}
		for _, text := range texts {
			if !strings.Contains(command.Logs(), text) {
				t.Errorf("chronos %s: no %q in\n%s", line, text, command.Logs())
			}
		}
	}
	expect(0, "topic create scratch --replicas 1 --partitions 6")
	expect(0, "schedule put --topic reminders --id before --value pay --in 14d")
	expect(0, "backup create "+dir)
	complete := store{location: dir}.newest(t)
	expect(0, "schedule put --topic reminders --id after --value pay --in 14d")
	c.Broker(3).Kill()

	// This waits for the elections, after which only the partitions of scratch have no leader.
	expect(0, "backup create --exclude-topic scratch "+t.TempDir(), "left out 1 topic")
	expect(1, "backup create --timeout 2s --keep 1 "+dir, "created partial backup", "lacks scratch-", "backup pin",
		"kept 2 backups")
	partial := store{location: dir}.newest(t)
	expect(0, "backup list "+dir, "partial")
	expect(0, "backup verify --all "+dir, complete+" is intact\n", partial+" is intact, but partial")

	node := harness.PrepareSingle(t).Broker(1)
	restore := "restore " + dir + " --data-dir " + node.DataDir()
	expect(0, restore, "restored backup "+complete, partial+" is partial")
	expect(1, restore+" --backup "+partial, "lacks scratch-", "--allow-partial")
	expect(0, restore+" --backup "+partial+" --topic reminders")
	node.Up()
	expect(0, "schedule list --topic reminders --bootstrap "+node.Addr(), "before", "after")
}
