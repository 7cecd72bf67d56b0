package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/logtool"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const help = `Report a server's current and imminent problems, and how to fix them.

By default the command queries a running server, which gives the most complete report. For a server
that does not start, --data-dir checks the free disk space and reads every file, as
"chronos log verify" does. The command changes nothing.

In a cluster, the broker that is asked collects the problems of all brokers. The report then begins
with each broker's disk, and a broker that does not respond counts as a problem.

The command dials each advertised address. Another cluster there is a problem. So is no response, if
--bootstrap is on another machine; otherwise that is a note.

It prints one line per problem, most severe first, and then a note for each paused topic, drained
broker, running operation, recent recovery, and feature level that can be raised. A note is no
problem.

Exit codes: 0 if there are no problems, 1 if there are problems or the server is unreachable, 2 if
the command line is invalid.`

// responseTimeout limits each request. A broker waits for the others for much less.
const responseTimeout = 10 * time.Second

// command holds the flags of chronos doctor.
type command struct {
	remote.Command // provides --http and --output
	dataDir        string
	timeout        time.Duration
}

// New returns the chronos doctor command.
func New(c clock.Clock) *cobra.Command { return newWithin(c, responseTimeout) }

func newWithin(c clock.Clock, timeout time.Duration) *cobra.Command {
	d := &command{Command: remote.New(c), timeout: timeout}
	cmd := d.NewHTTPCommand(&cobra.Command{
		Use:     "doctor",
		Short:   "Diagnose a server's problems and suggest remedies",
		Long:    help,
		Example: "  chronos doctor\n  chronos doctor --data-dir /var/lib/chronosdb",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			found, err := d.examine(cmd)
			if err != nil {
				return err
			}
			r := report{Details: found}
			if d.dataDir == "" {
				r.PausedTopics = d.Client().PausedTopics(cmd.Context(), "")
				client := d.ClientWithin(d.timeout)
				r.addCluster(cmd.Context(), client)
				r.checkAddresses(cmd.Context(), client)
			}
			if err := r.print(d.Printer(cmd)); err != nil {
				return err
			}
			return r.verdict()
		},
	})
	cmd.Flags().Var(flagvalue.Text(&d.dataDir, "directory"), "data-dir",
		"check the data directory of a stopped server")
	return cmd
}

func (d *command) examine(cmd *cobra.Command) (found health.Details, err error) {
	if d.dataDir != "" {
		for _, flag := range []string{"http", "bootstrap", "profile"} {
			if cmd.Flags().Changed(flag) {
				return found, usage.Errorf("--%s and --data-dir cannot be used together", flag)
			}
		}
		logtool.WarnIfInUse(vfs.OS(), d.dataDir, cmd.ErrOrStderr())
		return examineFiles(cmd.Context(), d.dataDir)
	}
	err = d.ClientWithin(d.timeout).Call(cmd.Context(), "GET", "/health/details", nil, &found)
	if err != nil && !remote.IsAccessError(err) {
		err = fmt.Errorf("%w; to check the files of a stopped server, run chronos doctor --data-dir",
			err)
	}
	return found, err
}

// errUnhealthy makes the command exit with code 1 after it has printed problems.
var errUnhealthy = errors.New("problems were found")

// report is the output of chronos doctor.
type report struct {
	health.Details
	PausedTopics   []string              `json:"paused_topics,omitempty"`
	DrainedBrokers []int32               `json:"drained_brokers,omitempty"`
	Operations     []operations.Progress `json:"operations,omitempty"` // the running ones
	RecentLoss     *httpapi.Loss         `json:"recent_loss,omitempty"`
	Brokers        []remote.BrokerHealth `json:"brokers,omitempty"`
	// RackRisk is that of httpapi.Cluster, unless a condition reports it.
	RackRisk string `json:"rack_risk,omitempty"`
	// Unchecked says why the report does not cover the other brokers.
	Unchecked string `json:"unchecked,omitempty"`

	isIncomplete bool // Unchecked is due to a failure, and not to a permission

	cluster *httpapi.Cluster // nil on a single node
}

// addCluster adds the health of the other brokers, and the states of a cluster that an operator has
// chosen and may have forgotten.
func (r *report) addCluster(ctx context.Context, client *remote.HTTPClient) {
	c, err := client.Cluster(ctx)
	if remote.IsUnanswered(err) && r.Status != health.StatusUnready {
		r.Unchecked, r.isIncomplete = usage.OneLine(err), true
	}
	r.cluster = c
	if c == nil {
		return
	}
	for _, b := range c.Brokers {
		if b.IsDrained {
			r.DrainedBrokers = append(r.DrainedBrokers, b.Node)
		}
	}
	r.RecentLoss = recentLoss(c.LastLoss, client.ServerTime(0))
	r.Operations = client.RunningOperations(ctx)
	if r.Status == health.StatusUnready {
		return
	}
	if checkup, err := client.Checkup(ctx); err != nil {
		r.Unchecked, r.isIncomplete = usage.OneLine(err), remote.IsUnanswered(err)
	} else {
		r.addCheckup(c.Responder, checkup)
	}
	if !r.has(racksCondition) {
		r.RackRisk = c.RackRisk
	}
}

func (r *report) verdict() error {
	switch {
	case r.Status != health.StatusOK:
		return errUnhealthy
	case r.isIncomplete:
		return errors.New("the check is incomplete; repeat it, or ask another broker")
	default:
		return nil
	}
}

func operationNote(o operations.Progress) string {
	note := fmt.Sprintf("note: operation %d (%s) has finished %d of %s", o.ID, o.Kind, o.MovesDone,
		output.CountOf(int64(o.Moves), "move"))
	if o.WaitsFor != "" {
		note += ", and is waiting: " + o.WaitsFor
	}
	return output.Graphic(note) + "; watch it with: chronos cluster operations --watch"
}

func (r *report) print(p *output.Printer) error {
	var lines []string
	if len(r.Brokers) > 0 && !p.JSON {
		if err := p.Table(remote.HealthRows(r.Brokers)); err != nil {
			return err
		}
		lines = append(lines, "")
	}
	switch {
	case r.Status == health.StatusUnready:
		lines = append(lines, "failing: the server does not serve clients yet: "+r.State)
	case len(r.Conditions) == 0 && !r.isIncomplete:
		lines = append(lines, "all is well")
	}
	for _, c := range r.Conditions {
		if c.Broker != nil {
			c.Summary = fmt.Sprintf("on broker %d, %s", *c.Broker, c.Summary)
		}
		lines = append(lines, fmt.Sprintf("%s: %s", c.Level, health.Line(c.Condition)))
	}
	for _, n := range r.Notes {
		lines = append(lines, "note: "+output.Graphic(n.Summary+"; "+n.Remedy))
	}
	if r.Unchecked != "" {
		lines = append(lines, "note: only one broker was checked: "+output.Graphic(r.Unchecked))
	}
	if r.RackRisk != "" {
		lines = append(lines, "note: "+r.RackRisk+"; only more brokers in other racks can change that")
	}
	for _, topic := range r.PausedTopics {
		lines = append(lines, remote.PausedNote(topic))
	}
	for _, node := range r.DrainedBrokers {
		lines = append(lines, fmt.Sprintf("note: broker %d is drained; let it lead again with: "+
			"chronos cluster drain %[1]d --undo", node))
	}
	for _, o := range r.Operations {
		lines = append(lines, operationNote(o))
	}
	if r.RecentLoss != nil {
		lines = append(lines, lossNote(r.RecentLoss))
	}
	return p.Result(r, "%s", strings.Join(lines, "\n"))
}
