package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file has the commands that poll a cluster: cluster wait and cluster status --watch.

const clusterWaitHelp = `Wait until all brokers are up and all replicas are in sync. Use it between
the steps of a rolling restart. On a single node, wait until the server is ready.

The command keeps trying while brokers restart or refuse connections, and prints what it is waiting
for on standard error. A cluster must stay in sync for 3 seconds, because brokers need up to 2
seconds to notice that another broker has failed. The command does not wait for the copies of a
move, which chronos cluster operations --watch does.

Exit codes: 0 when the cluster is in sync, 1 after --timeout or a signal, 2 if the command line is
invalid.`

const (
	// waitInterval and watchInterval are the times between two polls.
	waitInterval, watchInterval = 250 * time.Millisecond, time.Second
	// pollTimeout limits one poll, so that a frozen broker is reported and asked again.
	pollTimeout = 5 * time.Second
	// stableFor is how long a cluster must be in sync without interruption. It is longer than a broker
	// counts as alive after its last heartbeat, so a view from before a failure cannot last that long.
	stableFor = 3 * time.Second

	waitDefault, waitMax = 5 * time.Minute, 365 * 24 * time.Hour

	// clearScreen moves the cursor to the top left corner and erases the terminal.
	clearScreen = "\x1b[H\x1b[2J"
)

// isPermanent reports whether another poll would fail in the same way.
func isPermanent(err error) bool {
	return errors.As(err, new(*usage.Error)) || remote.IsAccessError(err)
}

// pollCluster fetches the state of the cluster.
func pollCluster(ctx context.Context, s *remote.Command) (a httpapi.ClusterResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	err = s.Client().Call(ctx, "GET", "/v1/cluster", nil, &a)
	return a, err
}

func newWait(s *remote.Command, c clock.Clock) *cobra.Command {
	timeout := waitDefault
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:     "wait",
		Short:   "Wait until all brokers are up and all replicas are in sync",
		Long:    clusterWaitHelp,
		Example: "  chronos cluster wait\n  chronos cluster wait --timeout 30m",
		Args:    usage.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a, err := awaitInSync(cmd.Context(), c, timeout, s.Address(), cmd.ErrOrStderr(),
				func(ctx context.Context) (httpapi.ClusterResponse, error) { return pollReady(ctx, s) })
			switch {
			case err != nil:
				return err
			case a.Cluster == nil:
				return s.Printer(cmd).Result(a, "the server is ready; it is a single node")
			default:
				return s.Printer(cmd).Result(a, "%d of %[1]d brokers are up; all replicas are in sync",
					len(a.Brokers))
			}
		},
	})
	cmd.Flags().Var(flagvalue.Duration(&timeout, time.Millisecond, waitMax), "timeout",
		"fail if the cluster is not in sync after this time")
	return cmd
}

// pollReady is like pollCluster, but fails if the server does not serve clients.
func pollReady(ctx context.Context, s *remote.Command) (httpapi.ClusterResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	var details health.Details
	if err := s.Client().Call(ctx, "GET", "/health/details", nil, &details); err != nil {
		return httpapi.ClusterResponse{}, err
	}
	if details.Status == health.StatusUnready {
		return httpapi.ClusterResponse{}, fmt.Errorf("the server is not ready: %s", details.State)
	}
	for _, c := range details.Conditions {
		if c.Name == "disk_stall" { // The readiness probe also fails while the disk hangs.
			return httpapi.ClusterResponse{}, errors.New("the server is not ready: its disk hangs")
		}
	}
	return pollCluster(ctx, s)
}

// awaitInSync polls until the cluster has been in sync for stableFor, and returns its last state.
// It writes the reason for waiting to progress whenever that reason changes. A server that is
// starting cannot be reached, so the advice for that case appears only in the returned error.
func awaitInSync(
	parent context.Context, c clock.Clock, timeout time.Duration, addr string, progress io.Writer,
	poll func(context.Context) (httpapi.ClusterResponse, error),
) (httpapi.ClusterResponse, error) {
	ctx, cancel := context.WithCancel(parent)
	defer cancel()
	defer c.AfterFunc(timeout, cancel).Stop()
	reason, shown := "the server has not responded", ""
	var wasInSync bool
	var since time.Duration // when the first of the consecutive polls that were in sync ended
	for {
		began := c.Elapsed()
		a, err := poll(ctx)
		if isPermanent(err) {
			return a, err
		}
		if ctx.Err() != nil {
			break
		}
		obstacle := obstacleOf(a, err)
		if obstacle == "" && !wasInSync {
			since = c.Elapsed()
		}
		switch wasInSync = obstacle == ""; {
		case wasInSync && (a.Cluster == nil || began-since >= stableFor):
			return a, nil
		case wasInSync:
			reason, shown = fmt.Sprintf("the replicas have been in sync for less than %s", stableFor), ""
		default:
			if reason = obstacle; errors.Is(err, remote.ErrUnreachable) {
				obstacle = fmt.Sprintf("the server is not reachable yet at %s; the command waits up to %s "+
					"(--timeout)", addr, flagvalue.ShortDuration(timeout))
			}
			if obstacle != shown {
				shown = obstacle
				fmt.Fprintln(progress, "waiting:", shown)
			}
		}
		if !task.Sleep(c, waitInterval, ctx.Done()) {
			break
		}
	}
	if parent.Err() != nil {
		return httpapi.ClusterResponse{}, fmt.Errorf("%w: %s", errInterrupted, reason)
	}
	return httpapi.ClusterResponse{}, fmt.Errorf("timed out after %s: %s",
		flagvalue.ShortDuration(timeout), reason)
}

