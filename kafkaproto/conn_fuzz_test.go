package kafkaproto

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/apitest"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
)

const (
	// These limits bound the state of a node. It is replaced after this many streams or bytes.
	fuzzStreamsMax, fuzzBytesMax, fuzzPartitionsMax = 500, 16 << 20, 50
	// fuzzTimeout limits the wait for the next response, because a request may be parked for days. It
	// affects how much of a stream is processed, but never whether the test passes.
	fuzzTimeout  = 20 * time.Millisecond
	fuzzDrainMax = 8 * time.Second
)

// corpusTopicID is the corpus's placeholder for the ID of topic "t".
var corpusTopicID = [16]byte([]byte("the id of topic "))

// FuzzConnection sends arbitrary bytes, in chunks of any size, to a server backed by a small node.
// Then the client disconnects or the server drains. Responses must be complete and in order,
// nothing may panic, and all memory must be released.
func FuzzConnection(f *testing.F) {
	for i, frame := range corpusFrames(f) {
		f.Add(slices.Concat(frame, encode(2, apiVersions())), uint16(i*i), i%4 == 0)
	}
	parked := encode(1, fetchFrom(corpusTopicID, 0, 1<<30), joinOf("g"))
	for _, hangUp := range []bool{false, true} {
		f.Add(bytes.Repeat(parked, pendingMax), uint16(4096), hangUp)
		f.Add(parked[:len(parked)-3], uint16(0), hangUp)
	}
	f.Add(encode(1, produceTo(corpusTopicID, 0, oneBatch(f, 10)),
		produceTo(corpusTopicID, -1, oneBatch(f, frameBytesSmall)), fetchFrom(corpusTopicID, 0, 0)),
		uint16(9000), false)
	f.Add([]byte("GET / HTTP/1.1\r\n\r\n"), uint16(100), false)
	var n fuzzNode
	f.Cleanup(func() { n.close(f) })
	f.Fuzz(func(t *testing.T, stream []byte, chunk uint16, hangUp bool) {
		stream = n.prepare(t, stream)
		fuzzConnection(t, n.o, stream, int(chunk)+1, hangUp)
	})
}

// corpusFrames returns the seed corpus of api.FuzzRequest as length-prefixed frames.
func corpusFrames(f *testing.F) (frames [][]byte) {
	files, err := filepath.Glob("api/testdata/fuzz/FuzzRequest/*")
	if err != nil || len(files) == 0 {
		f.Fatalf("no corpus: %v", err)
	}
	for _, file := range files {
		text, readErr := os.ReadFile(file)
		_, quoted, _ := strings.Cut(strings.TrimSpace(string(text)), "[]byte(")
		frame, err := strconv.Unquote(strings.TrimSuffix(quoted, ")"))
		if err := errors.Join(readErr, err); err != nil {
			f.Fatalf("%s: %v", file, err)
		}
		frames = append(frames, append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...))
	}
	return frames
}

func fuzzConnection(t *testing.T, o Options, stream []byte, chunk int, hangUp bool) {
	// A panic that is recovered during a drain appears only in the log, not in a metric.
	var logged bytes.Buffer
	o.Logger = zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zapcore.EncoderConfig{}),
		zapcore.Lock(zapcore.AddSync(&logged)), zap.DebugLevel))
	o.Listeners = []Listener{{Listener: newPipeListener()}}
	s, err := NewServer(o)
	if err != nil {
		t.Fatal(err)
	}
	client, end := net.Pipe()
	server := &breakable{Conn: end}
	s.admit(s.listeners[0], server)
	requests := completeFrames(stream)
	responded := make(chan struct{}, len(requests))
	var both sync.WaitGroup
	both.Go(func() {
		for p := range slices.Chunk(stream, chunk) {
			if _, err := client.Write(p); err != nil {
				return
			}
		}
	})
	var readErr error
	both.Go(func() { readErr = checkResponses(t, client, requests, responded) })
	for i, more := 0, true; more && i < max(len(requests), 1); i++ {
		select {
		case _, more = <-responded:
		case <-time.After(fuzzTimeout):
			more = false
		}
	}
	if hangUp {
		_ = client.Close()
	}
	ctx, cancel := context.WithTimeout(t.Context(), fuzzDrainMax)
	defer cancel()
	if err := s.Drain(ctx); err != nil {
		t.Error(err)
	}
	both.Wait()
	if readErr != nil && !hangUp && !server.broken.Load() {
		t.Errorf("a response is truncated although no write failed: %v", readErr)
	}
	m := s.Metrics()
	if m.RequestMemoryBytes != 0 || m.ResponseMemoryBytes != 0 || m.Connections != 0 || m.Panics != 0 ||
		strings.Contains(logged.String(), errPanic.Error()) {
		t.Errorf("leak or panic after shutdown: %+v\n%s", m, &logged)
	}
}

// breakable records whether a write to the connection has failed.
type breakable struct {
	net.Conn
	broken atomic.Bool
}

