package schedule

import (
	"encoding/base64"
	"os"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const scheduleHelp = `Inspect and change the scheduled records of a running server.

put uses the Kafka protocol. The other commands use the server's HTTP API, which accepts changes
only from the server's own machine, unless the server was started with --http-allow-remote-writes.

A pending record is identified by its topic, partition and position, as shown by list. cancel, move
and now also accept a selection: --topic, narrowed by --partition, --key, --id, --id-prefix,
--due-from and --due-to. Unless the selection is a single --id, they show what they would change and
then ask, or require --yes if there is no terminal. --dry-run only shows it. These operations are
safe to repeat, because they skip records that are no longer pending.

cancel with --id or --id-prefix also reaches the jobs that are unfinished or dead in a share group.

Exit codes: 0 on success or if there was nothing to do, 1 if the server rejects the request or is
unreachable, 2 if the command line is invalid.`

// New returns the chronos schedule command.
func New(c clock.Clock) *cobra.Command { return newFor(c, isInteractive) }

// newFor builds the command. The function interactive reports whether the user can be prompted
// before a selection is changed.
func newFor(c clock.Clock, interactive func() bool) *cobra.Command {
	s := &scheduleCommand{Command: remote.New(c), interactive: interactive}
	return usage.Parent("schedule",
		"Manage scheduled records, and show what happened to a schedule ID", scheduleHelp,
		s.newPut(), s.newList(), s.newGet(), s.newCount(), s.newHistory(), s.newCancel(),
		s.newMove(), s.newNow(), s.newTrigger(), s.newPause(), s.newResume())
}

// scheduleCommand holds the state that the subcommands share. A process runs only one of them.
type scheduleCommand struct {
	remote.Command
	interactive func() bool // reports whether the user can be prompted
}

// isInteractive reports whether a user at a terminal can see and answer a prompt.
func isInteractive() bool { return output.IsTerminal(os.Stdin) && output.IsTerminal(os.Stderr) }

// selection holds the flags that select a set of pending records.
type selection struct {
	topic, key, id, idPrefix, dueFrom, dueTo string
	partition                                int32
	flags                                    *pflag.FlagSet
}

// selectionFlags are the names of the flags of a selection.
var selectionFlags = []string{
	"topic", "partition", "key", "id", "id-prefix", "due-from", "due-to",
}

func (f *selection) register(flags *pflag.FlagSet) {
	f.flags = flags
	flags.StringVarP(&f.topic, "topic", "t", "", "select records of this topic")
	flags.Int32VarP(&f.partition, "partition", "p", remote.PartitionAny,
		"select records of this partition of --topic")
	flags.StringVarP(&f.key, "key", "k", "", "select records with this key")
	flags.StringVar(&f.id, "id", "", "select records with this schedule ID")
	flags.StringVar(&f.idPrefix, "id-prefix", "", "select records whose schedule ID has this prefix")
	flags.StringVar(&f.dueFrom, "due-from", "",
		"select records due at or after this time: RFC 3339 or Unix milliseconds")
	flags.StringVar(&f.dueTo, "due-to", "", "select records due before this time")
	flags.Lookup("partition").DefValue = "0" // Hide the internal -1: --help omits a zero default.
}

// params returns the flags that were set, keyed by their HTTP API parameter names. --key "" selects
// the empty key. Values that are not valid UTF-8 are sent in base64.
func (f *selection) params() map[string]any {
	all := map[string]any{}
	values := []any{f.topic, f.partition, f.key, f.id, f.idPrefix, f.dueFrom, f.dueTo}
	for i, flag := range selectionFlags {
		if !f.flags.Changed(flag) {
			continue
		}
		value := values[i]
		name := apiName(flag)
		if text, ok := value.(string); ok && !utf8.ValidString(text) {
			name, value = name+"_base64", base64.StdEncoding.EncodeToString([]byte(text))
		}
		all[name] = value
	}
	return all
}
