package main

import (
	"errors"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/apply"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/backup"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/cluster"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/doctor"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/healthcheck"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/logtool"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/queue"
	runs "github.com/chronosdb/chronosdb/cmd/chronos/command/run"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/schedule"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/security"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	rootShort = "A log server that speaks the Kafka protocol and delivers records when they are due"
	rootHelp  = rootShort + `.

Start it with "chronos serve", point any Kafka client at 127.0.0.1:9092, and give a record the
header chronos-schedule-delay=10s: consumers see it ten seconds later, not before.

The other commands find a server through --bootstrap, CHRONOS_BOOTSTRAP or a profile; see
"chronos profile --help".`
)

// newRoot builds the command tree. Execute returns errors without printing them, and main prints
// them on one line.
func newRoot() *cobra.Command {
	root := &cobra.Command{
		Use:           "chronos",
		Short:         rootShort,
		Long:          rootHelp,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cobra.ArbitraryArgs, // RunE reports unknown subcommands.
	}
	root.RunE = usage.HelpOrNearest
	root.SetFlagErrorFunc(flagError)
	usage.SimplifyHelp(root)
	c := clock.Real()
	group := func(title string, members ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title + ":"})
		for _, cmd := range members {
			cmd.GroupID = title
		}
		root.AddCommand(members...)
	}
	group("Basics", newServe(), commands.NewProduce(c), commands.NewConsume(c), schedule.New(c))
	topic := commands.NewTopic(c)
	topic.AddCommand(backup.NewTopicRestore(c))
	group("Topics and consumers", topic, commands.NewGroup(c), commands.NewTxn(c), newRelay(c))
	group("Job queues", queue.New(c), queue.NewShare(c), runs.New(c), newOutbox(c))
	group("Operations", apply.New(c), cluster.New(c), backup.New(c), backup.NewRestore(c),
		commands.NewClock(c))
	group("Diagnostics", doctor.New(c), healthcheck.New(), logtool.New(), bench.New(c))
	group("Security", security.Commands(c)...)
	root.AddCommand(profile.New(), newVersion())
	root.InitDefaultCompletionCmd("serve")
	return root
}

// flagError recognizes a flag of the server without its command, as in docker run IMAGE --dev.
func flagError(cmd *cobra.Command, err error) error {
	var unknown *pflag.NotExistError
	if !cmd.HasParent() && cmd.Flags().NArg() == 0 && errors.As(err, &unknown) {
		if name := unknown.GetSpecifiedName(); newServe().Flags().Lookup(name) != nil {
			return usage.Errorf("unknown flag --%s; did you mean chronos serve --%[1]s?", name)
		}
	}
	return usage.CommandFlagError(cmd, err)
}
