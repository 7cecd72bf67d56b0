package txn

import (
	"encoding/hex"
	"reflect"
	"testing"
	"time"
)

// TestRecordBytes compares the stored bytes with literals that follow Kafka's
// TransactionLogKey.json and TransactionLogValue.json.
func TestRecordBytes(t *testing.T) {
	m := uninitialized
	m.state, m.producer, m.timeout = PrepareCommit, Producer{5, 3}, time.Minute
	m.partitions = m.partitions.with([]TopicPartition{{"ab", 2}, {"ab", 1}})
	m.startedAt, m.updatedAt, m.version = 7, 8, versionBump
	m.lastProducer = Producer{5, 2}
	rotated := m
	rotated.producer.Epoch, rotated.nextID, rotated.previousID = 0x7fff, 6, 4
	rotated.lastProducer = Producer{5, epochMax}
	const (
		id     = "0001" + "0000000000000005"
		rest   = "0000ea60" + "02" + "02" + "03" + "6162" + "03" + "00000001" + "00000002" + "00"
		times  = "0000000000000008" + "0000000000000007"
		number = "08" + "00000000000000"
	)
	for name, tt := range map[string]struct {
		m    metadata
		want string
	}{
		"plain":   {m, id + "0003" + rest + times + "01" + "02020002"},
		"rotated": {rotated, id + "7fff" + rest + times + "03" + "00" + number + "04" + "01" + number + "06" + "02020002"},
	} {
		r := recordOf("x", &tt.m)
		if got := hex.EncodeToString(r.Key); got != "0000"+"0001"+"78" {
			t.Errorf("%s: key %s", name, got)
		}
		if got := hex.EncodeToString(r.Value); got != tt.want {
			t.Errorf("%s: value %s, want %s", name, got, tt.want)
		}
		s, err := decodeRecord(r.Key, r.Value)
		if err != nil || s.id != "x" || !reflect.DeepEqual(*s.metadata, tt.m) {
			t.Errorf("%s: decoded %+v, %v, want %+v", name, s.metadata, err, tt.m)
		}
	}
}

// FuzzDecodeRecord checks that no input panics, and that decoded records survive a round trip.
func FuzzDecodeRecord(f *testing.F) {
	for _, m := range []metadata{in(Ongoing), after(CompleteAbort), rotating(PrepareCommit)} {
		r := recordOf("x", &m)
		f.Add(r.Key, r.Value)
	}
	f.Add([]byte{0, 7}, []byte{1})
	f.Fuzz(func(t *testing.T, key, value []byte) {
		s, err := decodeRecord(key, value)
		if err != nil || s.metadata == nil {
			return
		}
		again := recordOf(s.id, s.metadata)
		s2, err := decodeRecord(again.Key, again.Value)
		if err != nil || !reflect.DeepEqual(s, s2) {
			t.Fatalf("read %+v, wrote it, read %+v, %v", s.metadata, s2.metadata, err)
		}
	})
}
