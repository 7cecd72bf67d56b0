package backup

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/location"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// checkOutsideDataDir refuses a LOCATION in a server's data directory.
func checkOutsideDataDir(cmd *cobra.Command, args []string) error {
	text, err := locationOf(cmd, args)
	if err != nil {
		return err
	}
	for _, dir := range location.Ancestors(directoryOf(text)) {
		if exists(dir, "LOCK") && exists(dir, datadir.Journal) && exists(dir, datadir.Topics) {
			return usage.Errorf("LOCATION is in the data directory %s, so the backups would be lost with "+
				"it; name a directory on another disk, or s3://BUCKET/PREFIX", dir)
		}
	}
	return nil
}

// checkApart refuses a restore whose LOCATION and data directory contain each other.
func checkApart(text, dataDir string) error {
	from, to := location.Ancestors(directoryOf(text)), location.Ancestors(dataDir)
	switch {
	case len(from) == 0 || len(to) == 0:
		return nil
	case slices.Contains(to, from[0]):
		return usage.Errorf("--data-dir %s is in LOCATION, which must hold only backups; name an empty "+
			"directory elsewhere", dataDir)
	case slices.Contains(from, to[0]):
		return usage.Errorf("LOCATION is in --data-dir %s, which must be empty; move the backups, or "+
			"name another directory", dataDir)
	default:
		return nil
	}
}

// directoryOf returns "" unless a LOCATION is a directory. openStore reports an invalid one.
func directoryOf(text string) string {
	l, _ := location.Parse(text)
	return l.Dir
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}
