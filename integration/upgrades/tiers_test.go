package upgrades

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/operator"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

func TestTiersAndTheWayBack(t *testing.T) {
	released := harness.BuildReleased(t, commit030)
	o := operator.NewCold(t, harness.PrepareSingle(t, "--remote-storage", t.TempDir()))
	s, dir := o.Server, " --data-dir "+o.Server.DataDir()
	o.Do("topic create gone --config remote.storage.enable=true")
	o.Do("topic delete gone")
	o.Do("topic create later")
	o.Do("schedule put --topic later --id reminder --in 1h --value v")
	o.Do("topic alter cold --config chronos.remote.takeover=false")
	s.Stop()
	checkTierFile(o, o.Files(s, "topics/*/remote")[0])
	o.Chronos(1, "log unshare"+dir, "topic cold is tiered", "--default chronos.remote.takeover")

	s.Up()
	o.Do("topic alter cold --config remote.storage.enable=false --config remote.log.delete.on.disable=true " +
		"--default chronos.remote.takeover")
	o.Fill()
	s.Kill()
	o.Chronos(0, "log unshare"+dir, "format is lowered", "delete these unused prefixes")
	if left := o.Files(s, "topics/*/remote*"); len(left) > 0 {
		t.Errorf("left after unsharing: %q", left)
	}
	o.Server = harness.Prepare(t, harness.Options{DataDir: s.DataDir()})
	o.Server.UseBinary(released)
	o.Server.Up()
	if out := o.Do("topic describe cold -o json"); strings.Count(out, `"start":1,"end":2`) != 3 {
		t.Errorf("the older version does not have the local records: %s", out)
	}
	if out := o.Do("topic list", "cold", "later"); strings.Contains(out, "gone") {
		t.Errorf("the deleted topic is back: %s", out)
	}
	o.Do("schedule list --topic later", "reminder")
}

// checkTierFile damages a stopped node's file in two ways, and puts it back.
func checkTierFile(o operator.Cold, file string) {
	verify, dir := "log verify --data-dir "+o.Server.DataDir(), filepath.Dir(file)
	o.Chronos(0, "log dump "+dir, "start=0 end=1 bytes=", ".manifest")
	state, err := datadir.ReadTierFile(vfs.OS(), vfs.OS().PathJoin(dir, datadir.Tier))
	o.Must(err)
	o.Must(os.Remove(filepath.Join(dir, datadir.TierCopy)))
	o.Must(os.Truncate(file, 20))
	o.Chronos(1, verify, file, "checksum")
	o.Chronos(1, "log dump "+file, "checksum")
	outdated := state
	outdated.End = 0
	o.Must(datadir.WriteTier(vfs.OS(), dir, outdated))
	o.Chronos(1, verify, "the remote records end at offset 0, but the local log starts at 1")
	o.Must(datadir.WriteTier(vfs.OS(), dir, state))
	o.Chronos(0, verify)
}
