package process

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
)

// A start creates a few files before it deletes their predecessors. Empty files hold the inodes for
// that, as the disk reserve holds the space. They mean nothing, so errors are ignored.
const (
	spareDir    = "metadata/spare-inodes"
	spareInodes = 16
)

// ReleaseSpareInodes deletes the spare files if a start may need their inodes.
func ReleaseSpareInodes(dataDir string) {
	if lacksInodes(dataDir) {
		_ = os.RemoveAll(filepath.Join(dataDir, spareDir))
	}
}

// KeepSpareInodes creates the missing spare files, as far as the file system allows.
func KeepSpareInodes(dataDir string) {
	if l, ok := DiskInodes(dataDir); !ok || l.Max == 0 {
		return
	}
	dir := filepath.Join(dataDir, spareDir)
	_ = os.Mkdir(dir, 0o750)
	for i := range spareInodes {
		f, err := os.OpenFile(filepath.Join(dir, strconv.Itoa(i)), os.O_CREATE|os.O_EXCL, 0o640)
		if err == nil {
			_ = f.Close()
		}
	}
}

// ExplainInodes adds the cause and the remedy to a lack of space, if the cause is the inodes.
func ExplainInodes(dataDir string, noSpace error) error {
	// A new data directory may not exist yet.
	for _, dir := range []string{dataDir, filepath.Dir(dataDir)} {
		if l, _ := DiskInodes(dir); lacksInodes(dir) {
			return fmt.Errorf("%w; the file system has run out of inodes (%d of %d are in use, as df -i "+
				"shows), and a start needs about %d; delete other programs' files there, or grow it, and "+
				"start again", noSpace, l.Used, l.Max, spareInodes)
		}
	}
	return noSpace
}

func lacksInodes(dir string) bool {
	l, ok := DiskInodes(dir)
	return ok && l.Max > 0 && l.Max-l.Used < 2*spareInodes
}
