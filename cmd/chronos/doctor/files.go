package doctor

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/chronosdb/chronosdb/cmd/chronos/logtool"
	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
)

// foundFilesMax bounds the damaged files that are named. chronos log verify names all.
const foundFilesMax = 100

// examineFiles looks at a data directory that no server uses.
func examineFiles(ctx context.Context, dataDir string) (health.Details, error) {
	var m condition.Monitor
	readings := []condition.Reading{process.DiskSpace(dataDir).Reading()}
	if files, ok := process.DiskInodes(dataDir); ok {
		readings = append(readings, files.Reading())
	}
	m.Look(0, readings)
	found, more := m.Holding(), 0
	var bar logtool.Progress
	if output.IsTerminal(os.Stderr) {
		bar.Screen = os.Stderr
	}
	_, notBroker := os.Stat(filepath.Join(dataDir, datadir.Broker))
	_, err := inspect.Verify(ctx, inspect.VerifyOptions{
		FS: vfs.OS(), DataDir: dataDir, Parallel: runtime.GOMAXPROCS(0),
		OnTotal: bar.Total, OnBytes: bar.Read,
		OnFinding: func(f log.Finding) {
			c, ok := fileCondition(f)
			if notBroker == nil && f.Grade == log.GradeDamage {
				c.Do = "see \"A lost or damaged disk\" in the manual; if other brokers have copies, this" +
					" one gets them"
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
			Name: "damage", Level: condition.Failing, What: fmt.Sprintf("%d more places are damaged", more),
			Do: "see all of them with: chronos log verify",
		})
	}
	condition.SortWorstFirst(found)
	return health.DetailsOf("stopped", found), nil
}

// fileCondition says what a finding means to an operator. What is lost nobody misses is no
// condition, such as a tail that a crash tore before it was acknowledged.
func fileCondition(f log.Finding) (c condition.Condition, ok bool) {
	c = condition.Condition{
		Name: "damage", Level: condition.Failing,
		What: fmt.Sprintf("%s is damaged at byte %d: %v", f.File, f.Position, f.Err),
		Do: "leave the file as it is, and see \"A partition that is offline\" in the manual; its " +
			"partition is offline, the others are served",
	}
	switch f.Grade {
	case log.GradeDamage:
	case log.GradeDerived:
		c.Name, c.Level = "derived_file", condition.Near
		c.Do = "nothing: a start makes it anew from others"
	case log.GradeRemark:
		return c, false
	}
	return c, true
}
