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

// simNetwork runs brokers at addresses that the test chooses, on an in-memory network in simulated
// time.
type simNetwork struct {
	t      *testing.T
	logger *zap.Logger
	logs   *observer.ObservedLogs

	mu     sync.Mutex
	at     map[string]*process
	all    []*process
	change func(frame []byte) []byte // modifies each frame in transit; may be nil
}

// process is one run of a broker.
type process struct {
	*cluster.Broker
	fs     vfs.FS
	m      *replication.Manager
	cancel context.CancelFunc
	done   chan struct{} // closed when startup has finished and err is set
	err    error
}

// simulated is the real clock without the machine's uptime, which synctest does not simulate.
type simulated struct {
	clock.Clock
	began time.Time
}

func (c simulated) Elapsed() time.Duration { return time.Since(c.began) }

func (c simulated) Read() (time.Time, time.Duration) { return time.Now(), c.Elapsed() }

func withNetwork(t *testing.T, test func(s *simNetwork)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.InfoLevel)
		s := &simNetwork{t: t, logger: zap.New(core), logs: logs, at: map[string]*process{}}
		defer func() { s.stop(s.all...) }()
		test(s)
	})
}

func peerAt(host int) string   { return fmt.Sprintf("host%d.test:9093", host) }
func clientAt(host int) string { return fmt.Sprintf("host%d.test:9092", host) }

// flags returns the options of a broker on the given host, with the hosts in join as seeds.
func flags(node int32, host int, join ...int) cluster.Options {
	o := cluster.Options{Node: node, PeerAddr: peerAt(host), ClientAddr: clientAt(host)}
	for _, other := range join {
		o.Join = append(o.Join, peerAt(other))
	}
	return o
}

// Send implements cluster.Network.
func (s *simNetwork) Send(addr string, _ bool, parts [][]byte, written func()) {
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
func (s *simNetwork) start(o cluster.Options, earlier *process) *process {
	ctx, cancel := context.WithCancel(context.Background())
	o.Network, o.Clock, o.Logger = s, simulated{clock.Real(), time.Now()}, s.logger.With(zap.Int32("at", o.Node))
	p := &process{Broker: cluster.New(o), fs: vfs.NewCrash(1), cancel: cancel, done: make(chan struct{})}
	if earlier != nil {
		p.fs = earlier.fs
	}
	s.mu.Lock()
	s.all = append(s.all, p)
	if s.at[o.PeerAddr] == nil {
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
			p.err = p.AwaitReady(ctx)
			if p.err == nil {
				p.Serve()
			}
		}
	}()
	return p
}

func (s *simNetwork) stop(all ...*process) {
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
		<-p.done
		if p.m != nil {
			_ = p.m.Close()
			p.m = nil
		}
	}
}

// advance lets simulated time pass.
func (s *simNetwork) advance(d time.Duration) { <-time.After(d) }

func (s *simNetwork) until(what string, cond func() bool) {
	s.t.Helper()
	for range 600 {
		if cond() {
			return
		}
		s.advance(100 * time.Millisecond)
	}
	for _, line := range s.logs.FilterLevelExact(zap.WarnLevel).All() {
		s.t.Log(line.Message, line.ContextMap())
	}
	s.t.Fatalf("timed out waiting until %s", what)
}

// outcome waits for a broker's startup, and returns its error.
func (s *simNetwork) outcome(p *process) error {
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

func (s *simNetwork) wantRejected(p *process, text string) {
	s.t.Helper()
	if err := s.outcome(p); err == nil || !strings.Contains(err.Error(), text) {
		s.t.Fatalf("broker %d starts with %v, want %q", p.Node(), err, text)
	}
	s.stop(p)
}

// awaitInSync waits until the brokers are serving, and each sees all members of all Raft groups in
// sync.
func (s *simNetwork) awaitInSync(all ...*process) {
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

// founder returns the options with which broker 1 bootstraps a cluster alone.
func founder() cluster.Options {
	o := flags(1, 1)
	o.Peers = map[int32]string{1: o.PeerAddr}
	return o
}

// grow makes a cluster of broker 1, which the others join.
func (s *simNetwork) grow(size int) (all []*process) {
	s.t.Helper()
	all = append(all, s.start(founder(), nil))
	for n := 2; n <= size; n++ {
		all = append(all, s.start(flags(int32(n), n, 1), nil))
	}
	s.awaitInSync(all...)
	return all
}

func (p *process) create(name string, partitions int32, replicas int16) (*metadata.Topic, error) {
	return p.m.CreateTopic(replication.TopicSpec{Name: name, Partitions: partitions, ReplicationFactor: replicas}, false)
}

func (s *simNetwork) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
