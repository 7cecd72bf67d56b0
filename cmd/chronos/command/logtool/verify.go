package logtool

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"runtime"
	"time"

	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/signals"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/inspect"
)

const logVerifyHelp = `Read a whole data directory and check every file in it.

For each log, the command checks the checksum and position of every batch, and compares both
indexes, the leader epochs and the recovery-point file with the batches. For each partition, it
compares the scheduling decisions in the staging log, the deliveries and the producer snapshot with
both logs. It also checks the metadata, the commit journal and its references to segments, the
checksums of the schedule index and, in a cluster, the Raft logs. Batches in shared files are
checked as part of their segments. Of a tiered partition, only the local files are checked.

The command changes nothing. It prints each finding with its file, byte position and severity, and
exits with code 1 if it finds corruption. The severities are:
  remark   no data is lost, as with a torn write that was never acknowledged
  derived  a file is corrupt, but the server rebuilds it from other files
  damage   data that was synced to disk is corrupt`

// errInterrupted is returned when a signal stops the verification.
var errInterrupted = errors.New("interrupted: not all files were verified")

func newLogVerify() *cobra.Command {
	format := output.Format("text")
	dataDir, parallel := defaults.DataDir, runtime.GOMAXPROCS(0)
	cmd := &cobra.Command{
		Use:     "verify",
		Short:   "Check every file of a data directory",
		Long:    logVerifyHelp,
		Example: "  chronos log verify --data-dir /var/lib/chronosdb",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if parallel < 1 || parallel > inspect.VerifyParallelMax {
				return usage.Errorf("--parallel is %d; want 1 to %d", parallel, inspect.VerifyParallelMax)
			}
			ctx, stop := signals.Context(cmd.Context())
			defer stop()
			fsys := vfs.OS()
			WarnIfInUse(fsys, dataDir, cmd.ErrOrStderr())
			v := &verifier{out: &dumpWriter{out: cmd.OutOrStdout(), json: format == "json"}}
			if output.IsTerminal(os.Stderr) {
				v.Screen = cmd.ErrOrStderr()
			}
			return v.run(ctx, inspect.VerifyOptions{FS: fsys, DataDir: dataDir, Parallel: parallel})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&dataDir, "data-dir", dataDir, "the data directory")
	flags.VarP(&format, "output", "o", "format of the output")
	flags.IntVar(&parallel, "parallel", parallel, "maximum number of directories to read concurrently")
	return cmd
}

// verifier prints the findings of inspect.Verify. Its callbacks are called by one goroutine at a
// time.
type verifier struct {
	out *dumpWriter
	Progress

	found  map[log.Severity]int
	failed error // the first error from writing the output
}

func (v *verifier) run(ctx context.Context, o inspect.VerifyOptions) error {
	v.found = map[log.Severity]int{}
	o.OnTotal, o.OnBytes, o.OnFinding, o.OnDir = v.Total, v.Read, v.finding, v.directory
	began := clock.Real().Now()
	dirs, err := inspect.Verify(ctx, o)
	v.Clear()
	if err != nil && ctx.Err() != nil {
		return errInterrupted
	}
	if err := cmp.Or(err, v.failed); err != nil {
		return err
	}
	if err := v.summary(dirs, clock.Real().Now().Sub(began)); err != nil {
		return err
	}
	return corruptionError(v.found[log.SeverityCorrupt] + v.found[log.SeverityDerived])
}

// Progress is a progress bar for the bytes that a verification has read.
type Progress struct {
	Screen io.Writer // where the bar is drawn; nil disables it
	bar    *progressbar.ProgressBar
}

// Total starts the bar with the total number of bytes to read.
func (p *Progress) Total(bytes int64) {
	if p.Screen == nil {
		return
	}
	p.bar = progressbar.NewOptions64(bytes,
		progressbar.OptionSetWriter(p.Screen), progressbar.OptionSetDescription("verifying"),
		progressbar.OptionShowBytes(true), progressbar.OptionSetPredictTime(true),
		progressbar.OptionThrottle(100*time.Millisecond), progressbar.OptionClearOnFinish())
}

// Read advances the bar by n bytes.
func (p *Progress) Read(n int64) {
	if p.bar != nil {
		_ = p.bar.Add64(n) // A failure to draw the bar is harmless.
	}
}

// Clear erases the bar, so that a line can be printed in its place.
func (p *Progress) Clear() {
	if p.bar != nil {
		_ = p.bar.Clear() // A failure to erase the bar is harmless.
	}
}

func (v *verifier) finding(found log.Finding) {
	v.found[found.Severity]++
	v.Clear()
	v.failed = cmp.Or(v.failed, v.out.finding(found))
}

// directory prints a line for a verified directory. Text output omits the line while a progress bar
// is shown.
func (v *verifier) directory(f inspect.VerifiedDir) {
	if v.bar != nil && !v.out.json {
		return
	}
	var segments, bytes, batches int64
	for _, sum := range f.Logs {
		segments += int64(sum.Segments)
		bytes += sum.Bytes
		batches += sum.Batches
	}
	err := v.out.line(dumpLine{kind: "folder", fields: []dumpField{
		kv("name", f.Name), kv("dir", f.Dir), kv("segments", segments), kv("batches", batches),
		kv("bytes", bytes), kv("damaged_places", f.Problems),
	}})
	v.failed = cmp.Or(v.failed, err)
}

// summary prints the final line with the totals.
func (v *verifier) summary(dirs []inspect.VerifiedDir, took time.Duration) error {
	var logs, segments int
	var batches, records, bytes int64
	for _, f := range dirs {
		for _, sum := range f.Logs {
			logs++
			segments += sum.Segments
			batches += sum.Batches
			records += sum.Records
			bytes += sum.Bytes
		}
	}
	return v.out.line(dumpLine{kind: "summary", fields: []dumpField{
		kv("folders", len(dirs)), kv("logs", logs), kv("segments", segments),
		kv("batches", batches), kv("records", records), kv("bytes", bytes),
		kv("damage", v.found[log.SeverityCorrupt]), kv("derived", v.found[log.SeverityDerived]),
		kv("remarks", v.found[log.SeverityInfo]), kv("seconds", math.Round(10*took.Seconds())/10),
	}})
}
