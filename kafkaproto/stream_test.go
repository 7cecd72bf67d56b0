package kafkaproto

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/apitest"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// streaming is a server with real partitions of topic "t", whose records are in segment files.
type streaming struct {
	*harness
	fs     *vfs.Faulty
	m      *replication.Manager
	id     [16]byte
	stored [][]byte // all batches of each partition; one record per batch
	lines  *observer.ObservedLogs
}

// whileStreaming runs test against partitions with the given value sizes. It then checks that no
// segment is still pinned.
func whileStreaming(t *testing.T, sizes [][]int, test func(t *testing.T, s *streaming)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &streaming{fs: vfs.NewFaulty(vfs.NewCrash(1))}
		s.open(t)
		s.fill(t, sizes)
		if err := s.m.Close(); err != nil {
			t.Fatal(err)
		}
		s.open(t)
		core, lines := observer.New(zap.InfoLevel)
		s.lines, s.harness = lines, newHarness(t, Options{Logger: zap.New(core), backend: &api.Options{
			Replicas: api.ReplicasOf(s.m), Groups: &apitest.Groups{}, Transactions: &apitest.Transactions{},
			Shares: apitest.Shares{},
		}})
		test(t, s)
		s.end()
		if err := s.m.Close(); err != nil {
			t.Error(err)
		}
		if n := s.fs.OpenFDs(); n != 0 {
			t.Errorf("%d files are open after the end", n)
		}
	})
}

