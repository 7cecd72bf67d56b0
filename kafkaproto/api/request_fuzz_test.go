package api_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
)

// drainingFixture returns a fixture in which requests never wait for data or other clients.
func drainingFixture(t testing.TB) (*fixture, [16]byte) {
	b := newFixture(t)
	id := b.topic("t", 2)
	close(b.drain)
	return b, id
}

const (
	// framesPerNode is how many frames a node handles before it is replaced. This bounds its
	// accumulated state and keeps state-dependent failures reproducible.
	framesPerNode = 1000

	// The allocation and CPU budget of one frame: a base amount plus an amount per byte.
	allocatedFree, allocatedPerByte = 64 << 20, 2048
	cpuFree, cpuPerByte             = time.Second, 10 * time.Microsecond
)

// FuzzRequest sends arbitrary frames to a small node. Each must produce a decodable response,
// ErrMalformed or ErrRefused, within a budget proportional to its length.
func FuzzRequest(f *testing.F) {
	var n *node
	left := 0
	end := func(t testing.TB) {
		if n == nil {
			return
		}
		if err := n.close(); err != nil {
			t.Fatal(err)
		}
	}
	f.Cleanup(func() { end(f) })
	f.Fuzz(func(t *testing.T, frame []byte) {
		if len(frame) < api.HeaderBytesMin {
			return
		}
		if left == 0 {
			end(t)
			n, left = startNode(t), framesPerNode
		}
		left--
		n.t = t
		frame = n.substituteIDs(frame)
		if binary.BigEndian.Uint16(frame) == produceKey {
			seal(frame)
		}
		n.checkFrame(frame)
	})
}

// seal fixes the CRCs of the batches in a frame, so that the fuzzer reaches the code after the CRC
// check.
func seal(frame []byte) {
	for at := 0; at < len(frame); at++ {
		b, _, err := batch.Next(frame[at:])
		if err != nil || b.Magic() != 2 {
			continue
		}
		b.SealCRC()
		at += len(b) - 1
	}
}

// checkFrame sends a frame and checks the result and its cost.
func (n *node) checkFrame(frame []byte) {
	ctx, cancel := context.WithTimeout(n.t.Context(), testenv.Patience)
	defer cancel()
	n.waiter.Ctx = ctx
	size, key, version := len(frame), int16(binary.BigEndian.Uint16(frame)), int16(binary.BigEndian.Uint16(frame[2:]))
	cpu, allocated := cpuTime(n.t), allocatedBytes()
	response, err := n.service.Start(ctx, n.session, frame)
	var raw []byte
	if err == nil && !response.Silent() {
		raw, err = response.AppendTo(&n.waiter, nil)
	}
	n.waiter.ReleaseReserved()
	cpu, allocated = cpuTime(n.t)-cpu, allocatedBytes()-allocated
	name := fmt.Sprintf("%s v%d, %d bytes", kmsg.NameForKey(key), version, size)
	if limit := cpuFree + time.Duration(size)*cpuPerByte; cpu > limit {
		n.t.Errorf("%s: used %v of CPU, limit %v", name, cpu, limit)
	}
	if limit := uint64(allocatedFree + size*allocatedPerByte); allocated > limit {
		n.t.Errorf("%s: allocated %d bytes, limit %d", name, allocated, limit)
	}
	switch {
	case errors.Is(err, api.ErrMalformed), errors.Is(err, api.ErrRefused):
	case err != nil:
		n.t.Errorf("%s: unexpected error: %v", name, err)
	case !response.Silent():
		if err := checkDecodable(key, version, raw); err != nil {
			n.t.Errorf("%s: malformed response: %v", name, err)
		}
	}
}

// checkDecodable decodes a response as a client would, and checks that it re-encodes to the same
// bytes.
func checkDecodable(key, version int16, raw []byte) error {
	out := kmsg.ResponseForKey(key)
	out.SetVersion(version)
	if key == apiVersionsKey && (version < 0 || version > out.MaxVersion()) {
		out.SetVersion(0)
	}
	if len(raw) < 4 {
		return fmt.Errorf("%d bytes", len(raw))
	}
	body := raw[4:]
	if out.IsFlexible() && key != apiVersionsKey {
		if len(body) == 0 || body[0] != 0 {
			return errors.New("the header has no tagged fields")
		}
		body = body[1:]
	}
	if err := out.ReadFrom(body); err != nil {
		return err
	}
	if reencoded := out.AppendTo(nil); !bytes.Equal(reencoded, body) {
		return fmt.Errorf("%d bytes re-encode to %d different bytes", len(body), len(reencoded))
	}
	return nil
}

