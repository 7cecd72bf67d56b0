package queues

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/partition"
)

const (
	// monitorInterval is the shortest pause between two rounds of the monitor.
	monitorInterval = time.Second
	// The pause is monitorPauseFactor times as long as it took to read the groups, up to
	// monitorIntervalMax. That keeps the monitor cheap on a broker with very many partitions.
	monitorPauseFactor = 100
	monitorIntervalMax = 10 * time.Second
)

// monitor does the background work for share groups. Each round measures the groups that this
// broker coordinates, assigns idle members to partitions with a backlog, asks leaders to process
// partitions with outstanding work (see visit), and sends a health report to all brokers. The
// monitor sleeps while the broker has no share groups.
type monitor struct {
	n      *Node
	tasks  *task.Group
	wakeUp task.Signal

	deadJobGuard atomic.Pointer[DeadJobGuard]

	// Only the monitor's goroutine uses these fields.
	trends      map[string]trend   // by group
	stalls      map[string]stall   // by group
	repeats     map[string]repeats // by group
	waits       waits
	hadFindings bool

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		lags      map[string][]groups.ShareLag // by group; each round replaces the map
		histories map[string]history           // like lags
		health    Health                       // like lags
		retention finding                      // from the last retention pass
		reports   map[int32]receivedReport     // latest report of each broker
		oldJobs   map[*partition.Partition]hold
	}
}

func newMonitor(n *Node) *monitor {
	m := &monitor{n: n, tasks: task.NewGroup(), wakeUp: task.NewSignal()}
	m.mu.reports, m.mu.oldJobs = map[int32]receivedReport{}, map[*partition.Partition]hold{}
	return m
}

func (m *monitor) start() {
	m.n.o.Replicas.GuardRetention(m.guardRetention)
	m.tasks.Go(func() {
		for !task.IsClosed(m.tasks.Done()) {
			select {
			case <-m.n.o.Groups.ShareGroupAdded():
				m.runWhileNeeded()
			case <-m.wakeUp:
				m.runWhileNeeded()
			case <-m.tasks.Done():
			}
		}
	})
}

func (m *monitor) runWhileNeeded() {
	clock := m.n.o.Replicas.Clock()
	for isNeeded := true; isNeeded && !task.IsClosed(m.tasks.Done()); {
		began := clock.Elapsed()
		overviews, led := m.n.o.Groups.ShareOverviews(), m.n.Metrics()
		delay := monitorPauseFactor * (clock.Elapsed() - began)
		m.round(overviews, report{
			Limits: limitFinding(led.Groups), OldJobs: m.oldJobFinding(),
			Repeats: m.repeatFinding(led.Groups),
		})
		hasWorkers := m.n.httpWorkers.forgetInactive(began)
		isNeeded = len(overviews) > 0 || led.Sessions > 0 || m.hadFindings || hasWorkers
		task.Sleep(clock, min(max(monitorInterval, delay), monitorIntervalMax), m.tasks.Done())
	}
}