func (s *streaming) open(t *testing.T) {
	var err error
	s.m, err = replication.Open(replication.Options{
		DataDir: "/data", FS: s.fs, OnFailure: func(err error) { t.Error(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (s *streaming) fill(t *testing.T, sizes [][]int) {
	topic, err := s.m.CreateTopic(replication.TopicSpec{
		Name: "t", Partitions: int32(len(sizes)), ReplicationFactor: 1,
		Configs: map[string]string{"retention.ms": "-1", "max.message.bytes": "4194304"},
	}, false)
	if err != nil {
		t.Fatal(err)
	}
	s.id, s.stored = topic.ID, make([][]byte, len(sizes))
	for index, values := range sizes {
		p, err := s.m.Partition(topic.ID, int32(index))
		if err != nil {
			t.Fatal(err)
		}
		for _, size := range values {
			ack, err := p.Append(context.Background(), oneBatch(t, size), partition.AppendOptions{})
			if err != nil {
				t.Fatal(err)
			}
			<-ack.Done()
		}
		all := partition.FetchRead{MaxBytes: 1 << 30, CurrentEpoch: -1, LastFetchedEpoch: -1}
		s.stored[index], _, err = p.Read(nil, all)
		if err != nil {
			t.Fatal(err)
		}
	}
}

// request returns a fetch for all records from the given offsets, one per partition.
func (s *streaming) request(version int16, from ...int64) *kmsg.FetchRequest {
	r := fetchFrom(s.id, 0, 0)
	r.Version, r.MaxBytes, r.Topics[0].Topic = version, api.FetchBytesMaxDefault, "t"
	part := r.Topics[0].Partitions[0]
	r.Topics[0].Partitions = nil
	for index, offset := range from {
		part.Partition, part.FetchOffset, part.PartitionMaxBytes = int32(index), offset, api.FetchBytesMaxDefault
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, part)
	}
	return r
}

// fetch sends r and returns the decoded response.
func (p *peer) fetch(r *kmsg.FetchRequest) *kmsg.FetchResponse {
	p.t.Helper()
	p.send(1, r)
	body, response := p.expect(1), kmsg.NewPtrFetchResponse()
	response.Version = r.Version
	if r.IsFlexible() {
		body = body[1:]
	}
	if err := response.ReadFrom(body); err != nil || !bytes.Equal(response.AppendTo(nil), body) {
		p.t.Fatalf("version %d: a response of %d bytes differs from kmsg's encoding: %v", r.Version, len(body), err)
	}
	return response
}

// warmPeer returns a client that is past fetch slow start, so it gets all of partition 0 in one
// response.
func (s *streaming) warmPeer() *peer {
	p := s.dial()
	for !bytes.Equal(p.fetch(s.request(13, 0)).Topics[0].Partitions[0].RecordBatches, s.stored[0]) {
	}
	return p
}

// startFetch requests all of partition 0 and reads only the response's length prefix.
func (s *streaming) startFetch() (p *peer, length int) {
	p = s.warmPeer()
	p.send(1, s.request(13, 0))
	var head [lengthBytes]byte
	if _, err := io.ReadFull(p, head[:]); err != nil {
		s.t.Fatal(err)
	}
	synctest.Wait()
	return p, int(binary.BigEndian.Uint32(head[:]))
}

// expectCloseLogged checks that exactly one closed connection was logged, with the given cause.
func (s *streaming) expectCloseLogged(cause string) {
	s.t.Helper()
	synctest.Wait()
	closed := s.lines.FilterMessage("connection closed").AllUntimed()
	if len(closed) != 1 || !strings.Contains(closed[0].ContextMap()["cause"].(string), cause) {
		s.t.Errorf("the log says %+v, want one line with %q", closed, cause)
	}
}

func repeated(n, size int) []int { return slices.Repeat([]int{size}, n) }

// One response mixes large, small and empty partitions. There are so many that the varint length of
// their array shrinks when a session omits some, which shifts all later bytes.
func TestStreamedResponsesAreComplete(t *testing.T) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	sizes := make([][]int, 130)
	for i := range 12 {
		for range 1 + rng.IntN(4) {
			sizes[i] = append(sizes[i], []int{10, 20_000, 300_000, 600_000}[rng.IntN(4)])
		}
	}
	sizes[0], sizes[11] = []int{2 << 20, 100, 1 << 20}, repeated(3, 400_000)
	whileStreaming(t, sizes, func(t *testing.T, s *streaming) {
		p := s.warmPeer()
		for _, version := range []int16{9, 10, 11, 12, 13, 17} {
			from, got := make([]int64, len(sizes)), make([][]byte, len(sizes))
			for round, session := int32(0), int32(0); round < 6; round++ {
				r := s.request(version, from...)
				r.SessionID, r.SessionEpoch, r.IsolationLevel = session, round, int8(rng.IntN(2))
				if round == 0 {
					r.MaxBytes = 1 // so that most records arrive in an incremental response
				}
				// A large MinBytes makes the server read, wait, and read again.
				r.MinBytes, r.MaxWaitMillis = int32(rng.IntN(2))*api.FetchBytesMaxDefault, 100
				response := p.fetch(r)
				session = response.SessionID
				for _, topic := range response.Topics {
					for _, part := range topic.Partitions {
						got[part.Partition] = append(got[part.Partition], part.RecordBatches...)
						for rest := part.RecordBatches; len(rest) > 0; from[part.Partition]++ {
							rest = rest[batch.Batch(rest).Length():]
						}
					}
				}
			}
			for i, want := range s.stored {
				if !bytes.Equal(got[i], want) {
					t.Errorf("version %d, partition %d: %d bytes, want %d", version, i, len(got[i]), len(want))
				}
			}
		}
	})
}

// Corruption found while streaming closes the connection before the corrupt batch. The next fetch
// returns an error code.
func TestStreamedResponseCorruption(t *testing.T) {
	whileStreaming(t, [][]int{repeated(8, 600_000)}, func(t *testing.T, s *streaming) {
		var segment atomic.Pointer[string] // Several goroutines read ahead.
		s.fs.Add(vfs.Fault{Op: vfs.OpRead, Glob: "*.log", Before: func(path string) { segment.Store(&path) }})
		p, length := s.startFetch()
		f, err := s.fs.OpenLog(*segment.Load())
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		whole := len(s.stored[0]) / 8 * 5
		if _, err := f.WriteAt([]byte("rot"), int64(whole+1000)); err != nil {
			t.Fatal(err)
		}
		got, _ := io.ReadAll(p)
		if len(got) >= length || !bytes.HasSuffix(got, s.stored[0][:whole]) {
			t.Errorf("got %d of %d bytes, want the batches before the corrupt one", len(got), length)
		}
		s.expectCloseLogged("is corrupt at byte")
		again := s.dial().fetch(s.request(13, 0)).Topics[0].Partitions[0]
		if again.ErrorCode != kerr.KafkaStorageError.Code {
			t.Errorf("the next fetch returned %v", kerr.ErrorForCode(again.ErrorCode))
		}
	})
}

// A streamed response survives DeleteRecords. Deleting the topic closes the connection.
func TestStreamedResponseDuringDeletion(t *testing.T) {
	whileStreaming(t, [][]int{repeated(8, 600_000)}, func(t *testing.T, s *streaming) {
		first, length := s.startFetch()
		second, _ := s.startFetch()
		part, err := s.m.Partition(s.id, 0)
		if err == nil {
			_, err = part.DeleteRecords(context.Background(), part.HighWatermark())
		}
		if err != nil {
			t.Fatal(err)
		}
		body := make([]byte, length)
		if _, err := io.ReadFull(first, body); err != nil || !bytes.Contains(body, s.stored[0]) {
			t.Errorf("the response is incomplete after DeleteRecords: %v", err)
		}
		if err := s.m.DeleteTopic(s.id); err != nil {
			t.Fatal(err)
		}
		if got, _ := io.ReadAll(second); len(got) >= length {
			t.Errorf("%d bytes of a deleted topic", len(got))
		}
		s.expectCloseLogged("cannot complete the Fetch response")
	})
}

// A slow client's lag carries over between parts, and a slow disk does not count as client lag.
func TestStreamedResponseLag(t *testing.T) {
	whileStreaming(t, [][]int{repeated(16, 600_000)}, func(t *testing.T, s *streaming) {
		p := s.warmPeer()
		s.fs.Add(vfs.Fault{Op: vfs.OpRead, Glob: "*.log", Before: func(string) { <-time.After(responseLagMax / 4) }})
		if got := p.fetch(s.request(13, 0)).Topics[0].Partitions[0]; !bytes.Equal(got.RecordBatches, s.stored[0]) {
			t.Errorf("%d bytes from a slow disk", len(got.RecordBatches))
		}
		s.fs.Clear()
		p, _ = s.startFetch()
		if held := s.server.Metrics().ResponseMemoryBytes; held < int64(len(s.stored[0])) {
			t.Errorf("%d bytes are charged for a response of %d", held, len(s.stored[0]))
		}
		began, err := time.Now(), error(nil)
		for err == nil {
			<-time.After(time.Second)
			_, err = io.ReadFull(p, make([]byte, 64<<10))
		}
		if took := time.Since(began); took < responseLagMax || took > responseLagMax*3/2 {
			t.Errorf("the response was aborted after %v", took)
		}
		s.expectCloseLogged("client is not reading responses")
	})
}
