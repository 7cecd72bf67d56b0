package batch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestMarkerMatchesKafka compares a marker byte for byte with what Kafka writes for it
// (MemoryRecords.withEndTransactionMarker), and has kmsg read it.
func TestMarkerMatchesKafka(t *testing.T) {
	for _, m := range []Marker{{Commit: true, CoordinatorEpoch: 7}, {CoordinatorEpoch: 1 << 24}} {
		b := BuildMarker(m, 0x0102030405, 9, 1_700_000_000_000)
		var kind byte
		if m.Commit {
			kind = 1
		}
		epoch := binary.BigEndian.AppendUint32(nil, uint32(m.CoordinatorEpoch))
		want := []byte{
			0, 0, 0, 0, 0, 0, 0, 0, // base offset
			0, 0, 0, 66, // length
			0xff, 0xff, 0xff, 0xff, // leader epoch
			2,                          // magic
			b[17], b[18], b[19], b[20], // CRC: CheckStored compares it
			0, 0x30, // attributes: transactional, control
			0, 0, 0, 0, // last offset delta
			0, 0, 1, 0x8b, 0xcf, 0xe5, 0x68, 0, // base timestamp
			0, 0, 1, 0x8b, 0xcf, 0xe5, 0x68, 0, // max timestamp
			0, 0, 0, 1, 2, 3, 4, 5, // producer id
			0, 9, // producer epoch
			0xff, 0xff, 0xff, 0xff, // base sequence
			0, 0, 0, 1, // count
			32, 0, 0, 0, // length, attributes, timestamp delta, offset delta
			8, 0, 0, 0, kind, // key: version, kind
			12, 0, 0, epoch[0], epoch[1], epoch[2], epoch[3], // value: version, coordinator epoch
			0, // headers
		}
		if !bytes.Equal(b, want) {
			t.Errorf("%+v is\n% x, want\n% x", m, b, want)
		}
		if err := CheckStored(b); err != nil {
			t.Error(err)
		}
		var key kmsg.ControlRecordKey
		var value kmsg.EndTxnMarker
		record, _, err := ParseRecord(b.Records())
		if err := errors.Join(err, key.ReadFrom(record.Key), value.ReadFrom(record.Value)); err != nil {
			t.Fatalf("kmsg does not read it: %v", err)
		}
		if (key.Type == kmsg.ControlRecordKeyTypeCommit) != m.Commit ||
			value.CoordinatorEpoch != m.CoordinatorEpoch {
			t.Errorf("kmsg reads %+v and %+v", key, value)
		}
		if got, ok, err := ReadMarker(b); got != m || !ok || err != nil {
			t.Errorf("read as %+v, %v, %v", got, ok, err)
		}
	}
}

// TestReadMarker checks that other control record types are not markers, and that the known fields
// of a newer marker version are read, as in Kafka.
func TestReadMarker(t *testing.T) {
	for _, c := range []struct {
		name       string
		key, value []byte
		want       Marker
		ok, broken bool
	}{
		{"leader change", []byte{0, 0, 0, 2}, nil, Marker{}, false, false},
		{
			"later version",
			[]byte{0, 1, 0, 1, 9},
			[]byte{0, 1, 0, 0, 0, 5, 9},
			Marker{true, 5},
			true,
			false,
		},
		{"short key", []byte{0, 0, 0}, []byte{0, 0, 0, 0, 0, 5}, Marker{}, false, true},
		{"short value", []byte{0, 0, 0, 0}, []byte{0, 0, 0, 0, 5}, Marker{}, false, true},
	} {
		builder := NewBuilder(BuilderOptions{Attributes: 0x30})
		if err := builder.Append(RecordFields{Key: c.key, Value: c.value}); err != nil {
			t.Fatal(err)
		}
		b, err := builder.Build(nil)
		if err != nil {
			t.Fatal(err)
		}
		got, ok, err := ReadMarker(b)
		if got != c.want || ok != c.ok || errors.Is(err, ErrInvalid) != c.broken {
			t.Errorf("%s: read as %+v, %v, %v", c.name, got, ok, err)
		}
		if got, ok, err := ReadMarker(AppendEmpty(nil, b)); ok || err != nil {
			t.Errorf("%s: when compaction has emptied it: %+v, %v, %v", c.name, got, ok, err)
		}
	}
}
