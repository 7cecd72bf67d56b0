package kafkaproto

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/apitest"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// streaming is a server over real partitions of one topic, "t", whose records are in their segments.
type streaming struct {
	*harness
	fs     *vfs.Faulty
	m      *replication.Manager
	id     [16]byte
	stored [][]byte // by partition: all its batches, of one record each
	lines  *observer.ObservedLogs
}

// whileStreaming runs a test over partitions with values of these sizes. No segment may stay pinned.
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
		if n := s.fs.HandlesOpen(); n != 0 {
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
		if s.stored[index], _, err = p.Read(nil, all); err != nil {
			t.Fatal(err)
		}
	}
}

// request asks for all that there is from these offsets on.
func (s *streaming) request(version int16, from ...int64) *kmsg.FetchRequest {
	r := fetchFrom(s.id, 0, 0)
	r.Version, r.MaxBytes, r.Topics[0].Topic = version, api.FetchBytesMax, "t"
	part := r.Topics[0].Partitions[0]
	r.Topics[0].Partitions = nil
	for index, offset := range from {
		part.Partition, part.FetchOffset, part.PartitionMaxBytes = int32(index), offset, api.FetchBytesMax
		r.Topics[0].Partitions = append(r.Topics[0].Partitions, part)
	}
	return r
}

// fetch has a request answered.
func (p *peer) fetch(r *kmsg.FetchRequest) *kmsg.FetchResponse {
	p.t.Helper()
	p.send(1, r)
	body, answer := p.expect(1), kmsg.NewPtrFetchResponse()
	if answer.Version = r.Version; r.IsFlexible() {
		body = body[1:]
	}
	if err := answer.ReadFrom(body); err != nil || !bytes.Equal(answer.AppendTo(nil), body) {
		p.t.Fatalf("version %d: an answer of %d bytes is not as kmsg writes it: %v", r.Version, len(body), err)
	}
	return answer
}

// eager returns a peer that has taken so much that it gets all of partition 0 at once.
func (s *streaming) eager() *peer {
	p := s.dial()
	for !bytes.Equal(p.fetch(s.request(13, 0)).Topics[0].Partitions[0].RecordBatches, s.stored[0]) {
	}
	return p
}

// begun asks for all of partition 0, and reads the length of the answer.
func (s *streaming) begun() (p *peer, length int) {
	p = s.eager()
	p.send(1, s.request(13, 0))
	var head [lengthBytes]byte
	if _, err := io.ReadFull(p, head[:]); err != nil {
		s.t.Fatal(err)
	}
	synctest.Wait()
	return p, int(binary.BigEndian.Uint32(head[:]))
}

// closedFor demands a line about the end of a connection.
func (s *streaming) closedFor(cause string) {
	s.t.Helper()
	synctest.Wait()
	closed := s.lines.FilterMessage("connection closed").AllUntimed()
	if len(closed) != 1 || !strings.Contains(closed[0].ContextMap()["cause"].(string), cause) {
		s.t.Errorf("the log says %+v, want one line with %q", closed, cause)
	}
}

func repeated(n, size int) []int { return slices.Repeat([]int{size}, n) }

// Partitions with much, little and nothing lie mixed in one answer. There are so many that the length
// of their list shrinks when a session leaves some out, which moves all behind it.
func TestStreamedAnswersAreWhole(t *testing.T) {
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
		p := s.eager()
		for _, version := range []int16{9, 10, 11, 12, 13, 17} {
			from, got := make([]int64, len(sizes)), make([][]byte, len(sizes))
			for round, session := int32(0), int32(0); round < 6; round++ {
				r := s.request(version, from...)
				r.SessionID, r.SessionEpoch, r.IsolationLevel = session, round, int8(rng.IntN(2))
				if round == 0 {
					r.MaxBytes = 1 // so that most comes in an answer that does not name all
				}
				// It is looked at, found too little, and looked at again.
				r.MinBytes, r.MaxWaitMillis = int32(rng.IntN(2))*api.FetchBytesMax, 100
				answer := p.fetch(r)
				session = answer.SessionID
				for _, topic := range answer.Topics {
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

// Damage that is met in the middle of an answer ends the connection before it, and the next answer names it.
func TestStreamedAnswerMeetsDamage(t *testing.T) {
	whileStreaming(t, [][]int{repeated(8, 600_000)}, func(t *testing.T, s *streaming) {
		var segment string
		s.fs.Add(vfs.Fault{Op: vfs.OpRead, Glob: "*.log", Before: func(path string) { segment = path }})
		p, length := s.begun()
		f, err := s.fs.OpenLog(segment)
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
			t.Errorf("%d of %d bytes came, want the batches before the damaged one", len(got), length)
		}
		s.closedFor("is damaged at byte")
		again := s.dial().fetch(s.request(13, 0)).Topics[0].Partitions[0]
		if again.ErrorCode != kerr.KafkaStorageError.Code {
			t.Errorf("the next answer says %v", kerr.ErrorForCode(again.ErrorCode))
		}
	})
}

// Records that are deleted on the way still come; a topic that is, ends the connection.
func TestStreamedAnswerBesideDeletions(t *testing.T) {
	whileStreaming(t, [][]int{repeated(8, 600_000)}, func(t *testing.T, s *streaming) {
		first, length := s.begun()
		second, _ := s.begun()
		part, err := s.m.Partition(s.id, 0)
		if err == nil {
			_, err = part.DeleteRecords(context.Background(), part.HighWatermark())
		}
		if err != nil {
			t.Fatal(err)
		}
		body := make([]byte, length)
		if _, err := io.ReadFull(first, body); err != nil || !bytes.Contains(body, s.stored[0]) {
			t.Errorf("the answer is not whole after DeleteRecords: %v", err)
		}
		if err := s.m.DeleteTopic(s.id); err != nil {
			t.Fatal(err)
		}
		if got, _ := io.ReadAll(second); len(got) >= length {
			t.Errorf("%d bytes of a deleted topic", len(got))
		}
		s.closedFor("cannot be finished")
	})
}

// The next part buys a slow peer no new time, and a slow disk costs a peer none.
func TestStreamedAnswerAndSlowness(t *testing.T) {
	whileStreaming(t, [][]int{repeated(16, 600_000)}, func(t *testing.T, s *streaming) {
		p := s.eager()
		s.fs.Add(vfs.Fault{Op: vfs.OpRead, Glob: "*.log", Before: func(string) { <-time.After(answerBehindMax / 4) }})
		if got := p.fetch(s.request(13, 0)).Topics[0].Partitions[0]; !bytes.Equal(got.RecordBatches, s.stored[0]) {
			t.Errorf("%d bytes from a slow disk", len(got.RecordBatches))
		}
		s.fs.Clear()
		p, _ = s.begun()
		if held := s.server.Metrics().AnswerMemoryBytes; held < int64(len(s.stored[0])) {
			t.Errorf("%d bytes are charged for an answer of %d", held, len(s.stored[0]))
		}
		began, err := time.Now(), error(nil)
		for err == nil {
			<-time.After(time.Second)
			_, err = io.ReadFull(p, make([]byte, 64<<10))
		}
		if took := time.Since(began); took < answerBehindMax || took > answerBehindMax*3/2 {
			t.Errorf("the answer is given up after %v", took)
		}
		s.closedFor("answers are not read")
	})
}
