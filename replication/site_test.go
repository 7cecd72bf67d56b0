package replication_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// site is brokers at addresses of the test's choice, on a network in memory and in simulated time.
type site struct {
	t      *testing.T
	logger *zap.Logger
	logs   *observer.ObservedLogs

	mu     sync.Mutex
	at     map[string]*process
	all    []*process
	change func(frame []byte) []byte // of each frame on its way; may be nil
}

// process is one run of a broker.
type process struct {
	*cluster.Broker
	fs     vfs.FS
	m      *replication.Manager
	cancel context.CancelFunc
	done   chan struct{} // closed when the start has ended, with err
	err    error
}

// simulated is the real clock without the machine's uptime, which synctest does not simulate.
type simulated struct {
	clock.Clock
	began time.Time
}

func (c simulated) Elapsed() time.Duration { return time.Since(c.began) }

func (c simulated) Read() (time.Time, time.Duration) { return time.Now(), c.Elapsed() }

func onSite(t *testing.T, test func(s *site)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		s := &site{t: t, logger: zap.New(core), logs: logs, at: map[string]*process{}}
		defer func() { s.stop(s.all...) }()
		test(s)
	})
}

func peerAt(place int) string   { return fmt.Sprintf("host%d.test:9093", place) }
func clientAt(place int) string { return fmt.Sprintf("host%d.test:9092", place) }

// flags are those of a broker at a place, which joins the brokers at other places.
func flags(node int32, place int, join ...int) cluster.Options {
	o := cluster.Options{Node: node, PeerAddr: peerAt(place), ClientAddr: clientAt(place)}
	for _, other := range join {
		o.Join = append(o.Join, peerAt(other))
	}
	return o
}

// Send implements cluster.Network.
func (s *site) Send(addr string, _ bool, parts [][]byte, written func()) {
	frame := bytes.Join(parts, nil)
	if written != nil {
		written()
	}
	s.mu.Lock()
	to := s.at[addr]
	if s.change != nil {
		frame = s.change(frame)
	}
	s.mu.Unlock()
	if to != nil {
		_ = to.Receive(frame) // A refused frame is lost.
	}
}

// start runs a broker on the disk of an earlier process, or on an empty one if that is nil. The broker gets the frames
// for its peer address unless another one does.
func (s *site) start(o cluster.Options, earlier *process) *process {
	ctx, cancel := context.WithCancel(context.Background())
	o.Network, o.Clock, o.Logger = s, simulated{clock.Real(), time.Now()}, s.logger.With(zap.Int32("at", o.Node))
	p := &process{Broker: cluster.New(o), fs: vfs.NewCrash(1), cancel: cancel, done: make(chan struct{})}
	if earlier != nil {
		p.fs = earlier.fs
	}
	s.mu.Lock()
	if s.all = append(s.all, p); s.at[o.PeerAddr] == nil {
		s.at[o.PeerAddr] = p
	}
	s.mu.Unlock()
	go func() {
		defer close(p.done)
		p.m, p.err = replication.OpenContext(ctx, replication.Options{
			Broker: p.Broker, NodeID: o.Node, DataDir: "/data", FS: p.fs, Clock: o.Clock, JournalBytes: 8 * 64 << 10,
			WheelSize: 512, OnFailure: func(err error) { s.t.Errorf("broker %d exits: %v", o.Node, err) },
		})
		if p.err == nil {
			if p.err = p.AwaitReady(ctx); p.err == nil {
				p.Serve()
			}
		}
	}()
	return p
}

func (s *site) stop(all ...*process) {
	s.mu.Lock()
	for addr, at := range s.at {
		for _, p := range all {
			if at == p {
				delete(s.at, addr)
			}
		}
	}
	s.mu.Unlock()
	for _, p := range all {
		p.cancel()
		if <-p.done; p.m != nil {
			_ = p.m.Close()
			p.m = nil
		}
	}
}

// pass lets simulated time go by.
func (s *site) pass(d time.Duration) { <-time.After(d) }

func (s *site) until(what string, isSo func() bool) {
	s.t.Helper()
	for range 600 {
		if isSo() {
			return
		}
		s.pass(100 * time.Millisecond)
	}
	for _, line := range s.logs.FilterLevelExact(zap.WarnLevel).All() {
		s.t.Log(line.Message, line.ContextMap())
	}
	s.t.Fatalf("a minute has passed, and it is not true that %s", what)
}

// outcome waits for the end of a start.
func (s *site) outcome(p *process) error {
	s.t.Helper()
	s.until(fmt.Sprint("the start of broker ", p.Node(), " has ended"), func() bool {
		select {
		case <-p.done:
			return true
		default:
			return false
		}
	})
	return p.err
}

func (s *site) refused(p *process, text string) {
	s.t.Helper()
	if err := s.outcome(p); err == nil || !strings.Contains(err.Error(), text) {
		s.t.Fatalf("broker %d starts with %v, want %q", p.Node(), err, text)
	}
	s.stop(p)
}

// whole waits until brokers serve, and each sees all members of all groups in sync.
func (s *site) whole(all ...*process) {
	s.t.Helper()
	for _, p := range all {
		if err := s.outcome(p); err != nil {
			s.t.Fatal(err)
		}
	}
	s.until("all groups are in sync", func() bool {
		for _, p := range all {
			v := p.View()
			for _, g := range v.Image.ReplicaGroups() {
				if len(v.Brokers) < len(all) || len(v.Leadership(g.ID).InSync) < len(g.Members) {
					return false
				}
			}
		}
		return true
	})
}

// grow makes a cluster as the manual does: broker 1 has no seeds, and the others join it.
func (s *site) grow(size int) (all []*process) {
	s.t.Helper()
	all = append(all, s.start(flags(1, 1), nil))
	for n := 2; n <= size; n++ {
		all = append(all, s.start(flags(int32(n), n, 1), nil))
	}
	s.whole(all...)
	return all
}

func (p *process) create(name string, partitions int32, copies int16) (*metadata.Topic, error) {
	return p.m.CreateTopic(replication.TopicSpec{Name: name, Partitions: partitions, ReplicationFactor: copies}, false)
}

func (s *site) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
