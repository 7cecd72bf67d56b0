package kafkaproto

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/apitest"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
)

var stormTopics = []string{"steady", "fleeting"}

const (
	stormPartitions = 3
	stormFetchers   = 6
	stormSteps      = 200
)

// pace counts the fetchers' steps, so that other goroutines can pace their work by them.
type pace struct {
	sync.Mutex
	changed *sync.Cond
	steps   int
	over    bool
}

func newPace() *pace {
	p := &pace{}
	p.changed = sync.NewCond(p)
	return p
}

// step counts one step and wakes the waiters.
func (p *pace) step() {
	p.Lock()
	defer p.Unlock()
	p.steps++
	p.changed.Broadcast()
}

func (p *pace) end() {
	p.Lock()
	defer p.Unlock()
	p.over = true
	p.changed.Broadcast()
}

// await waits for n more steps, or until end is called.
func (p *pace) await(n int) {
	p.Lock()
	defer p.Unlock()
	for until := p.steps + n; p.steps < until && !p.over; {
		p.changed.Wait()
	}
}

// storm is a server with real partitions under concurrent load.
type storm struct {
	t      *testing.T
	seed   uint64
	m      *replication.Manager
	server *Server
	over   atomic.Bool
	pace   *pace

	batches, incremental, restarts atomic.Int64 // coverage counters
}

