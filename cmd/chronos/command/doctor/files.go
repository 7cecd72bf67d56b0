package doctor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/logtool"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/index"
)

// foundFilesMax limits the number of findings that are listed. chronos log verify lists all of
// them.
const foundFilesMax = 100

// examineFiles checks the disk space and the files of a stopped server's data directory.
func examineFiles(ctx context.Context, dataDir string) (health.Details, error) {
	var m condition.Monitor
	readings := []condition.Reading{process.DiskSpace(dataDir).Reading()}
	if files, ok := process.DiskInodes(dataDir); ok {
		readings = append(readings, files.Reading())
	}
	m.Update(0, readings)
	found, more := m.Active(), 0
	var notes []health.Note
	var bar logtool.Progress
	if output.IsTerminal(os.Stderr) {
		bar.Screen = os.Stderr
	}
	_, notBroker := os.Stat(filepath.Join(dataDir, datadir.Broker))
	_, err := inspect.Verify(ctx, inspect.VerifyOptions{
		FS: vfs.OS(), DataDir: dataDir, Parallel: runtime.GOMAXPROCS(0),
		OnTotal: bar.Total, OnBytes: bar.Read,
		OnFinding: func(f log.Finding) {
			if errors.Is(f.Err, index.ErrUnfinished) && len(notes) < foundFilesMax {
				notes = append(notes, health.Note{
					Name: "unfinished_file", Summary: fmt.Sprintf("%s: %v", f.File, f.Err),
					Remedy: "a crash leaves such files, and no record is lost",
				})
			}
			c, ok := fileCondition(f)
			if notBroker == nil && f.Severity == log.SeverityCorrupt {
				c.Remedy = "see \"A lost or corrupt disk\" in the manual; if other brokers have replicas, " +
					"this broker is rebuilt from them"
			}
			if isOfWholeDir(f.Err) {
				c.Summary = f.Err.Error()
				c.Remedy = "keep the original, and see \"Missing or outdated files\" in the manual; a " +
					"server refuses to start on this directory"
			}
			switch {
			case ok && len(found) < foundFilesMax:
				found = append(found, c)
			case ok:
				more++
			}
		},
	})
	bar.Clear()
	if err != nil {
		return health.Details{}, err
	}
	if more > 0 {
		found = append(found, condition.Condition{
			Name: "damage", Level: condition.Failing,
			Summary: fmt.Sprintf("%d more places are corrupt", more),
			Remedy:  "see all of them with: chronos log verify",
		})
	}
	condition.SortWorstFirst(found)
	details := health.DetailsOf("stopped", found)
	details.Notes = notes
	return details, nil
}

// isOfWholeDir reports whether a finding is a missing path that concerns all partitions.
func isOfWholeDir(err error) bool {
	_, isUnfinished := errors.AsType[*datadir.UnfinishedError](err)
	return isUnfinished || errors.Is(err, metadata.ErrOutdated) || errors.Is(err, journal.ErrMissing)
}

// fileCondition converts a finding to a health condition. It returns false for an informational
// finding, such as a torn write at the end of a log that was never acknowledged.
func fileCondition(f log.Finding) (c condition.Condition, ok bool) {
	c = condition.Condition{
		Name: "damage", Level: condition.Failing,
		Summary: fmt.Sprintf("%s is corrupt at byte %d: %v", f.File, f.Position, f.Err),
		Remedy: "leave the file as it is, and see \"A partition that is offline\" in the manual; its " +
			"partition is offline, the others are served",
	}
	switch f.Severity {
	case log.SeverityCorrupt:
	case log.SeverityDerived:
		c.Name, c.Level = "derived_file", condition.Near
		c.Remedy = "nothing: the server rebuilds this file from other files at startup"
	case log.SeverityInfo:
		return c, false
	}
	return c, true
}
