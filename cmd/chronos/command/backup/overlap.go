package backup

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// checkOutsideDataDir refuses a LOCATION in a server's data directory.
func checkOutsideDataDir(cmd *cobra.Command, args []string) error {
	text, err := locationOf(cmd, args)
	if err != nil {
		return err
	}
	for _, dir := range ancestorsOf(directoryOf(text)) {
		if exists(dir, "LOCK") && exists(dir, datadir.Journal) && exists(dir, datadir.Topics) {
			return usage.Errorf("LOCATION is in the data directory %s, so the backups would be lost with "+
				"it; name a directory on another disk, or s3://BUCKET/PREFIX", dir)
		}
	}
	return nil
}

// checkApart refuses a restore whose LOCATION and data directory contain each other.
func checkApart(location, dataDir string) error {
	from, to := ancestorsOf(directoryOf(location)), ancestorsOf(dataDir)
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
	l, _ := parseLocation(text)
	return l.dir
}

// ancestorsOf returns the real path of a directory that need not exist, and then those of its
// parents. It returns nil for "", and if the working directory is unknown.
func ancestorsOf(dir string) (all []string) {
	path, err := filepath.Abs(dir)
	if dir == "" || err != nil {
		return nil
	}
	for path = realPath(path); !slices.Contains(all, path); path = filepath.Dir(path) {
		all = append(all, path)
	}
	return all
}

// realPath resolves the symbolic links in the part of an absolute path that exists.
func realPath(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(realPath(parent), filepath.Base(path))
	}
	return path
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}
