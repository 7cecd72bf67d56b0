package shares

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

const (
	// monitorInterval is the shortest pause between two rounds of the monitor.
	monitorInterval = time.Second
	// The pause is monitorRestFactor times as long as it took to read the groups, up to
	// monitorIntervalMax. That keeps the monitor cheap on a broker with very many partitions.
	monitorRestFactor  = 100
	monitorIntervalMax = 10 * time.Second
)

// monitor does for share groups what no request triggers. In each round it measures the groups that
// this broker coordinates, assigns idle members to backlogs, has leaders visit partitions that need
// it, and sends its findings to all brokers. It sleeps while the broker has no share groups.
type monitor struct {
	n      *Node
	ctx    context.Context
	cancel context.CancelFunc
	done   sync.WaitGroup
	wakeUp chan struct{}

	// These belong to the monitor's goroutine.
	trends      map[string]trend // by group
	hadFindings bool

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		lags      map[string][]groups.ShareLag // by group; each round replaces the map
		retention finding                      // of the last round of retention
		reports   map[int32]receivedReport     // one for each broker
	}
}

func newMonitor(n *Node) *monitor {
	m := &monitor{n: n, wakeUp: make(chan struct{}, 1)}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.mu.reports = map[int32]receivedReport{}
	return m
}

func (m *monitor) start() {
	m.n.o.Replicas.GuardRetention(m.guardRetention)
	// Stopped and waited for by stop.
	m.done.Go(func() {
		for m.ctx.Err() == nil {
			select {
			case <-m.n.o.Groups.ShareGroupAdded():
				m.runWhileNeeded()
			case <-m.wakeUp:
				m.runWhileNeeded()
			case <-m.ctx.Done():
			}
		}
	})
}

func (m *monitor) stop() {
	m.cancel()
	m.done.Wait()
}

func (m *monitor) wake() {
	select {
	case m.wakeUp <- struct{}{}:
	default:
	}
}

func (m *monitor) runWhileNeeded() {
	clock := m.n.o.Replicas.Clock()
	for isNeeded := true; isNeeded && m.ctx.Err() == nil; {
		began := clock.Elapsed()
		overviews, led := m.n.o.Groups.ShareOverviews(), m.n.Metrics()
		rest := monitorRestFactor * (clock.Elapsed() - began)
		m.round(overviews, report{Limits: limitFinding(led.Groups)})
		isNeeded = len(overviews) > 0 || led.Sessions > 0 || m.hadFindings
		pause := clock.NewTimer(min(max(monitorInterval, rest), monitorIntervalMax))
		select {
		case <-pause.C():
		case <-m.ctx.Done():
			pause.Stop()
		}
	}
}

func (m *monitor) round(overviews []groups.ShareOverview, r report) {
	n := m.n
	slices.SortFunc(overviews,
		func(a, b groups.ShareOverview) int { return strings.Compare(a.ID, b.ID) })
	trends, lags, visits := map[string]trend{}, map[string][]groups.ShareLag{}, map[int32][]visit{}
	var drops []drop
	for i, partitions := range n.measure(m.ctx, overviews...) {
		g := &overviews[i]
		t := m.trends[g.ID].next(partitions, n.o.Replicas.Clock().Elapsed())
		trends[g.ID], lags[g.ID] = t, lagsOf(partitions)
		if len(t.backlogs) > 0 && g.Members > 1 {
			// It fails only if the group has moved to another broker or was deleted.
			_ = n.o.Groups.AssignIdleSharers(g.ID, t.backlogs)
		}
		for leader, led := range n.byLeader(needVisits(partitions, g.Members)) {
			visits[leader] = append(visits[leader], visit{g.ID, led})
		}
		if t.stuckLetters > 0 {
			r.Letters.add(stuckLettersText(n.o.Replicas.Image(), g.ID, t.stuckLetters))
		}
		drops = append(drops, recentDrops(g.ID, partitions, n.now())...)
	}
	m.trends, r.Drops, r.Node = trends, dropFinding(drops), n.o.Replicas.NodeID()
	m.mu.Lock()
	m.mu.lags, r.Retention = lags, m.mu.retention
	m.mu.Unlock()
	m.send(visits, &r)
}

// send ignores errors, because the next round sends the same again. A broker of an older version
// refuses both calls.
func (m *monitor) send(visits map[int32][]visit, r *report) {
	ctx, cancel := context.WithTimeout(m.ctx, monitorInterval)
	defer cancel()
	var calls sync.WaitGroup
	for leader, q := range visits {
		// It ends with ctx, and is waited for below.
		calls.Go(func() { _, _ = visitCall.at(ctx, m.n, leader, "", &q) })
	}
	if m.hadFindings || r.hasFindings() {
		for _, node := range m.n.runningNodes() {
			// It ends with ctx, and is waited for below.
			calls.Go(func() { _, _ = reportCall.at(ctx, m.n, node, "", r) })
		}
	}
	m.hadFindings = r.hasFindings()
	calls.Wait()
}

func (m *monitor) setRetentionFinding(f finding) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.retention = f; f.Count > 0 {
		m.wake()
	}
}

// EachGroup is groups.Coordinator.EachGroup with the lags of share groups filled in, as of the
// monitor's last round.
func (n *Node) EachGroup(visit func(groups.GroupFigures)) {
	n.monitor.mu.Lock()
	lags := n.monitor.mu.lags
	n.monitor.mu.Unlock()
	n.o.Groups.EachGroup(func(g groups.GroupFigures) {
		if g.IsShare {
			g.ShareLags, g.OffsetCount = lags[g.ID], max(g.OffsetCount, len(lags[g.ID]))
		}
		visit(g)
	})
}

var visitCall = call[[]visit, none]{"visit for shares", (*Node).visitHere}

// visit asks a leader to open partitions of a group although no member may fetch them.
type visit struct {
	Group      string            `json:"Group"`
	Partitions []share.Partition `json:"Partitions"`
}

func (n *Node) visitHere(_ context.Context, _ string, q *[]visit) (none, error) {
	for _, v := range *q {
		for _, p := range v.Partitions {
			_ = n.Visit(v.Group, p) // If the leader has changed, the next round asks the new one.
		}
	}
	return none{}, nil
}
