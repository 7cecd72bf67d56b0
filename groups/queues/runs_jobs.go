package queues

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/timer/run"
)

// This file connects the runs of a workflow queue to the jobs of its share group. The two are
// stored apart, so a job counts only while its record has the run's turn. See timer/run/DESIGN.md.

// staleRoundsMax bounds the leases of one request that find only jobs of earlier turns.
const staleRoundsMax = 1000

// turnOf reads the value of a wake-up. It is no run's turn if that fails.
func turnOf(value []byte) (turn run.Stamp) {
	_ = turn.UnmarshalText(value)
	return turn
}

// leaseRuns is leaseJobs with the run of each job.
func (n *Node) leaseRuns(
	ctx context.Context, group string, q *pull.LeaseRequest,
) (leased pull.Leased, err error) {
	for range staleRoundsMax {
		leased, err = n.leaseJobs(ctx, group, q)
		if len(leased.Jobs) == 0 {
			break
		}
		var unused []pull.Settlement
		leased.Jobs, unused, err = n.attachRuns(ctx, leased.Jobs, cmp.Or(q.Bytes, leaseJobBytes))
		if len(unused) > 0 { // If this fails, the locks expire.
			_, _ = n.handleSettle(context.WithoutCancel(ctx), group, &unused)
		}
		leased.HasSome = len(leased.Jobs) > 0
		if leased.HasSome {
			return leased, nil
		} else if err != nil {
			break
		}
	}
	return leased, err
}

// attachRuns returns the jobs that have their runs, and the settlements of the others.
func (n *Node) attachRuns(
	ctx context.Context, jobs []pull.Job, bytesMax int,
) (current []pull.Job, unused []pull.Settlement, err error) {
	bytesMax = min(bytesMax, leaseJobBytes)
	for len(jobs) > 0 {
		home := jobs[0].Receipt.Partition
		count := slices.IndexFunc(jobs, func(j pull.Job) bool { return j.Receipt.Partition != home })
		if count < 0 {
			count = len(jobs)
		}
		runs, loadErr := n.loadTurns(ctx, jobs[:count], bytesMax)
		for i, r := range runs {
			if j := jobs[i]; r == nil {
				unused = append(unused, pull.Settlement{Receipt: j.Receipt, Type: ledger.Accept})
			} else {
				j.Run, j.ScheduleID, j.Value, j.Headers = r, j.Key, nil, nil
				current, bytesMax = append(current, j), bytesMax-j.Bytes()
			}
		}
		unused = append(unused, pull.PutBack(jobs[len(runs):count])...)
		jobs, err = jobs[count:], cmp.Or(err, loadErr)
	}
	return current, unused, err
}

// loadTurns returns the runs of the first jobs, which have one partition. A stale job has nil.
func (n *Node) loadTurns(ctx context.Context, jobs []pull.Job, bytesMax int) ([]*run.Run, error) {
	home, err := n.runsOf(jobs[0].Receipt.Partition)
	if err != nil {
		return nil, err
	}
	lookups := make([]run.Lookup, len(jobs))
	for i := range jobs {
		lookups[i] = run.Lookup{ID: string(jobs[i].Key), WantsAll: true, Turn: new(turnOf(jobs[i].Value))}
	}
	return home.Load(ctx, lookups, int64(bytesMax))
}

// RunCommit is a worker's commit for the run of its job.
type RunCommit struct {
	Receipt pull.Receipt `json:"receipt"`
	ID      string       `json:"id"`
	Commit  *run.Commit  `json:"commit"`
}

var commitRunsCall = Call[atHome[[]RunCommit], []run.Result]{Name: "commit runs"}

// CommitRuns stores commits, accepts the jobs whose turns they end, and starts the time limits of
// the others again. The repetition of a stored commit gives run.Lost.
func (n *Node) CommitRuns(
	ctx context.Context, queue string, all []RunCommit,
) ([]run.Result, error) {
	t, err := n.workflowQueue(ctx, queue)
	if err != nil {
		return nil, err
	}
	return n.gateRestarts(ctx, all, func(all []RunCommit) ([]run.Result, error) {
		return callHomes(ctx, n, commitRunsCall, all,
			func(c *RunCommit) share.Partition { return homeOf(t, c.ID) })
	})
}

func (n *Node) handleCommits(
	ctx context.Context, _ string, q *atHome[[]RunCommit],
) ([]run.Result, error) {
	p, err := n.Leading(q.Home)
	if err != nil {
		return nil, err
	}
	runs, err := n.runsOf(q.Home)
	if err != nil {
		return nil, err
	}
	locks := make([]dispatch.Settlement, len(q.Q))
	for i, c := range q.Q {
		if c.Receipt.Partition == q.Home {
			locks[i] = dispatch.Settlement{Lease: c.Receipt.Lease, Offset: c.Receipt.Offset}
		}
	}
	isHeld, err := n.Holds(ctx, p.Topic(), q.Home, locks)
	if err != nil {
		return nil, err
	}
	var requests []run.Request
	for i, c := range q.Q {
		if isHeld[i] {
			requests = append(requests, run.Request{Op: run.OpCommit, ID: c.ID, Commit: c.Commit})
		}
	}
	stored, err := runs.Do(ctx, requests)
	if err != nil {
		return nil, err
	}
	results := make([]run.Result, len(q.Q))
	var committed []dispatch.Settlement
	for i := range results {
		results[i] = run.Result{Outcome: run.Lost, Detail: "the job's lock has ended"}
		if isHeld[i] {
			results[i], stored = stored[0], stored[1:]
		}
		if results[i].EndsTurn {
			locks[i].Type = ledger.Accept
		}
		if results[i].EndsTurn || results[i].Outcome == run.Done {
			committed = append(committed, locks[i])
		}
	}
	// After a failure the group's state is loaded again. The time limits then begin anew, and the jobs
	// of ended turns return, and are accepted unseen.
	if len(committed) > 0 {
		_ = n.Dispatcher.NoteCommits(ctx, p.Topic(), q.Home, committed)
	}
	return results, nil
}

// stallRuns implements dispatch.Options.Stall.
func (n *Node) stallRuns(
	ctx context.Context, home share.Partition, jobs []dispatch.Exhausted,
) error {
	runs, err := n.runsOf(home)
	if err != nil {
		return err
	}
	requests := make([]run.Request, len(jobs))
	for i, j := range jobs {
		requests[i] = run.Request{
			Op: run.OpStall, ID: string(j.Key), Turn: turnOf(j.Value),
			Reason: strings.ToValidUTF8(j.Reason, "?"),
		}
	}
	_, err = runs.Do(ctx, requests)
	return err
}

// StepRules returns the attempts and the backoff of a queue, which are the defaults of its steps.
func (n *Node) StepRules(queue string) (attempts int16, backoff ledger.Backoff) {
	if t := n.o.Replicas.Image().Topic(queue); t != nil {
		s := n.settings(queue, t.Config.Retry)
		return s.DeliveryLimit, s.Backoff
	}
	return 0, backoff
}
