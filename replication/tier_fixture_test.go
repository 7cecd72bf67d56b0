package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// The tests of tiered storage name the public reports whose histories they repeat: K is a pull
// request of apache/kafka, and R an issue or pull request of redpanda-data/redpanda.

const tierDelay = time.Hour

// tierNode is a node with a tiered topic. A batch of write has about 1 KB, a block two of them, an
// object four, a page twelve, and a segment sixteen.
type tierNode struct {
	*node
	bucket  *tiertest.Store
	sent    []string // by offset, as long as only write appends
	history string   // makes the records differ after a return to a copy
}

func startTierNode(t *testing.T) *tierNode {
	t.Helper()
	n := untieredNode(t)
	n.set(metadata.ConfigRemoteStorageEnable, "true")
	return n
}

func untieredNode(t *testing.T) *tierNode {
	t.Helper()
	n := &tierNode{node: startNode(t), bucket: &tiertest.Store{}}
	n.tiering = tier.Config{
		Open: n.bucket.Open, DeleteDelay: tierDelay,
		Sizes: tier.Sizes{ObjectBytes: 4096, BlockBytes: 2048, PageObjects: 3},
	}
	n.restart()
	n.set(metadata.ConfigLocalRetentionBytes, "16384")
	return n
}

func padded(label any) string { return fmt.Sprintf("%-930v", label) }

// write appends batches of one record, a second apart.
func (n *tierNode) write(batches int) {
	n.t.Helper()
	for range batches {
		n.clock.Advance(time.Second)
		n.sent = append(n.sent, padded(fmt.Sprint("#", len(n.sent), n.history)))
		n.append(n.batch(-1, -1, rec{value: n.sent[len(n.sent)-1]}))
	}
	n.idle()
}

func (n *tierNode) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *tierNode) tryUpload() error {
	for range 1000 {
		if worked, err := n.UploadOnce(); err != nil || !worked {
			return err
		}
	}
	panic("the uploads do not end")
}

func (n *tierNode) upload() {
	n.t.Helper()
	n.must(n.tryUpload())
}

// spill writes and uploads, and requires that some records are then only in the store.
func (n *tierNode) spill(batches int) {
	n.t.Helper()
	n.write(batches)
	n.upload()
	if p := n.part(); p.LocalStart() <= p.LogStart() {
		n.t.Fatalf("the log starts at %d, and its local part at %d", p.LogStart(), p.LocalStart())
	}
}

// collect lets the delay pass, and deletes all garbage.
func (n *tierNode) collect() {
	n.t.Helper()
	n.must(n.CollectRemote())
	n.clock.Advance(tierDelay)
	n.must(n.CollectRemote())
	n.must(n.CollectRemote())
}

func (n *tierNode) state() tier.Status {
	s, _ := n.part().RemoteStatus()
	return s
}

// wantFrom requires that consumers see exactly the written records from an offset on.
func (n *tierNode) wantFrom(start batch.Offset) {
	n.t.Helper()
	if got := n.offsetFor(partition.EarliestTimestamp); got != start {
		n.t.Fatalf("the earliest offset is %d, want %d", got, start)
	}
	n.wantLabels(n.sent[start:])
	if err := n.readAt(start - 1); !errors.Is(err, log.ErrOffsetOutOfRange) {
		n.t.Fatalf("a read below the start gives %v", err)
	}
}

func (n *tierNode) wantLabels(want []string) {
	n.t.Helper()
	if got := n.committed(); !slices.Equal(got, want) {
		n.t.Fatalf("consumers see %v, want %v", strings.Fields(fmt.Sprint(got)), strings.Fields(fmt.Sprint(want)))
	}
}

func (n *tierNode) offsetFor(ts int64) batch.Offset {
	n.t.Helper()
	found, err := n.part().OffsetForTime(ts, false)
	n.must(err)
	return found.Offset
}

func (n *tierNode) readAt(from batch.Offset) error {
	_, err := (&committedReader{p: n.part(), next: from}).read(1)
	return err
}

func (n *tierNode) wantRetriable(from batch.Offset, words string) {
	n.t.Helper()
	err := n.readAt(from)
	if !errors.Is(err, partition.ErrStorage) || errors.Is(err, log.ErrOffsetOutOfRange) ||
		!strings.Contains(err.Error(), words) || n.part().IsClosed() {
		n.t.Fatalf("a read at %d gives %v, want a retriable error with %q", from, err, words)
	}
}

// before runs action once, ahead of the next request for a key that has the given text.
func (n *tierNode) before(wantOp, text string, action func() error) {
	hasRun := false
	n.t.Cleanup(func() {
		if !hasRun {
			n.t.Errorf("there was no %s of %q", wantOp, text)
		}
	})
	n.bucket.SetHook(func(_ context.Context, op, key string, do func() error) error {
		if op == wantOp && strings.Contains(key, text) && !hasRun {
			hasRun = true
			if err := action(); err != nil {
				return err
			}
		}
		return do()
	})
}

// requests returns the keys that action asks the store for.
func (n *tierNode) requests(action func()) (keys []string) {
	n.bucket.SetHook(func(_ context.Context, _, key string, do func() error) error {
		keys = append(keys, key)
		return do()
	})
	defer n.bucket.SetHook(nil)
	action()
	return keys
}

// objectAt returns the key of a data object that begins at an offset.
func (n *tierNode) objectAt(base batch.Offset) string {
	n.t.Helper()
	for _, key := range n.bucket.Keys(".data") {
		if batch.Batch(n.bucket.Peek(key)).BaseOffset() == base {
			return key
		}
	}
	n.t.Fatalf("no object begins at %d", base)
	return ""
}

// wantNoGarbage requires that the store has one manifest, and only the batches that it counts.
func (n *tierNode) wantNoGarbage() {
	n.t.Helper()
	stored := 0
	for _, key := range n.bucket.Keys(".data") {
		stored += strings.LastIndex(string(n.bucket.Peek(key)), `{"blocks"`)
	}
	if int64(stored) != n.state().Bytes || len(n.bucket.Keys(".manifest")) > 2 || len(n.bucket.Keys(".garbage")) > 0 {
		n.t.Fatalf("the store has %d bytes of batches, want %d: %q", stored, n.state().Bytes, n.bucket.Keys(""))
	}
}
