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
	// A node gets so many streams, or bytes, and has so many partitions: what is left in it is bounded.
	fuzzStreamsMax, fuzzBytesMax, fuzzPartitionsMax = 500, 16 << 20, 50
	// fuzzPatience is how long a client waits for its next answer: a request may be parked for days.
	// It decides how far a stream gets, and never whether it passes.
	fuzzPatience = 20 * time.Millisecond
	fuzzDrainMax = 8 * time.Second
)

// corpusTopicID stands in the corpus for the id of topic "t".
var corpusTopicID = [16]byte([]byte("the id of topic "))

// FuzzConnection sends any bytes, in pieces of any size, to a server with a small node behind it; then
// the client hangs up or the server drains. Answers are whole and in order, nothing panics, and all
// memory is given back.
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
	f.Fuzz(func(t *testing.T, stream []byte, piece uint16, hangUp bool) {
		stream = n.prepare(t, stream)
		fuzzConnection(t, n.o, stream, int(piece)+1, hangUp)
	})
}

// corpusFrames are the requests that FuzzRequest begins with, each behind its length.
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

func fuzzConnection(t *testing.T, o Options, stream []byte, piece int, hangUp bool) {
	// A panic that is recovered while the server drains is in no metric, only in the log.
	var logged bytes.Buffer
	o.Logger = zap.New(zapcore.NewCore(zapcore.NewJSONEncoder(zapcore.EncoderConfig{}),
		zapcore.Lock(zapcore.AddSync(&logged)), zap.DebugLevel))
	o.Listener = newPipeListener()
	s, err := NewServer(o)
	if err != nil {
		t.Fatal(err)
	}
	client, end := net.Pipe()
	server := &breakable{Conn: end}
	s.admit(server)
	requests := wholeFrames(stream)
	answered := make(chan struct{}, len(requests))
	var both sync.WaitGroup
	both.Go(func() {
		for p := range slices.Chunk(stream, piece) {
			if _, err := client.Write(p); err != nil {
				return
			}
		}
	})
	var readErr error
	both.Go(func() { readErr = checkAnswers(t, client, requests, answered) })
	for i, more := 0, true; more && i < max(len(requests), 1); i++ {
		select {
		case _, more = <-answered:
		case <-time.After(fuzzPatience):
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
		t.Errorf("all was written, and an answer is not whole: %v", readErr)
	}
	m := s.Metrics()
	if m.RequestMemoryBytes != 0 || m.AnswerMemoryBytes != 0 || m.Connections != 0 || m.Panics != 0 ||
		strings.Contains(logged.String(), errPanic.Error()) {
		t.Errorf("after the end: %+v\n%s", m, &logged)
	}
}

// breakable knows whether a connection has ended in the middle of a write.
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

// wholeFrames returns the requests that a stream begins with.
func wholeFrames(stream []byte) (frames [][]byte) {
	for len(stream) >= lengthBytes {
		n, rest := int(binary.BigEndian.Uint32(stream)), stream[lengthBytes:]
		if n < api.HeaderBytesMin || n > len(rest) {
			break
		}
		frames, stream = append(frames, rest[:n]), rest[n:]
	}
	return frames
}

// checkAnswers reads to the end of a connection, and returns an error if that is within an answer.
func checkAnswers(t *testing.T, c net.Conn, requests [][]byte, answered chan<- struct{}) error {
	defer close(answered)
	defer func() { _ = c.Close() }()
	for {
		var head [8]byte
		if _, err := io.ReadFull(c, head[:]); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		size, number := int64(int32(binary.BigEndian.Uint32(head[:]))), head[4:]
		// Only Produce may go without an answer.
		at := slices.IndexFunc(requests, func(r []byte) bool {
			return bytes.Equal(r[4:8], number) || kmsg.Key(binary.BigEndian.Uint16(r)) != kmsg.Produce
		})
		if size < 4 || at < 0 || !bytes.Equal(requests[at][4:8], number) {
			t.Errorf("an answer of %d bytes with the number %x is not the next one", size, number)
			return nil
		}
		requests = requests[at+1:]
		if _, err := io.CopyN(io.Discard, c, size-4); err != nil {
			return err
		}
		answered <- struct{}{}
	}
}

// fuzzNode has partitions on a disk in memory, and coordinators that store nothing.
type fuzzNode struct {
	o              Options
	streams, bytes int
}

// prepare renews the node when that is due, and gives a stream what no fuzzer finds: the id of the
// topic, and the checksums of its batches.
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
	openLog := func(int32) (coordinator.Log, error) { return forgetful{}, nil }
	g, groupsErr := groups.Open(groups.Options{OpenLog: openLog, Clock: clock.Real(), InitialRebalanceDelay: -1})
	x, txnErr := txn.Open(txn.Options{
		OpenLog: openLog, Markers: forgetful{}, NewProducerID: m.NextProducerID,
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
	// So little memory that one connection comes to the end of its share.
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

// forgetful takes the records and markers of coordinators at once, and keeps none.
type forgetful struct{}

func (f forgetful) Append([]coordinator.Record) (coordinator.Pending, error) { return f, nil }
func (forgetful) Replay(func(key, value []byte) error) error                 { return nil }
func (forgetful) Epoch() int32                                               { return 0 }
func (forgetful) Exists() bool                                               { return true }
func (forgetful) Create() error                                              { return nil }
func (forgetful) Err() error                                                 { return nil }

func (f forgetful) Write(txn.TopicPartition, txn.Marker) (coordinator.Pending, error) {
	return f, nil
}

func (forgetful) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}
