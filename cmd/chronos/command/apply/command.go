package apply

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const help = `Make the server have the topics, queues and recurring records that a YAML file declares:

  name: billing            # owns the recurring records; no other file may have this name
  topics:                  # the keys are the flags of chronos topic create
    - name: invoices
      partitions: 3
      config: {retention.ms: 30d}
  queues:                  # the keys are the flags of chronos queue create
    - name: mails
      attempts: 5
  schedules:               # the keys are the flags of chronos schedule put
    - id: monthly-run
      topic: invoices
      cron: 0 6 1 * *
      value: go

The command checks the whole file, also against the server, before it changes anything. It prints
the differences that it removes. A second run changes nothing, and completes a run that was
interrupted. A setting of a topic or a queue that the file leaves out stays, with a warning.

--reset gives such settings the values of a new topic or queue. It keeps partitions, replicas,
pauses and replication throttles. It also keeps the retention, the cleanup policy and remote
storage, whose reset could delete records.

--prune cancels the recurring records, in any topic, that a file with the same name has declared and
that this file lacks. A file without a list of schedules prunes nothing. The command never deletes a
topic or a queue.

Recurring records need the HTTP API as well as the Kafka protocol.

Exit codes: 0 on success, 1 if the server rejects an entry or is unreachable, 2 if the command line
or the file is invalid.`

// fileBytesMax limits the size of a file.
const fileBytesMax = 64 << 20

// command is one run of chronos apply.
type command struct {
	remote.Command
	server
	path                           string
	dryRun, prunes, adopts, resets bool
}

// New returns the chronos apply command.
func New(clk clock.Clock) *cobra.Command {
	c := &command{Command: remote.New(clk), clock: clk}
	var paths []string
	cmd := c.NewCommand(&cobra.Command{
		Use:   "apply -f FILE",
		Short: "Declare topics, queues and recurring records in a YAML file",
		Long:  help,
		Example: "  chronos apply -f chronos.yaml --prune --dry-run\n" +
			"  chronos apply -f chronos.yaml --prune\n" +
			"  envsubst < chronos.yaml | chronos apply -f - -o json",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 || len(paths) != 1 || paths[0] == "" {
				return usage.Errorf("apply requires exactly one -f FILE; -f - reads standard input")
			}
			c.path = paths[0]
			if cmd.Flags().Changed("http") && !cmd.Flags().Changed("bootstrap") {
				return usage.Errorf("apply also uses the Kafka protocol, so --http requires --bootstrap")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd) },
	})
	flags := cmd.Flags()
	flags.StringArrayVarP(&paths, "file", "f", nil, "the YAML file, or - for standard input")
	commonflag.DryRun(flags, &c.dryRun)
	flags.BoolVar(&c.prunes, "prune", false,
		"cancel the recurring records that this file has declared earlier, and lacks")
	flags.BoolVar(&c.adopts, "adopt", false,
		"take over pending records that have the file's IDs, but belong to another file or to none")
	flags.BoolVar(&c.resets, "reset", false,
		"reset the settings of the file's topics and queues that the file leaves out")
	commonflag.AcceptYes(flags)
	c.AddBootstrapFlags(cmd, &c.broker)
	return c.AddHTTPFlag(cmd)
}

func (c *command) run(cmd *cobra.Command) error {
	data, err := c.readFile(cmd.Context(), cmd.InOrStdin())
	if err != nil {
		return err
	}
	ctx := cmd.Context()
	f, invalid := read(data)
	for _, s := range f.resources {
		s.creation.SetReset(c.resets)
	}
	c.http = c.Client()
	c.producer, err = c.broker.NewClient("chronos-apply")
	if err != nil {
		return err
	}
	defer c.producer.Close()
	k := checker{server: &c.server, file: f, adopts: c.adopts, plan: plan{errors: invalid}}
	err = k.check(ctx, c.prunes)
	p := &k.plan
	if len(f.resources) == 0 && !f.listsRecords && len(invalid) == 0 {
		p.warnings.add(0, "the file declares nothing")
	}
	r := newReport(c.Printer(cmd), cmd.ErrOrStderr(), c.path, f.name, c.dryRun, p)
	count := output.CountOf(int64(len(r.Errors)), "error")
	switch {
	case len(invalid) > 0: // These errors matter more than a server that is unreachable.
		err = usage.Errorf("%s in %s; nothing was changed", count, c.path)
	case err != nil:
		err = fmt.Errorf("%w; nothing was changed", interrupted(ctx, err))
	case len(r.Errors) > 0:
		err = fmt.Errorf("%s in %s; nothing was changed", count, c.path)
	default:
		err = c.runSteps(ctx, p.steps, r)
		if err == nil && !c.dryRun {
			c.renew(ctx, p.renewals)
		}
	}
	return r.finish(err)
}

// renew sends ended records again. The next run sends those that fail, or that it has no time for.
func (c *command) renew(ctx context.Context, ended []*declared) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for i := 0; i < len(ended) && ctx.Err() == nil; i++ {
		_, _ = c.declare(ctx, ended[i], remote.PartitionAny)
	}
}

func (c *command) readFile(ctx context.Context, in io.Reader) ([]byte, error) {
	if c.path == "-" {
		c.path = "stdin"
	} else {
		f, err := os.Open(c.path)
		if err != nil {
			return nil, usage.Errorf("%v", err)
		}
		defer f.Close()
		in = f
	}
	var data []byte
	done := make(chan error, 1)
	// If a signal ends ctx first, the goroutine stays blocked until the process exits.
	go func() {
		var err error
		data, err = io.ReadAll(io.LimitReader(in, fileBytesMax+1))
		done <- err
	}()
	select {
	case <-ctx.Done():
		return nil, errors.New("interrupted; nothing was changed")
	case err := <-done:
		if err != nil {
			return nil, usage.Errorf("%v", err)
		}
	}
	if len(data) > fileBytesMax {
		return nil, usage.Errorf("%s is larger than %s; split it into files with different names", c.path,
			flagvalue.FormatSize(fileBytesMax))
	}
	return data, nil
}

func interrupted(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	return err
}

// runSteps reports each step once it has taken effect, and stops at the first that fails.
func (c *command) runSteps(ctx context.Context, steps []step, r *report) error {
	for _, s := range steps {
		if !c.dryRun {
			if err := c.runStep(ctx, &s); err != nil {
				return fmt.Errorf("%s: %s: %w; the file is applied only in part, so run the command again",
					r.place(s.changes[0].Line), s.changes[0].subject(), interrupted(ctx, err))
			}
		}
		if err := r.add(s.changes); err != nil {
			return err
		}
	}
	return nil
}

func (c *command) runStep(ctx context.Context, s *step) error {
	switch {
	case s.record != nil:
		isUnchanged, err := c.declare(ctx, s.record, s.partition)
		if isUnchanged {
			s.changes = nil
		}
		return err
	case s.pruned != nil:
		return c.prune(ctx, s.pruned)
	}
	applied, err := c.setUp(ctx, s.resource, false)
	if err != nil {
		return err
	}
	if len(applied.Conflicts()) > 0 {
		return errors.New("another client has changed it since it was checked")
	}
	s.changes = changesOf(s.resource, applied)
	return nil
}