func (b *breakable) Write(p []byte) (int, error) {
	n, err := b.Conn.Write(p)
	if err != nil {
		b.broken.Store(true)
	}
	return n, err
}

// completeFrames returns the complete frames at the start of stream.
func completeFrames(stream []byte) (frames [][]byte) {
	for len(stream) >= lengthBytes {
		n, rest := int(binary.BigEndian.Uint32(stream)), stream[lengthBytes:]
		if n < api.HeaderBytesMin || n > len(rest) {
			break
		}
		frames, stream = append(frames, rest[:n]), rest[n:]
	}
	return frames
}

// checkResponses reads until the connection ends, and checks the order of the responses. It returns
// an error if the last one is truncated.
func checkResponses(t *testing.T, c net.Conn, requests [][]byte, responded chan<- struct{}) error {
	defer close(responded)
	defer func() { _ = c.Close() }()
	for {
		var head [8]byte
		if _, err := io.ReadFull(c, head[:]); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		size, number := int64(int32(binary.BigEndian.Uint32(head[:]))), head[4:]
		// Only a Produce request may have no response.
		at := slices.IndexFunc(requests, func(r []byte) bool {
			return bytes.Equal(r[4:8], number) || kmsg.Key(binary.BigEndian.Uint16(r)) != kmsg.Produce
		})
		if size < 4 || at < 0 || !bytes.Equal(requests[at][4:8], number) {
			t.Errorf("response of %d bytes with correlation ID %x is out of order", size, number)
			return nil
		}
		requests = requests[at+1:]
		if _, err := io.CopyN(io.Discard, c, size-4); err != nil {
			return err
		}
		responded <- struct{}{}
	}
}

// fuzzNode has partitions on an in-memory disk, and coordinators that store nothing.
type fuzzNode struct {
	o              Options
	streams, bytes int
}

// prepare replaces the node if necessary, and fills in the values that a fuzzer cannot guess: the
// topic ID and the batch checksums.
func (n *fuzzNode) prepare(t *testing.T, stream []byte) []byte {
	if n.o.Replicas == nil || n.streams >= fuzzStreamsMax || n.bytes >= fuzzBytesMax ||
		n.o.Replicas.Image().Topic("t") == nil {
		n.close(t)
		n.open(t)
	}
	n.streams++
	n.bytes += len(stream)
	stream = bytes.ReplaceAll(stream, corpusTopicID[:], n.o.Replicas.Image().Topic("t").ID[:])
	const magicAt = 16
	for at := 0; at+magicAt < len(stream); at++ {
		if stream[at+magicAt] != 2 {
			continue
		}
		if b, _, err := batch.Next(stream[at:]); err == nil {
			b.SealCRC()
			at += len(b) - 1
		}
	}
	return stream
}

func (n *fuzzNode) open(t *testing.T) {
	m, err := replication.Open(replication.Options{
		DataDir: "/data", FS: vfs.NewCrash(1), Clock: clock.Real(), JournalBytes: 8 << 20,
		PartitionsMax: fuzzPartitionsMax, OnFailure: func(err error) { panic(err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	openLog := func(int32) (coordinator.Log, error) { return discardLog{}, nil }
	g, groupsErr := groups.Open(groups.Options{OpenLog: openLog, Clock: clock.Real(), InitialRebalanceDelay: -1})
	x, txnErr := txn.Open(txn.Options{
		OpenLog: openLog, Markers: discardLog{}, NewProducerID: m.NextProducerID,
		GroupPartition: func(id string) txn.TopicPartition {
			return txn.TopicPartition{Topic: "__consumer_offsets", Partition: g.PartitionFor(id)}
		},
	})
	_, err = m.CreateTopic(replication.TopicSpec{Name: "t", Partitions: 2, ReplicationFactor: 1}, false)
	if err := errors.Join(groupsErr, txnErr, err); err != nil {
		t.Fatal(err)
	}
	<-g.Ready()
	<-x.Ready()
	// The budget is small, so that one connection can exhaust its share.
	n.o = Options{Replicas: m, Groups: g, Transactions: x, Shares: apitest.Shares{}, RequestMemoryBytes: 4 << 20}
}

func (n *fuzzNode) close(tb testing.TB) {
	o := n.o
	*n = fuzzNode{}
	if o.Replicas == nil {
		return
	}
	if err := errors.Join(o.Transactions.Close(), o.Groups.Close(), o.Replicas.Close()); err != nil {
		tb.Fatal(err)
	}
}

// discardLog acknowledges coordinator records and transaction markers immediately and discards
// them.
type discardLog struct{}

func (f discardLog) Append([]coordinator.Record) (coordinator.Pending, error) { return f, nil }
func (discardLog) Replay(func(key, value []byte) error) error                 { return nil }
func (discardLog) Epoch() int32                                               { return 0 }
func (discardLog) Exists() bool                                               { return true }
func (discardLog) Create() error                                              { return nil }
func (discardLog) Err() error                                                 { return nil }

func (f discardLog) Write(txn.TopicPartition, txn.Marker) (coordinator.Pending, error) {
	return f, nil
}

func (discardLog) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}