func (m *monitor) round(overviews []groups.ShareOverview, r report) {
	n := m.n
	slices.SortFunc(overviews,
		func(a, b groups.ShareOverview) int { return strings.Compare(a.ID, b.ID) })
	trends, lags, visits := map[string]trend{}, map[string][]groups.ShareLag{}, map[int32][]visit{}
	var drops []drop
	histories := make(map[string]history, len(overviews))
	stalls, image := map[string]stall{}, n.o.Replicas.Image()
	measured := n.measure(m.tasks.Context(), overviews...)
	waiting := make(map[string]Waiting, len(overviews))
	m.observeWaits(overviews, measured)
	for i, partitions := range measured {
		g := &overviews[i]
		t := m.trends[g.ID].next(partitions, n.o.Replicas.Clock().Elapsed())
		trends[g.ID], lags[g.ID] = t, lagsOf(partitions)
		histories[g.ID] = m.historyOf(g.ID).next(partitions, n.o.Replicas.Clock().Elapsed())
		if len(t.backlogs) > 0 && g.Members > 1 {
			// It fails only if the group has moved to another broker or was deleted.
			_ = n.o.Groups.AssignIdleShareMembers(g.ID, t.backlogs)
		}
		// Under a concurrency limit, a lock in a partition that nobody fetches would keep its slot.
		checksLocks := g.Members == 0 || n.config(g.ID).Queue.Concurrency > 0
		for leader, led := range n.ByLeader(needVisits(partitions, checksLocks)) {
			visits[leader] = append(visits[leader], visit{g.ID, led})
		}
		if t.stuckDeadLetters > 0 {
			r.DeadLetters.add(n.stuckDeadLettersText(image, g.ID, t.stuckDeadLetters))
		}
		// An HTTP worker need not send any request while its lock lasts.
		isLeased := g.Members == 0 &&
			slices.ContainsFunc(g.Partitions, func(p share.Progress) bool { return p.State.Leased() > 0 })
		if isLeased {
			n.httpWorkers.keepLatest(g.ID, n.o.Replicas.Clock().Elapsed())
		}
		httpWorkers := n.HTTPWorkers(g.ID)
		a := activityOf(g, httpWorkers, &n.config(g.ID).Queue, partitions)
		isExcused := a.isPaused || isLeased || httpWorkers > 0 ||
			n.config(g.ID).Queue.HasNoWorkerWarning
		w := m.waits.sum(g, partitions, isExcused, n.now(), n.o.Replicas.Clock().Elapsed())
		waiting[g.ID] = w
		if w.Unattended >= unattendedAfter {
			r.Unattended.add(w.text(g.ID))
		}
		s := m.stalls[g.ID].next(a, n.o.Replicas.Clock().Elapsed())
		stalls[g.ID] = s
		if s.isStalled() {
			r.Stalls.add(s.text(g.ID))
		}
		r.addSampledTopics(image, g.ID, partitions)
		r.addOrderedTopics(image, g.ID, partitions)
		drops = append(drops, recentDrops(g.ID, partitions, n.now())...)
	}
	m.trends, r.Drops, r.Node = trends, dropFinding(drops), n.o.Replicas.NodeID()
	m.stalls, r.KeyOrder = stalls, n.keys.finding(image, n.o.Replicas.Clock().Elapsed())
	m.mu.Lock()
	m.mu.lags, m.mu.histories, r.Retention = lags, histories, m.mu.retention
	m.mu.health.Waiting = waiting
	m.mu.Unlock()
	m.send(visits, &r)
}

// send sends the visit requests, the samples of keys and the health report. It waits for no other
// broker, because the next round sends new ones.
func (m *monitor) send(visits map[int32][]visit, r *report) {
	ctx := m.tasks.Context()
	visitCall.Each(m.n, visits).WaitFor(ctx, 0)
	keysCall.Each(m.n, m.n.takeKeySamples()).WaitFor(ctx, 0)
	if m.hadFindings || r.hasFindings() {
		nodes, _ := m.n.peers.Running(cluster.Serving)
		reportCall.toAll(m.n, nodes, "", r).WaitFor(ctx, 0)
	}
	m.hadFindings = r.hasFindings()
}

func (m *monitor) setRetentionFinding(f finding) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.retention = f
	if f.Count > 0 {
		m.wakeUp.Notify()
	}
}

// Health has measurements by group, which must not be modified.
type Health struct {
	// Waiting covers the groups that this broker coordinates.
	Waiting map[string]Waiting
	// Repeated counts the jobs of Problems.Repeats, in the partitions that this broker leads.
	Repeated map[string]int64
}

// Health returns the results of the monitor's last round. It reads no log and asks no broker.
func (n *Node) Health() Health {
	n.monitor.mu.Lock()
	defer n.monitor.mu.Unlock()
	return n.monitor.mu.health
}

// EachGroup is groups.Coordinator.EachGroup with the lags of share groups filled in, as of the
// monitor's last round. HTTP workers count as members.
func (n *Node) EachGroup(visit func(groups.GroupStats)) {
	n.monitor.mu.Lock()
	lags := n.monitor.mu.lags
	n.monitor.mu.Unlock()
	now := n.o.Replicas.Clock().Elapsed()
	n.o.Groups.EachGroup(func(g groups.GroupStats) {
		if g.IsShare {
			g.ShareLags, g.OffsetCount = lags[g.ID], max(g.OffsetCount, len(lags[g.ID]))
			g.Members += n.httpWorkers.update(g.ID, nil, now)
		}
		visit(g)
	})
}

var visitCall = Call[[]visit, none]{Name: "visit for shares", Check: validVisits}

// visit asks a leader to open a group's partitions even if no member is fetching from them. See
// needVisits.
type visit struct {
	Group      string            `json:"Group"`
	Partitions []share.Partition `json:"Partitions"`
}

func validVisits(q *[]visit) error {
	for _, v := range *q {
		if v.Group == "" || len(v.Group) > math.MaxInt16 {
			return fmt.Errorf("%w: it has %d bytes", groups.ErrInvalidGroupID, len(v.Group))
		}
	}
	return nil
}

func (n *Node) handleVisit(_ context.Context, _ string, q *[]visit) (none, error) {
	for _, v := range *q {
		for _, p := range v.Partitions {
			_ = n.Visit(v.Group, p) // If the leader has changed, the next round asks the new one.
		}
	}
	return none{}, nil
}
