package kafkaproto

import (
	"bytes"
	"testing"
	"weak"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/clock"
)

// A frame is charged the capacity of its buffer, even as an overdraft, until it is released.
func TestBuffersAreCharged(t *testing.T) {
	for _, n := range []int{100, 20_000, 300_000, 3 << 20, 7 << 20} {
		frame := frameWith(produceKey, n)
		r := readerOf(bytes.NewReader(frame))
		r.budget = newRequestBudget(4<<20, clock.Real(), func(*memoryPool, int) {})
		b, err := r.read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		want := bufferBytes(len(frame) - lengthBytes)
		if cap(b) != want {
			t.Errorf("a frame of %d bytes has a buffer of %d", n, cap(b))
		}
		if want == bufferClasses[0] {
			want = 0 // the smallest buffer is not charged to a frame pool
		}
		if got := r.budget.inUse(); got != int64(want) {
			t.Errorf("%d bytes are charged for a buffer of %d", got, want)
		}
		r.request.release()
		if held := r.budget.inUse(); held != 0 {
			t.Errorf("%d bytes are still charged", held)
		}
	}
}

// The pool keeps a bounded amount of idle large buffers, whatever their sizes.
func TestIdleBuffersAreBounded(t *testing.T) {
	seeds.Long(t)
	var p bufferPool
	var used [][]byte
	for _, size := range bufferClasses {
		for range 3 {
			used = append(used, p.get(size))
		}
	}
	for _, b := range used {
		p.put(b)
		sum := 0
		for _, idle := range p.large.idle {
			sum += cap(idle)
		}
		if sum != p.large.bytes || sum > largeIdleBytesMax {
			t.Fatalf("%d idle bytes, counted %d", sum, p.large.bytes)
		}
	}
	largest := bufferClasses[len(bufferClasses)-1]
	again := p.get(largest)
	if cap(again) != largest || p.large.bytes != 0 {
		t.Fatalf("the largest buffer was not used again: %d bytes are idle", p.large.bytes)
	}
	p.put(again)
	p.get(largeBytes)
	if p.large.bytes > largeStaleBytesMax {
		t.Errorf("another size leaves %d idle bytes", p.large.bytes)
	}
}

// A small budget serves a buffer that it cannot keep, and frees it before it makes the next.
func TestASmallBudgetHoldsOneOversizedBuffer(t *testing.T) {
	p := bufferPool{idleBytesMax: largeBytes / 2}
	first := p.get(largeBytes)[:1]
	memory := weak.Make(&first[0])
	p.put(first)
	if second := p.get(2 * largeBytes); cap(second) < 2*largeBytes || memory.Value() != nil {
		t.Errorf("the first buffer is still in memory beside one of %d bytes", cap(second))
	}
}

func TestPoisonReachesEveryByte(t *testing.T) {
	for _, n := range []int{0, 1, 2, 3, 1000, 4 << 10} {
		b := make([]byte, n)
		poison(b)
		if bytes.Count(b, []byte{0xDB}) != n {
			t.Errorf("%d of %d bytes are poisoned", bytes.Count(b, []byte{0xDB}), n)
		}
	}
}