const (
	produceKey     = 0
	apiVersionsKey = 18
)

func cpuTime(t testing.TB) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func allocatedBytes() uint64 {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	return sample[0].Value.Uint64()
}

// corpusFile returns the path of the seed corpus entry for an API version.
func corpusFile(name string, version int16) string {
	return filepath.Join("testdata", "fuzz", "FuzzRequest", fmt.Sprintf("%s-v%d", name, version))
}

// TestCorpusHasEachAPI checks that the seed corpus has the oldest and newest version of each API.
func TestCorpusHasEachAPI(t *testing.T) {
	for _, a := range newFixture(t).service.List() {
		for _, version := range []int16{a.ServedFrom, a.Max} {
			file := corpusFile(a.Name, version)
			if *updateCorpus {
				text := fmt.Sprintf("go test fuzz v1\n[]byte(%q)\n", frameOf(populated(t, a.Key, version, placeholderTopicID)))
				if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if _, err := os.Stat(file); err != nil {
				t.Errorf("%v; run this test with -corpus.update", err)
			}
		}
	}
}

var updateCorpus = flag.Bool("corpus.update", false, "regenerate the seed corpus of FuzzRequest")

// hostile returns frames that declare as many elements as possible, to maximize the decoder's
// allocations.
func hostile(key, version int16, size int) [][]byte {
	head := binary.BigEndian.AppendUint16(nil, uint16(key))
	head = binary.BigEndian.AppendUint16(head, uint16(version))
	head = append(head, 0, 0, 0, 1, 0xff, 0xff)
	r := kmsg.RequestForKey(key)
	r.SetVersion(version)
	if r.IsFlexible() {
		head = append(head, 0)
	}
	var out [][]byte
	// Each byte value repeated: as a compact length 1 is "none" and 2 is "one element".
	for _, fill := range []byte{0, 1, 2, 3} {
		body := append([]byte{}, head...)
		for len(body) < size {
			body = append(body, fill)
		}
		out = append(out, body)
	}
	// Put the largest length that fits the remaining bytes at each of the first positions.
	for at := len(head); at < len(head)+24; at++ {
		body := append([]byte{}, head...)
		for len(body) < size {
			body = append(body, 1)
		}
		if r.IsFlexible() {
			binary.PutUvarint(body[at:], uint64(size-at-4))
		} else {
			binary.BigEndian.PutUint32(body[at:], uint32(size-at-4))
		}
		out = append(out, body)
	}
	return out
}

// TestDecodeAmplification checks that hostile requests allocate no more memory than they are
// charged.
func TestDecodeAmplification(t *testing.T) {
	seeds.Long(t)
	const size = 32 << 10
	b, _ := drainingFixture(t)
	var charged int64
	b.session.Decode = func(_ int, bytes int64) error {
		charged = bytes
		return nil
	}
	worst, of := 0.0, ""
	for _, a := range b.service.List() {
		for version := a.ServedFrom; version <= a.Max; version++ {
			for _, frame := range hostile(a.Key, version, size) {
				var before, after runtime.MemStats
				charged = 0
				runtime.ReadMemStats(&before)
				_, _ = b.service.Start(t.Context(), b.session, frame)
				runtime.ReadMemStats(&after)
				factor := float64(after.TotalAlloc-before.TotalAlloc) / float64(len(frame))
				if charged == 0 {
					continue // The request was rejected before decoding.
				}
				const response = 8 << 10 // allowance for responses that Start builds
				limit := float64(charged+response) / float64(len(frame))
				if factor > limit {
					t.Errorf("%s v%d allocates %.1f times its size, it is charged %.1f", a.Name, version, factor, limit)
				}
				if factor > worst {
					worst, of = factor, a.Name
				}
			}
		}
	}
	t.Logf("at worst %.1f bytes for each byte, in %s", worst, of)
	if worst < 5 {
		t.Error("the hostile requests are not hostile; the test measures nothing")
	}
}
