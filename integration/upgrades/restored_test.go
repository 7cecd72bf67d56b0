package upgrades

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// restored returns a running node that is restored from a new backup of d.
func (d downgrade) restored() downgrade {
	backups, dataDir := d.T.TempDir(), filepath.Join(d.T.TempDir(), "data")
	d.Do("backup create " + backups)
	d.Chronos(0, "restore "+backups+" --data-dir "+dataDir)
	node := d.newNode(dataDir)
	node.startAs(d.current)
	node.Do("restore finish --overdue deliver")
	return node
}

// keepForEver restarts the node with unlimited retention, and these further topic defaults.
func (d downgrade) keepForEver(defaults ...string) {
	d.Server.Stop()
	d.Server.AddArgs("--topic-defaults", strings.Join(append(defaults, "retention.ms=-1"), " "))
	d.startAs(d.current)
}

// A released version ignores all inherited defaults if it does not know one, and then applies the
// built-in retention.
func TestAReleaseRefusesAnInheritedDefaultThatItDoesNotKnow(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ commit, config, reason string }{
		{commit040, metadata.ConfigScheduleReplaceJobs + "=true", knowsUpTo4},
		{commit050, metadata.ConfigInputMargin + "=2000", "feature level 6"},
	} {
		t.Run(c.config, func(t *testing.T) {
			t.Parallel()
			d := newDowngrade(t, c.commit)
			d.keepForEver(c.config)
			node := d.restored()
			node.Server.Kill()
			node.wantRefused(c.reason)
			node.startAs(d.current)
			node.Server.Stop()
			node.wantRefused(c.reason)
		})
	}
}

func TestVersion040KeepsTheInheritedDefaultsOnceTheConfigIsRemoved(t *testing.T) {
	t.Parallel()
	d := newDowngrade(t, commit040)
	d.keepForEver()
	d.Do("topic create reminders --config " + metadata.ConfigScheduleReplaceJobs + "=true")
	node := d.restored()
	node.Do("topic alter reminders --default " + metadata.ConfigScheduleReplaceJobs)
	node.Server.Stop()
	node.startAs(d.released)
	node.ask("topic create later")
	if got := node.state()["jobs retention.ms"]; got != "-1" {
		t.Errorf("the inherited retention has become %q", got)
	}
}
