package schedule

import (
	"encoding/base64"
	"os"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const scheduleHelp = `See what is scheduled on a running server, and steer it.

put sends a record through Kafka (--kafka); all others ask the server's HTTP API (--http), which
takes orders from its own machine only, unless it was started with --http-allow-remote-writes.

A pending record is named by topic, partition and position, as list shows them. cancel, move and now
also take a whole selection: --topic, narrowed by --partition, --key, --id, --id-prefix, --due-from
and --due-to; unless that is a single --id, they ask before they begin, or want --yes where nobody
can be asked. Every order may be repeated: what is no longer pending is left alone.

Exit codes: 0 when it is done or nothing was left to do, 1 when the server refuses or cannot be
reached, 2 when the command line is wrong.`

// New builds the commands that see and steer what is scheduled.
func New(c clock.Clock) *cobra.Command { return newFor(c, isAttended) }

// newFor builds them for someone who can be asked before a selection is changed, or not.
func newFor(c clock.Clock, attended func() bool) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "schedule",
		Short: "See and steer what is scheduled: put, list, get, count, cancel, move, now, pause, resume",
		Long:  scheduleHelp,
		Args:  cobra.ArbitraryArgs, // an unknown command is answered below, in one line
		RunE:  usage.HelpOrNearest,
	}
	s := &scheduleCommand{Command: remote.New(c), attended: attended}
	cmd.AddCommand(s.newPut(), s.newList(), s.newGet(), s.newCount(), s.newCancel(), s.newMove(),
		s.newNow(), s.newPause(), s.newResume())
	return cmd
}

// scheduleCommand is what the commands share. One of them runs, once.
type scheduleCommand struct {
	remote.Command
	attended func() bool // whether a person is there to answer
}

// isAttended says whether a person sees what is asked, and can answer.
func isAttended() bool { return output.IsTerminal(os.Stdin) && output.IsTerminal(os.Stderr) }

// selection is a set of pending records, as flags say it.
type selection struct {
	topic, key, id, idPrefix, dueFrom, dueTo string
	partition                                int32
	flags                                    *pflag.FlagSet
}

// selectionFlags are the names of those flags.
var selectionFlags = []string{
	"topic", "partition", "key", "id", "id-prefix", "due-from", "due-to",
}

func (f *selection) register(flags *pflag.FlagSet) {
	f.flags = flags
	flags.StringVar(&f.topic, "topic", "", "of this topic")
	flags.Int32Var(&f.partition, "partition", remote.PartitionAny, "of this partition of the topic")
	flags.StringVar(&f.key, "key", "", "with this key")
	flags.StringVar(&f.id, "id", "", "with this id")
	flags.StringVar(&f.idPrefix, "id-prefix", "", "with an id that begins so")
	flags.StringVar(&f.dueFrom, "due-from", "", "due then or later: RFC 3339 or Unix milliseconds")
	flags.StringVar(&f.dueTo, "due-to", "", "due earlier than that")
	flags.Lookup("partition").DefValue = "0" // which --help takes for none; -1 is not for a person
}

// chosen returns what was set, by the names of the API. --key "" is a key, and bytes that are not
// UTF-8 go in base64.
func (f *selection) chosen() map[string]any {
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
