package integration

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	smallDiskBytes = 512 << 20
	smallDiskLeft  = 6 << 20 // free bytes when the producer starts to fill the disk
	fullTries      = 200     // maximum number of batches sent to fill the disk
	fullRefusals   = 5       // consecutive rejections that mean the disk is full
	fullValueBytes = 256 << 10
	resumeMax      = 10 * time.Second
	fullTimeout    = 5 * time.Second // of a produce request
)

// TestFullDisk fills the disk of a running server. Plain and scheduled produce requests must fail
// with a retriable error while reads continue. Writes must resume once space is free, and every
// acknowledged record must be readable, also after a restart.
func TestFullDisk(t *testing.T) {
	harness.Parallel(t)
	disk := harness.NewSmallDisk(t, smallDiskBytes)
	s := harness.Start(t, harness.Options{DataDir: filepath.Join(disk.Dir, "data")})
	f := &filler{t: t, conn: dial(t, s.Addr()), topic: createTopic(t, s.Addr(), 1)}
	for range 10 {
		if code := f.send(); code != 0 {
			t.Fatalf("produce with free space: %v", kerr.ErrorForCode(code))
		}
	}
	disk.Leave(smallDiskLeft)
	f.fill()
	if free := disk.Free(); free > smallDiskLeft {
		t.Fatalf("writes are rejected with %d bytes free", free)
	}
	f.readBack(s.Addr())
	disk.DropBallast()
	f.resume()
	f.readBack(s.Addr())
	s.Stop()
	s.Up()
	f.conn = dial(t, s.Addr())
	f.resume()
	f.readBack(s.Addr())

	// Kill the server while the disk is full. Startup needs a little space, so free some first.
	disk.Leave(smallDiskLeft)
	f.fill()
	s.Kill()
	disk.DropBallast()
	s.Up()
	f.readBack(s.Addr())
	f.conn = dial(t, s.Addr())
	f.resume()
	f.readBack(s.Addr())
}

// TestMeasuredWritesResumeAfterAFullDisk also requires that they do so within resumeMax.
func TestMeasuredWritesResumeAfterAFullDisk(t *testing.T) { TestFullDisk(t) }

// filler is a producer that tracks its acknowledged writes.
type filler struct {
	t     *testing.T
	conn  *harness.Conn
	topic string
	sent  int
	acked []history.Write
	// timedOut has the writes whose outcome is unknown. If the disk fills between the staging of a due
	// record and its delivery, the response waits for space.
	timedOut []history.Write
}

// send produces one batch and returns the error code. Every other batch has a due time in the past.
func (f *filler) send() int16 {
	f.t.Helper()
	w := history.Write{Number: f.sent}
	f.sent++
	value := string(valueOf(w, strings.Repeat("x", fullValueBytes)))
	record := harness.Record(value)
	if w.Number%2 == 1 {
		record = harness.Record(value, headerTs, "1600000000000")
	}
	raw := encode(f.t, harness.PlainBatch(time.Now().UnixMilli(), record))
	p := produceDo(f.t, f.conn, harness.ProduceRequest(f.topic, raw, fullTimeout))
	switch p.ErrorCode {
	case 0:
		f.acked = append(f.acked, w)
	case kerr.RequestTimedOut.Code:
		f.timedOut = append(f.timedOut, w)
	}
	return p.ErrorCode
}

// fill produces until several batches in a row are rejected. Each error must be retriable.
func (f *filler) fill() {
	f.t.Helper()
	refused := 0
	for range fullTries {
		code := f.send()
		if code == 0 {
			refused = 0
			continue
		}
		if err := kerr.ErrorForCode(code); !kerr.IsRetriable(err) {
			f.t.Fatalf("produce to a full disk returned %v, which is not retriable", err)
		}
		refused++
		if refused == fullRefusals {
			return
		}
	}
	f.t.Fatalf("the disk is not full after %d batches", fullTries)
}

// resume produces until both plain and scheduled records are accepted again.
func (f *filler) resume() {
	f.t.Helper()
	deadline := time.Now().Add(testenv.Limit(f.t, resumeMax))
	for taken := 0; taken < 2; {
		if code := f.send(); code == 0 {
			taken++
		} else if taken = 0; time.Now().After(deadline) {
			f.t.Fatalf("produce still fails after space was freed: %v", kerr.ErrorForCode(code))
		}
	}
}

// readBack checks that the topic has each acknowledged record exactly once, and no rejected record.
func (f *filler) readBack(addr string) {
	f.t.Helper()
	var reads []history.Read
	for _, r := range consume(f.t, addr, f.topic, int(highWatermark(f.t, dial(f.t, addr), f.topic))) {
		reads = append(reads, readOf(f.t, r))
	}
	reportErrors(f.t, history.Lost(f.acked, reads), history.Duplicate(reads),
		history.Phantom(slices.Concat(f.acked, f.timedOut), reads), history.Dense(reads))
}
