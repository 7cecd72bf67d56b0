package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// Up to version 0.5.0, the image's data directory overrode the configuration file. This file keeps
// that directory where the file's own would lose records. ../DESIGN.md has the cases.

// dataNames are entries of which a server's directory has at least one, even if it is incomplete
// or has only been restored.
var dataNames = []string{"FORMAT", datadir.Metadata, datadir.Topics, datadir.Broker, datadir.Restore}

// directory is what the choice of a data directory depends on.
type directory struct {
	hasData  bool // or cannot be read
	isVolume bool // it is not on the root file system, which a container loses
}

// whyImageWins returns the reason to prefer the image's directory to the file's, or "".
func whyImageWins(image, file directory) string {
	switch {
	case image.hasData && file.hasData:
		return "both have a server's data"
	case image.hasData:
		return "it has a server's data"
	case image.isVolume && !file.isVolume && !file.hasData:
		return "only it is on a volume"
	}
	return ""
}

// keepImageDataDir replaces the data directory of the configuration file if whyImageWins says so.
func (c *Config) keepImageDataDir(from *origins, environ []string) error {
	variable, image := defaultName("data-dir"), ""
	for _, entry := range environ {
		if value, ok := strings.CutPrefix(entry, variable+"="); ok {
			if err := flagvalue.Directory(&image).Set(value); err != nil {
				return err
			}
		}
	}
	if image == "" || !from.isKey("data-dir") || isSameDir(image, c.DataDir) {
		return nil
	}
	why := whyImageWins(inspect(image, c.DataDir), inspect(c.DataDir, image))
	if why == "" {
		return nil
	}
	key := from.names["data-dir"]
	from.override(variable, key)
	c.dataDirConflict = fmt.Sprintf("%s names %s, but the server uses %s, because %s", key, c.DataDir,
		image, why)
	c.DataDir = image
	return nil
}

// DataDirConflict says why DataDir is not the one of the configuration file, or is empty.
func (c *Config) DataDirConflict() string { return c.dataDirConflict }

func isSameDir(a, b string) bool {
	first, firstErr := os.Stat(a)
	second, secondErr := os.Stat(b)
	return firstErr == nil && secondErr == nil && os.SameFile(first, second)
}

// inspect ignores an entry of dir that leads to the other directory, as with /data/broker.
func inspect(dir, other string) directory {
	mayExist := func(name string) bool {
		path := filepath.Join(dir, name)
		if rest, err := filepath.Rel(path, other); err == nil && filepath.IsLocal(rest) {
			return false
		}
		_, err := os.Lstat(path)
		return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR)
	}
	return directory{hasData: slices.ContainsFunc(dataNames, mayExist), isVolume: !isOnRoot(dir)}
}

// isOnRoot reports whether dir is on the root file system, or would be created there.
func isOnRoot(dir string) bool {
	var root, found syscall.Stat_t
	for syscall.Stat(dir, &found) != nil && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	return syscall.Stat("/", &root) == nil && found.Dev == root.Dev
}