// obstacleOf returns why the result of a poll does not show a cluster that is in sync, or "".
func obstacleOf(a httpapi.ClusterResponse, err error) string {
	switch {
	case err != nil:
		return output.Graphic(usage.OneLine(err))
	case a.Cluster == nil:
		return ""
	case len(a.Brokers) == 0 || len(a.Groups) == 0:
		return "the cluster has not formed yet"
	}
	var reasons []string
	for _, b := range a.Brokers {
		switch {
		case b.State == httpapi.StateDown && b.IsBeingRemoved:
			reasons = append(reasons, fmt.Sprintf("broker %d is down, and is being removed", b.Node))
		case b.State == httpapi.StateDown:
			reasons = append(reasons, fmt.Sprintf("broker %d is down", b.Node))
		case b.State != "up":
			reasons = append(reasons, fmt.Sprintf("broker %d is not serving (%s)", b.Node, inWords(b.State)))
		case b.CatchingUp:
			reasons = append(reasons, fmt.Sprintf("broker %d is catching up", b.Node))
		}
	}
	unsynced := 0
	for _, g := range a.Groups {
		if !isInSync(g) {
			unsynced++
		}
	}
	if unsynced > 0 {
		reasons = append(reasons, fmt.Sprintf("replica groups not in sync: %d of %d", unsynced,
			len(a.Groups)))
	}
	return strings.Join(reasons, "; ")
}

// isInSync reports whether a replica group accepts writes and has all its members in the ISR. A
// group of one or two members is always at risk, so that state does not count. Neither do
// joining and leaving members, because the group is fully replicated without them.
func isInSync(g httpapi.ReplicaGroup) bool {
	for _, m := range g.Members {
		if m.IsJoining || m.IsLeaving {
			continue
		}
		if !m.InSync || m.State == "copying" || m.State == "damaged" {
			return false
		}
	}
	return g.State == httpapi.StateOK || g.State == "at_risk"
}

// clusterWatch prints the results of the polls of chronos cluster status --watch.
type clusterWatch struct {
	errOut  io.Writer
	redraws bool   // standard output is a terminal
	last    string // identifies the previous result
}

// watchCluster prints the state of the cluster until a signal arrives.
func watchCluster(cmd *cobra.Command, s *remote.Command, c clock.Clock) error {
	out, isFile := cmd.OutOrStdout().(*os.File)
	w := clusterWatch{errOut: cmd.ErrOrStderr(), redraws: isFile && output.IsTerminal(out)}
	for ctx := cmd.Context(); ; {
		a, err := pollCluster(ctx, s)
		if isPermanent(err) {
			return err
		}
		if ctx.Err() != nil {
			return nil
		}
		err = w.show(s.Printer(cmd), statusOf(ctx, s, a), err)
		if err != nil || !task.Sleep(c, watchInterval, ctx.Done()) {
			return err
		}
	}
}

// show prints the result of one poll, unless it would repeat the previous result in a file or pipe.
func (w *clusterWatch) show(p *output.Printer, a status, failure error) error {
	current, err := fingerprint(a, failure)
	redraws := w.redraws && !p.JSON
	if err != nil || current == w.last && !redraws {
		return err
	}
	var frame bytes.Buffer // A single write keeps the terminal from flickering.
	if redraws {
		frame.WriteString(clearScreen)
	} else if w.last != "" && !p.JSON {
		frame.WriteString("\n")
	}
	w.last = current
	if failure != nil && !redraws {
		fmt.Fprintf(w.errOut, "%s: %s\n", output.Timestamp(p.Now), current)
		return nil
	}
	if !p.JSON {
		fmt.Fprintln(&frame, output.Timestamp(p.Now))
	}
	if failure != nil {
		fmt.Fprintln(&frame, current)
	} else if err := printCluster(&output.Printer{Out: &frame, JSON: p.JSON}, a); err != nil {
		return err
	}
	_, err = frame.WriteTo(p.Out)
	return err
}

// fingerprint returns the text of a poll's result without the clock offsets, which differ from one
// heartbeat to the next. It also leaves out the disks and the estimates of operations.
func fingerprint(a status, failure error) (string, error) {
	if failure != nil {
		return output.Graphic(usage.OneLine(failure)), nil
	}
	if a.Cluster != nil {
		steady := *a.Cluster
		steady.Brokers = nil
		for _, b := range a.Brokers {
			if b.ClockAheadMs != nil {
				b.ClockAheadMs = new(int64)
			}
			steady.Brokers = append(steady.Brokers, b)
		}
		a.Cluster = &steady
	}
	a.Health, a.Operations = slices.Clone(a.Health), slices.Clone(a.Operations)
	for i := range a.Health {
		a.Health[i].Disk = nil
	}
	for i := range a.Operations {
		a.Operations[i].BytesDone, a.Operations[i].TimeLeftMs = 0, nil
	}
	var text strings.Builder
	err := printCluster(&output.Printer{Out: &text}, a)
	return text.String(), err
}
