package backup

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/restore"
)

// restored is the JSON output of chronos restore, and of each update with --follow.
type restored struct {
	Backup       backup.Summary `json:"backup"`
	DataDir      string         `json:"data_dir"`
	ClusterID    string         `json:"cluster_id"`
	Topics       int            `json:"topics"`
	Partitions   int            `json:"partitions"`
	Bytes        int64          `json:"bytes"`
	FetchedBytes int64          `json:"fetched_bytes"`
	IsUnchanged  bool           `json:"unchanged"`
	Notes        []string       `json:"notes,omitempty"`
	ServeCommand string         `json:"serve_command"`
	RemoteBytes  int64          `json:"remote_bytes,omitempty"`
}

// skipped is the JSON output for a directory on which a server has run.
type skipped struct {
	DataDir   string `json:"data_dir"`
	IsStarted bool   `json:"started"`
}

func (r *restoration) restoredOf(result *restore.Result) restored {
	return restored{
		result.Backup, r.o.DataDir, result.ClusterID, result.Topics, result.Partitions, result.Bytes,
		result.FetchedBytes, result.IsUnchanged, result.Notes, serveCommand(r.o), result.RemoteBytes,
	}
}

func (r *restoration) printStarted(cmd *cobra.Command) error {
	return r.Printer(cmd).Result(skipped{r.o.DataDir, true},
		"a server has started on %s, so the directory is left as it is", r.o.DataDir)
}

func (r *restoration) printUpdate(p *output.Printer, result *restore.Result) error {
	line := fmt.Sprintf("%s %s is at backup %s, which is %s old; fetched %s", output.Timestamp(p.Now),
		r.o.DataDir, result.Backup.ID, ageOf(result.Backup, p.Now),
		flagvalue.RoundedSize(result.FetchedBytes))
	return p.Result(r.restoredOf(result), "%s",
		output.Graphic(strings.Join(append([]string{line}, result.Notes...), "; ")))
}

func (r *restoration) printRestored(
	p *output.Printer, result *restore.Result, took time.Duration,
) error {
	b := result.Backup
	result.Notes = append(result.Notes, group.RestoreWarning)
	lines := []string{
		fmt.Sprintf("restored backup %s to %s: %s", b.ID, r.o.DataDir,
			contentsOf(result.Topics, result.Partitions, result.Bytes)),
		fmt.Sprintf("fetched %s in %s; the data is as of %s, %s ago",
			flagvalue.RoundedSize(result.FetchedBytes), roughly(took), output.Timestamp(b.TakenAt),
			ageOf(b, p.Now)),
	}
	if result.RemoteBytes > 0 {
		lines[0] += ", and " + flagvalue.RoundedSize(result.RemoteBytes) + " in remote storage"
	}
	for _, note := range result.Notes {
		lines = append(lines, "note: "+output.Graphic(note))
	}
	lines = append(lines, "", "Next steps:")
	for i, step := range nextSteps(r.o, b.ID) {
		lines = append(lines, fmt.Sprintf("%d. %s", i+1, step))
	}
	return p.Result(r.restoredOf(result), "%s", strings.Join(lines, "\n"))
}

func nextSteps(o restore.Options, backupID string) (steps []string) {
	const indent = "\n     "
	start := "Start the server. Add your usual settings, such as addresses and security:"
	if len(o.Peers) > 1 {
		steps = append(steps, fmt.Sprintf("Run this restore for each other broker, with its own "+
			"--node-id and with --backup %s.", backupID))
		start = "Start each broker. Add your usual settings, such as addresses and --peer-cert:"
	}
	finish := "Review the overdue records, and resume deliveries:"
	return append(steps, start+indent+serveCommand(o), finish+indent+"chronos restore finish")
}

// takeoverAdvice says how to put a standby directory into service.
func takeoverAdvice(o restore.Options) string {
	stop := "stop this command"
	if len(o.Peers) > 1 {
		stop += " on all brokers, restore each once more with the same --backup"
	}
	return fmt.Sprintf("to take over, %s, run %s, and then chronos restore finish", stop,
		serveCommand(o))
}

// serveCommand returns the command line that starts a server on a restored directory.
func serveCommand(o restore.Options) string {
	line := "chronos serve --data-dir " + output.ShellWord(o.DataDir)
	if o.Remote != nil {
		line += " --remote-storage " + output.ShellWord(o.Remote.String())
	}
	if len(o.Peers) > 0 || int64(o.NodeID) != config.Default().NodeID {
		line += fmt.Sprintf(" --node-id %d", o.NodeID)
	}
	if len(o.Peers) == 0 {
		return line
	}
	var peers []string
	for _, id := range slices.Sorted(maps.Keys(o.Peers)) {
		peers = append(peers, fmt.Sprintf("%d@%s", id, o.Peers[id]))
	}
	return fmt.Sprintf("%s --peer-addr %s --peers %s", line, output.ShellWord(o.Peers[o.NodeID]),
		output.ShellWord(strings.Join(peers, ",")))
}
