package workertag

import (
	"reflect"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
)

// TestEncoding pins the bytes, because workers and brokers are upgraded separately.
func TestEncoding(t *testing.T) {
	var request, response, heartbeat kmsg.Tags
	status := share.LeaseStatus{
		IsStopping: true, Inherited: []share.Lock{{Partition: share.Partition{Topic: [16]byte{9}, Index: 2}, Offset: 258}},
	}
	SetLease(&request, ledger.NewLease(7))
	SetStatus(&response, status)
	SetBraking(&heartbeat)
	zeros := func(n int) string { return strings.Repeat("\x00", n) }
	for tags, want := range map[*kmsg.Tags]string{
		&request:   "\xcc\x86\x01\x04\x80\x00\x00\x07",
		&response:  "\xcc\x86\x01\x1d\x03\x09" + zeros(18) + "\x02" + zeros(6) + "\x01\x02",
		&heartbeat: "\xcd\x86\x01\x00",
	} {
		if got := string(tags.AppendEach(nil)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if Lease(&request) != ledger.NewLease(7) || !reflect.DeepEqual(Status(&response), &status) || !IsBraking(&heartbeat) {
		t.Errorf("read %d, %+v and %t", Lease(&request), Status(&response), IsBraking(&heartbeat))
	}
}

func TestShortValues(t *testing.T) {
	var tags kmsg.Tags
	if Lease(&tags) != 0 || Status(&tags) != nil || IsBraking(&tags) {
		t.Error("a message without tags has a value")
	}
	tags.Set(leaseNumber, []byte{0, 1, 2})
	if Lease(&tags) != 0 || !reflect.DeepEqual(Status(&tags), &share.LeaseStatus{}) {
		t.Errorf("read %d and %+v", Lease(&tags), Status(&tags))
	}
}

func TestEveryStatusLetsAnOldWorkerRequestLongDelays(t *testing.T) {
	var tags kmsg.Tags
	SetStatus(&tags, share.LeaseStatus{})
	if got, want := string(tags.AppendEach(nil)), "\xcc\x86\x01\x01\x02"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
