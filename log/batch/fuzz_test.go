package batch

import (
	"bytes"
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/compression"
)

// The corpora lie in testdata/fuzz, one directory for each target.

// FuzzCheck fuzzes header validation. A batch that passes CheckFromClient must also pass
// CheckStored, and must decode identically in kmsg.
func FuzzCheck(f *testing.F) {
	f.Fuzz(func(t *testing.T, p []byte, seal bool) {
		if seal && len(p) >= HeaderBytes { // Else the fuzzer rarely gets past the CRC.
			Batch(p).putLength(len(p))
			Batch(p).SealCRC()
		}
		if b, rest, err := Next(p); err == nil && len(b)+len(rest) != len(p) {
			t.Errorf("Next splits %d bytes into %d and %d", len(p), len(b), len(rest))
		}
		err := CheckFromClient(p, 1<<20)
		if err != nil {
			checkKind(t, err, ErrCorrupt, ErrMagic, ErrTooLarge, ErrInvalid, ErrTimestampType)
			return
		}
		if err := CheckStored(p); err != nil {
			t.Errorf("a client may send it, but a log may not hold it: %v", err)
		}
		b := Batch(p)
		var rb kmsg.RecordBatch
		if err := rb.ReadFrom(p); err != nil {
			t.Fatalf("kmsg does not read it: %v", err)
		}
		if int(rb.NumRecords) != b.Count() || rb.Attributes != b.Attributes() ||
			!bytes.Equal(rb.Records, b.Records()) || rb.FirstSequence != int32(b.BaseSequence()) {
			t.Errorf("kmsg reads %+v", rb)
		}
	})
}

// checkKind fails unless err is one of the documented kinds.
func checkKind(t *testing.T, err error, kinds ...error) {
	t.Helper()
	for _, k := range kinds {
		if errors.Is(err, k) {
			return
		}
	}
	t.Errorf("an error of no documented kind: %v", err)
}

// FuzzWalk feeds record sections to the walk and the Reader, which must agree.
func FuzzWalk(f *testing.F) {
	f.Fuzz(func(t *testing.T, records []byte, count uint16, codec byte) {
		b := makeKafka(nil, func(rb *kmsg.RecordBatch) {
			rb.Records, rb.NumRecords, rb.LastOffsetDelta = records, int32(count)+1, int32(count)
			rb.Attributes = int16(codec % 5)
		})
		if !agree(t, b) {
			return
		}
		recs, err := readAll(b, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range recs {
			_, present, err := ParseControl(r, ControlNames{})
			if ce := (*ControlError)(nil); err != nil && (!present || !errors.As(err, &ce)) {
				t.Errorf("ParseControl of a valid record: %v", err)
			}
		}
		checkAccepted(t, b, recs)
		s := b.Spans()
		for n := 0; ; n++ {
			if _, ok := s.Next(); !ok {
				if n != len(recs) && b.Codec() == compression.None {
					t.Errorf("%d spans of %d records: %v", n, len(recs), s.Err())
				}
				return
			}
		}
	})
}

// checkAccepted runs AcceptMessageIDs on a valid batch. Each stored record must keep its own
// message ID, and a copy of it must have none.
func checkAccepted(t *testing.T, b Batch, recs []Record) {
	t.Helper()
	out, _, err := AcceptMessageIDs(b, AcceptOptions{InflateLimit: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := readAll(out, 1<<24)
	if err != nil || len(accepted) != len(recs) {
		t.Fatalf("%d of %d records after their message ids were accepted: %v", len(accepted), len(recs), err)
	}
	for i, r := range accepted {
		id, counts := recs[i].OwnMessageID()
		if got, ok := r.OwnMessageID(); ok != counts || !bytes.Equal(got, id) {
			t.Errorf("%q counted, not %q", got, id)
		}
		r.Attributes = 0
		if again, ok := r.OwnMessageID(); ok {
			t.Errorf("%q counts again in a copy", again)
		}
	}
}

// FuzzControl fuzzes the control header parser. An error must be printable and bounded, and must
// say what to write. Accepted values must be within the documented bounds.
func FuzzControl(f *testing.F) {
	f.Fuzz(func(t *testing.T, name string, value []byte) {
		if len(name) > 1<<10 || len(value) > 1<<14 {
			return
		}
		for _, name := range append([]string{name}, controlHeaders[:]...) {
			c, present, err := controlOf(t, ControlNames{}, Header{name, value})
			isAbsent := c.nulls != 0
			c.nulls = 0
			if present != (IsControlHeader([]byte(name)) && !isAbsent) || isAbsent && value != nil {
				t.Errorf("%q: present is %v", name, present)
			}
			if err != nil {
				checkMessage(t, err)
				continue
			}
			if present == reflect.DeepEqual(c, Control{}) {
				t.Errorf("%q %q: present is %v for %+v", name, value, present, c)
			}
			checkBounds(t, c)
		}
	})
}

// checkBounds fails unless every field of a Control lies within its documented bounds.
func checkBounds(t *testing.T, c Control) {
	t.Helper()
	for _, at := range []struct {
		has bool
		ms  UnixMs
	}{{c.HasTs, c.Due}, {c.HasExpire, c.Expire}, {c.HasUntil, c.Until}} {
		if at.has && (at.ms < minPlausibleMs || at.ms >= maxPlausibleMs) {
			t.Errorf("a time of %d: %+v", at.ms, c)
		}
	}
	if c.Delay < 0 || c.Delay%time.Millisecond != 0 {
		t.Errorf("delay %v", c.Delay)
	}
	if c.Every != 0 && (c.Every < MinEvery || c.Every%time.Millisecond != 0) {
		t.Errorf("every %v", c.Every)
	}
	if c.HasCount && c.Count < 1 {
		t.Errorf("count %d", c.Count)
	}
	for _, id := range [][]byte{c.ID, c.Cancel, c.MessageID} {
		if id != nil && len(id) == 0 || len(id) > maxIDBytes {
			t.Errorf("an id of %d bytes", len(id))
		}
	}
}

func checkMessage(t *testing.T, err error) {
	t.Helper()
	ce := (*ControlError)(nil)
	if !errors.As(err, &ce) || ce.Reason == "" {
		t.Errorf("not a control error: %v", err)
		return
	}
	if !strings.Contains(ce.Reason, "; write ") && !strings.Contains(ce.Reason, "; leave it out") {
		t.Errorf("%q does not say what to write", err)
	}
	if s := err.Error(); len(s) > 1000 || !isPrintable([]byte(s)) {
		t.Errorf("a sentence of %d bytes: %q", len(s), s)
	}
}