// TestFetchStorm runs consumers of every Fetch version, with and without sessions, that disconnect
// at random. Meanwhile records are produced and a topic is deleted and recreated. Batches must
// arrive intact and in order, every consumer must reach the end, and nothing may leak.
func TestFetchStorm(t *testing.T) {
	testenv.Slow(t)
	before := runtime.NumGoroutine()
	m, err := replication.Open(replication.Options{
		DataDir: "/data", FS: vfs.NewCrash(1), OnFailure: func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server, err := NewServer(Options{
		Listeners: []Listener{{Listener: listener}}, ResponseMemoryBytes: api.FetchBytesMaxDefault,
		backend: &api.Options{
			Replicas: api.ReplicasOf(m), Groups: &apitest.Groups{}, Transactions: &apitest.Transactions{},
			Shares:            apitest.Shares{},
			FetchSessionSlots: 12,
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	s := &storm{t: t, seed: seeds.New(t), m: m, server: server, pace: newPace()}
	served := make(chan error, 1)
	// Serve returns after Drain below, and the test waits for it.
	go func() { served <- server.Serve() }()
	s.create("steady")
	s.create("fleeting")
	s.run()
	if s.batches.Load() < 300 || s.incremental.Load() < 20 || s.restarts.Load() < 10 {
		t.Errorf("too little coverage: %d batches, %d incremental fetches, %d restarts",
			s.batches.Load(), s.incremental.Load(), s.restarts.Load())
	}
	if err := server.Drain(context.Background()); err != nil {
		t.Error(err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
	n := server.Metrics()
	if n.RequestMemoryBytes != 0 || n.ResponseMemoryBytes != 0 || n.Connections != 0 || n.Panics != 0 {
		t.Errorf("leak or panic after shutdown: %+v", n)
	}
	if err := m.Close(); err != nil {
		t.Error(err)
	}
	for try := 0; runtime.NumGoroutine() > before; try++ {
		if try == 1_000_000 {
			t.Fatalf("%d goroutines, %d before", runtime.NumGoroutine(), before)
		}
		runtime.Gosched()
	}
}

// run generates load until the fetchers have completed their steps and read to the end.
func (s *storm) run() {
	var producers, fetchers, readers sync.WaitGroup
	for index := range int32(stormPartitions) {
		producers.Go(func() { s.produce("steady", index) })
		producers.Go(func() { s.produce("fleeting", index) })
	}
	producers.Go(s.replace)
	for i := range uint64(stormFetchers) {
		f := &stormFetcher{storm: s, rng: rand.New(rand.NewPCG(s.seed, i))}
		fetchers.Add(1)
		// The goroutine exits when the producers have stopped and it has read all their records.
		readers.Go(func() {
			for step := 0; step < stormSteps && !s.t.Failed(); step++ {
				f.step()
				s.pace.step()
			}
			fetchers.Done()
			f.finish()
		})
	}
	fetchers.Wait()
	s.over.Store(true)
	s.pace.end()
	producers.Wait()
	readers.Wait()
}

func (s *storm) create(name string) {
	spec := replication.TopicSpec{
		Name: name, Partitions: stormPartitions, ReplicationFactor: 1,
		Configs: map[string]string{"internal.segment.bytes": "65536"},
	}
	if _, err := s.m.CreateTopic(spec, false); err != nil {
		s.t.Error(err)
	}
}

// replace repeatedly deletes and recreates a topic.
func (s *storm) replace() {
	for !s.over.Load() {
		if err := s.m.DeleteTopic(s.m.Image().Topic("fleeting").ID); err != nil {
			s.t.Error(err)
		}
		s.create("fleeting")
		s.pace.await(stormFetchers * stormSteps / 20)
	}
}

// produce appends batches whose record keys name their topic and partition.
func (s *storm) produce(name string, index int32) {
	rng := rand.New(rand.NewPCG(s.seed, 100+uint64(index)))
	for !s.over.Load() {
		if topic := s.m.Image().Topic(name); topic != nil {
			if p, err := s.m.Partition(topic.ID, index); err == nil {
				b := s.batch(name, index, 1+rng.IntN(3), rng.IntN(6000))
				_, err := p.Append(context.Background(), b, partition.AppendOptions{})
				if err != nil && name == "steady" {
					s.t.Error(err)
				}
			}
		}
		s.pace.await(rng.IntN(3))
	}
}

func (s *storm) batch(name string, index int32, n, size int) batch.Batch {
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: batch.UnixMs(time.Now().UnixMilli())}.NoProducer())
	for range n {
		f := batch.RecordFields{
			TimestampMs: batch.UnixMs(time.Now().UnixMilli()), Key: fmt.Appendf(nil, "%s-%d", name, index),
			Value: make([]byte, size),
		}
		if err := b.Append(f); err != nil {
			s.t.Error(err)
		}
	}
	raw, err := b.Build(nil)
	if err != nil {
		s.t.Error(err)
	}
	return raw
}

// stormPartition identifies a partition.
type stormPartition struct {
	name  string
	index int32
}

// stormFetcher is one consumer.
type stormFetcher struct {
	*storm
	rng       *rand.Rand
	nc        net.Conn
	in        *bufio.Reader
	version   int16
	id        int32 // fetch session ID
	epoch     int32
	ids       map[string][16]byte
	next      map[stormPartition]int64
	inSession map[stormPartition]int64 // the fetch offsets that the session holds
}

// restart resets the session, and reconnects with a random version if needed. It returns false if
// the dial fails.
func (f *stormFetcher) restart() bool {
	if f.nc == nil {
		nc, err := net.Dial("tcp", f.server.Addr().String())
		if err != nil {
			f.t.Error(err)
			return false
		}
		f.nc, f.in = nc, bufio.NewReader(nc)
		f.version = int16(4 + f.rng.IntN(15))
		if f.rng.IntN(4) == 0 {
			f.id = 0 // abandon the session without closing it
		}
	}
	f.restarts.Add(1)
	f.epoch, f.ids, f.inSession = int32(-f.rng.IntN(2)), map[string][16]byte{}, nil
	if f.next == nil {
		f.next = map[stormPartition]int64{}
	}
	for _, name := range stormTopics {
		topic := f.m.Image().Topic(name)
		if topic == nil {
			continue
		}
		f.ids[name] = topic.ID
		for index := range int32(stormPartitions) {
			tp := stormPartition{name, index}
			if name == "fleeting" {
				f.next[tp] = 0
			}
		}
	}
	return true
}

// request builds the next incremental or full fetch request.
func (f *stormFetcher) request() *kmsg.FetchRequest {
	r := kmsg.NewPtrFetchRequest()
	r.Version, r.ReplicaID, r.SessionID, r.SessionEpoch = f.version, -1, f.id, f.epoch
	r.MaxWaitMillis, r.MinBytes = int32(f.rng.IntN(20)), int32([]int{0, 1, 20_000}[f.rng.IntN(3)])
	r.MaxBytes = int32([]int{1, 10_000, 1 << 20, 1<<31 - 1}[f.rng.IntN(4)])
	limit := int32([]int{1, 5000, 1 << 20, 1<<31 - 1}[f.rng.IntN(4)])
	for _, name := range stormTopics {
		id, ok := f.ids[name]
		if !ok {
			continue
		}
		t := kmsg.NewFetchRequestTopic()
		t.Topic, t.TopicID = name, id
		for index := range int32(stormPartitions) {
			tp := stormPartition{name, index}
			if inSession, ok := f.inSession[tp]; ok && f.epoch > 0 && inSession == f.next[tp] {
				continue
			}
			p := kmsg.NewFetchRequestTopicPartition()
			p.Partition, p.FetchOffset, p.PartitionMaxBytes = index, f.next[tp], limit
			p.CurrentLeaderEpoch, p.LastFetchedEpoch = -1, -1
			t.Partitions = append(t.Partitions, p)
		}
		if len(t.Partitions) > 0 {
			r.Topics = append(r.Topics, t)
		}
	}
	return r
}

// step performs one fetch, and sometimes disconnects in the middle of it.
func (f *stormFetcher) step() {
	if (f.nc == nil || f.ids == nil) && !f.restart() {
		return
	}
	r := f.request()
	if _, err := f.nc.Write(encode(5, r)); err != nil {
		f.t.Errorf("write: %v", err)
		return
	}
	if f.rng.IntN(15) == 0 {
		// Disconnect either immediately, when the server may not have read the request, or after up to 8
		// bytes, which every response has.
		if _, err := io.CopyN(io.Discard, f.in, int64(f.rng.IntN(2)*(1+f.rng.IntN(8)))); err != nil {
			f.t.Errorf("read: %v", err)
		}
		_ = f.nc.Close() // Only the disconnect matters.
		f.nc = nil
		return
	}
	var head [8]byte
	if _, err := io.ReadFull(f.in, head[:]); err != nil {
		f.t.Errorf("read: %v", err)
		return
	}
	body := make([]byte, binary.BigEndian.Uint32(head[:])-4)
	if _, err := io.ReadFull(f.in, body); err != nil {
		f.t.Errorf("read: %v", err)
		return
	}
	if f.version >= 12 {
		body = body[1:]
	}
	out := kmsg.NewPtrFetchResponse()
	out.Version = f.version
	if err := out.ReadFrom(body); err != nil {
		f.t.Errorf("v%d: %v", f.version, err)
		return
	}
	f.handleResponse(r, out)
}

// handleResponse checks a response and advances the session and the offsets.
func (f *stormFetcher) handleResponse(r *kmsg.FetchRequest, out *kmsg.FetchResponse) {
	if out.ErrorCode != 0 {
		if r.SessionEpoch <= 0 || out.ErrorCode != kerr.FetchSessionIDNotFound.Code {
			f.t.Errorf("v%d, session %d, epoch %d: code %d", f.version, r.SessionID, r.SessionEpoch, out.ErrorCode)
		}
		f.ids, f.id = nil, 0
		return
	}
	f.inSession = map[stormPartition]int64{}
	maps.Copy(f.inSession, f.next)
	f.id = out.SessionID
	switch {
	case f.id == 0 || f.version < 7:
		f.epoch = int32(-f.rng.IntN(2))
	case f.epoch <= 0:
		f.epoch = 1
	default:
		f.epoch++
		f.incremental.Add(1)
	}
	batches, bytes := 0, 0
	for _, t := range out.Topics {
		name := t.Topic
		for n, id := range f.ids {
			if f.version >= 13 && id == t.TopicID {
				name = n
			}
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			n, ok := f.read(stormPartition{name, p.Partition}, p)
			if !ok {
				f.ids = nil // forces a restart, which ends the session
				return
			}
			batches, bytes = batches+n, bytes+len(p.RecordBatches)
		}
	}
	if batches > 1 && bytes > int(r.MaxBytes) {
		f.t.Errorf("%d bytes in %d batches; at most %d were asked for", bytes, batches, r.MaxBytes)
	}
}

// read checks the batches of one partition. ok is false after an error, such as a deleted topic.
func (f *stormFetcher) read(tp stormPartition, p *kmsg.FetchResponseTopicPartition) (batches int, ok bool) {
	if p.ErrorCode != 0 {
		if tp.name == "steady" {
			f.t.Errorf("%v: code %d", tp, p.ErrorCode)
		}
		return 0, false
	}
	if p.LastStableOffset > p.HighWatermark || p.LogStartOffset > p.HighWatermark {
		f.t.Errorf("%v: %+v", tp, p)
	}
	for raw := p.RecordBatches; len(raw) > 0; batches++ {
		b, rest, err := batch.Next(raw)
		if err == nil {
			err = batch.CheckStored(b)
		}
		if err != nil {
			f.t.Errorf("%v: %v", tp, err)
			return batches, false
		}
		raw = rest
		reader, err := batch.NewReader(b, 1<<20)
		if err != nil {
			f.t.Errorf("%v: %v", tp, err)
			return batches, false
		}
		r, _, err := reader.Next()
		reader.Close()
		next := f.next[tp]
		inOrder := int64(b.BaseOffset()) <= next && int64(b.LastOffset()) >= next
		if want := fmt.Sprintf("%s-%d", tp.name, tp.index); err != nil || string(r.Key) != want || !inOrder {
			f.t.Errorf("v%d, %v: offsets %d to %d, key %q, %v; want %d", f.version, tp, b.BaseOffset(),
				b.LastOffset(), r.Key, err, next)
			return batches, false
		}
		f.next[tp] = int64(b.LastOffset()) + 1
		f.batches.Add(1)
	}
	return batches, true
}

// finish reads the steady topic to its end.
func (f *stormFetcher) finish() {
	for step := 0; !f.t.Failed(); step++ {
		left := 0
		for index := range int32(stormPartitions) {
			p, err := f.m.Partition(f.m.Image().Topic("steady").ID, index)
			if err != nil {
				f.t.Error(err)
				return
			}
			if int64(p.HighWatermark()) > f.next[stormPartition{"steady", index}] {
				left++
			}
		}
		if left == 0 && f.over.Load() {
			break
		}
		if step > 100*stormSteps {
			f.t.Errorf("v%d: %d partitions are not read to the end: %v", f.version, left, f.next)
		}
		f.step()
	}
	if f.nc != nil {
		_ = f.nc.Close() // Only the disconnect matters.
	}
}
