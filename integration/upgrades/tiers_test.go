package upgrades

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

func TestTheTierFileIsVerified(t *testing.T) {
	o := operator.NewCold(t, harness.PrepareSingle(t, "--remote-storage", t.TempDir()))
	o.Server.Stop()
	checkTierFile(o, o.Files(o.Server, "topics/*/remote")[0])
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
