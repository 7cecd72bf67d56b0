package cluster

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/prompt"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

// operationHelp ends the help of each command that starts an operation.
const operationHelp = `

The command shows its plan, with the free space and the racks that it leaves, and then the progress.
A plan that does not fit on the disks is refused. The cluster does the work, so Ctrl-C only stops
the watching. Run the same command again to watch the running operation, or stop the operation with
chronos cluster cancel. chronos cluster throttle limits the speed of copies.

Exit codes: 0 when the operation is done, or has started with --no-wait; 1 if it is refused or
cancelled, or if the watching ends early; 2 if the command line is invalid.`

// starter holds the flags of a command that starts an operation.
type starter struct {
	*remote.Command
	clock          clock.Clock
	dryRun, noWait bool
}

func (s *starter) addFlags(cmd *cobra.Command) *cobra.Command {
	commonflag.DryRun(cmd.Flags(), &s.dryRun)
	cmd.Flags().BoolVar(&s.noWait, "no-wait", false, "exit as soon as the cluster has the request")
	return s.NewHTTPCommand(cmd)
}

// order describes the request of a command that starts an operation.
type order struct {
	path        string
	body        func(httpapi.Confirmation) any
	nothingToDo string // explains an empty plan
	question    string // if it is set, a user at a terminal must agree to the plan
	// needsQuestion, if not nil, says which plans the question is for.
	needsQuestion func(plan *operations.Plan) bool
	isBound       bool // the server chooses the moves, so a confirmation needs the plan's token
}

// start sends an order, prints the plan, and follows the operation.
func (s *starter) start(cmd *cobra.Command, o order) error {
	w, p := newWatcher(cmd, s.Command, s.clock), s.Printer(cmd)
	asks := o.question != "" && !s.dryRun && commonflag.HasTerminal(cmd)
	plan, err := s.send(cmd, o, httpapi.Confirmation{DryRun: s.dryRun || asks})
	switch {
	case err != nil:
		return err
	case len(plan.Moves)+len(plan.Brokers) == 0 && plan.Operation == 0:
		if !p.JSON {
			err = printWarnings(p, plan)
		}
		return cmp.Or(err, p.Result(plan, "nothing to do: %s", o.nothingToDo))
	case !p.JSON:
		err = printPlan(p, plan)
	case asks:
		err = printPlan(&output.Printer{Out: cmd.ErrOrStderr()}, plan)
	}
	if err == nil && asks && !plan.IsResumed {
		plan, err = s.confirm(cmd, o, plan)
	}
	if problem, ok := errors.AsType[*httpapi.Problem](err); ok && problem.IsStale() {
		fmt.Fprintln(cmd.ErrOrStderr(), usage.OneLine(err))
		return s.start(cmd, o)
	}
	if err == nil {
		err = s.printStart(p, plan)
	}
	if err != nil || s.dryRun || s.noWait {
		return err
	}
	return w.follow(cmd.Context(), p, plan.Operation)
}

// confirm asks about a plan that has been printed, and starts it.
func (s *starter) confirm(
	cmd *cobra.Command, o order, plan *operations.Plan,
) (*operations.Plan, error) {
	var how httpapi.Confirmation
	if o.isBound {
		if plan.Preview == "" {
			return nil, httpapi.ErrNoToken
		}
		how.Preview = &plan.Preview
	}
	if (o.needsQuestion == nil || o.needsQuestion(plan)) &&
		!prompt.Confirm(cmd.Context(), cmd.InOrStdin(), cmd.ErrOrStderr(), o.question) {
		return nil, errors.New("nothing was changed: the plan was not confirmed")
	}
	return s.send(cmd, o, how)
}

func (s *starter) send(
	cmd *cobra.Command, o order, how httpapi.Confirmation,
) (*operations.Plan, error) {
	plan := new(operations.Plan)
	err := s.Client().Call(cmd.Context(), "POST", o.path, o.body(how), plan)
	if _, hasResponded := errors.AsType[*httpapi.Problem](err); !hasResponded && !how.DryRun &&
		err != nil && cmd.Context().Err() != nil {
		err = fmt.Errorf("%w; chronos cluster operations shows whether the operation has started",
			errInterrupted)
	}
	return plan, err
}

// printStart says what has become of a plan.
func (s *starter) printStart(p *output.Printer, plan *operations.Plan) error {
	text := fmt.Sprintf("operation %d has started", plan.Operation)
	if plan.IsResumed {
		text = fmt.Sprintf("operation %d is already running", plan.Operation)
	}
	switch {
	case s.dryRun && plan.IsResumed:
		text += "\n" + commonflag.NothingChanged
	case s.dryRun:
		text = commonflag.NothingChanged
	case s.noWait:
		text += fmt.Sprintf("; watch it with: chronos cluster operations %d --watch", plan.Operation)
	}
	return p.Result(plan, "%s", text)
}
