package command

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/progressbar"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const redriveHelp = `Send the records of a share group's dead letters back to the partitions that
they are from. They are new records there, with a delivery count that begins anew. Other share
groups skip them, unless --all-groups is given. Consumers outside share groups always see them.

The group remembers how far it is. So the command may be interrupted and given again, and sends
nothing twice, unless a step fails in a topic whose message ids are off. It ends at the letters that
are there when it begins: a record that dies again waits for the next time. The letters stay in
their topic.

Letters of other groups are passed over. A letter is lost if its topic is gone, or if it has no copy
of its record and that is gone; the server's log names each.`

const (
	// redriveRate is slow enough for a queue's other records to get through meanwhile.
	redriveRate = 1000
	// redriveSteps is how many requests a second's records are spread over, and redriveStepMax what
	// one of them sends, at most: few enough that the bar moves, and that a signal is heeded soon.
	redriveSteps, redriveStepMax = 10, 1000
)

// redrive is one run of the command.
type redrive struct {
	*shareCommand
	path        string
	rate, limit int64
	dryRun      bool
	allGroups   bool
	bar         *progressbar.Bar
	sum         httpapi.Redriven
}

func (s *shareCommand) newRedrive() *cobra.Command {
	r := &redrive{shareCommand: s}
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:   "redrive GROUP",
		Short: "Send a share group's dead letters back to be worked on",
		Long:  redriveHelp,
		Example: "  chronos share redrive mailers --dry-run\n" +
			"  chronos share redrive mailers --limit 1\n" +
			"  chronos share redrive mailers --rate 50",
		Args: cobra.MatchAll(oneGroup, namedGroups),
		RunE: r.run,
	})
	cmd.Flags().Int64Var(&r.rate, "rate", redriveRate, "most records a second; 0: as fast as it goes")
	cmd.Flags().Int64Var(&r.limit, "limit", 0, "end when so many are sent")
	cmd.Flags().BoolVar(&r.dryRun, "dry-run", false, "count the letters, and send nothing")
	cmd.Flags().BoolVar(&r.allGroups, "all-groups", false,
		"deliver the records to every share group of their topic")
	return cmd
}

func (r *redrive) run(cmd *cobra.Command, args []string) error {
	switch {
	case r.rate < 0:
		return usage.Errorf("--rate is %d; want records a second, or 0 for no bound", r.rate)
	case cmd.Flags().Changed("limit") && r.limit < 1:
		return usage.Errorf("--limit is %d; want 1 or more, or leave it out", r.limit)
	}
	ctx, p := cmd.Context(), r.Printer(cmd)
	r.path = httpapi.SharePath(args[0]) + "/redrive"
	if err := r.ask(ctx, "POST", r.path, httpapi.Redrive{DryRun: true}, &r.sum); err != nil {
		return err
	}
	if r.dryRun {
		return p.Sentence(r.sum, "%s to look at in %s, those of other groups included\n"+
			"nothing was sent: --dry-run", countOf(r.sum.Left, "letter"), output.Graphic(r.sum.Topic))
	}
	total := r.sum.Left
	if r.limit > 0 {
		total = min(total, r.limit)
	}
	r.bar = r.progress(cmd, progressbar.AtEnd, progressbar.Options{What: "sending back", Total: total})
	err := r.send(ctx)
	r.bar.Clear()
	if err != nil {
		err = fmt.Errorf("%w; give the command again for the rest", err)
	}
	return errors.Join(err, p.Sentence(r.sum,
		"sent back: %s from %s; of other groups: %d; lost: %d; left: %d", countOf(r.sum.Sent, "record"),
		output.Graphic(r.sum.Topic), r.sum.Others, r.sum.Lost, r.sum.Left))
}

// send goes from step to step. One that was slow does not make the next ones come sooner.
func (r *redrive) send(ctx context.Context) error {
	for due := time.Duration(0); r.sum.Left > 0 && (r.limit == 0 || r.sum.Sent < r.limit); {
		if err := r.pause(ctx, due-r.clock.Elapsed()); err != nil {
			return err
		}
		began, before := r.clock.Elapsed(), r.sum.Sent
		if err := r.patiently(ctx, func() error { return r.step(ctx) }); err != nil {
			return err
		}
		if r.rate > 0 {
			due = began + time.Duration(r.sum.Sent-before)*time.Second/time.Duration(r.rate)
		}
	}
	return nil
}

// step asks once. A signal waits for the answer, so that the sum is what has happened.
func (r *redrive) step(ctx context.Context) error {
	most := int64(redriveStepMax)
	if r.rate > 0 {
		most = min(most, max(r.rate/redriveSteps, 1))
	}
	if r.limit > 0 {
		most = min(most, r.limit-r.sum.Sent)
	}
	if most == 0 {
		return nil // A try that failed has sent the last ones.
	}
	limit, a := int(most), &httpapi.Redriven{}
	err := r.Client().Ask(context.WithoutCancel(ctx), "POST", r.path,
		httpapi.Redrive{Limit: &limit, Until: r.sum.Until, AllGroups: r.allGroups}, a)
	var problem *httpapi.Problem
	if errors.As(err, &problem) && problem.Redriven != nil {
		a = problem.Redriven
	} else if err != nil {
		return err
	}
	if r.limit > 0 {
		r.bar.Add(a.Sent)
	} else {
		r.bar.Add(r.sum.Left - a.Left)
	}
	r.sum.Sent, r.sum.Others = r.sum.Sent+a.Sent, r.sum.Others+a.Others
	r.sum.Lost, r.sum.Left = r.sum.Lost+a.Lost, a.Left
	return err
}
