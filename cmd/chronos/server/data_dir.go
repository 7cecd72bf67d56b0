package server

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
)

// dataDirReading reports that the server does not use the data directory of its configuration file.
func dataDirReading(c *config.Config) condition.Reading {
	r := condition.Reading{Name: "data_directory", Summary: c.DataDirConflict()}
	if r.Summary != "" {
		r.Level = condition.Near
		r.Remedy = fmt.Sprintf("first make sure that %s outlasts the container, as a named volume does; then "+
			"correct the key, or stop the server and move the data to a volume at the file's directory",
			c.DataDir)
	}
	return r
}

// adviseOwner adds the remedy to an error that says that the server may not use its directory.
func adviseOwner(err error, dir string) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return fmt.Errorf("%w; the server runs as user %d, so create the directory and run chown -R "+
		"%[2]d:%d %s, or for a container do that with the host's directory", err, os.Geteuid(),
		os.Getegid(), output.ShellWord(dir))
}
