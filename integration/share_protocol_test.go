package integration

import (
	"encoding/base64"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// Response summaries that several tests expect.
const (
	notOwned       = "INVALID_RECORD_STATE"
	invalidRequest = "INVALID_REQUEST"
	noSession      = "request SHARE_SESSION_NOT_FOUND"
	badSession     = "request INVALID_SHARE_SESSION_EPOCH"
)

// twoOwners returns a member that has acquired offsets 0 to 4 and one that has acquired 5 to 9.
// Offsets 10 to 14 have never been delivered.
func twoOwners(t *testing.T, addr string, configs ...string) (a, b *rawMember) {
	t.Helper()
	q := newRawQueue(t, addr, configs...)
	for range 3 {
		q.put(5)
	}
	a, b = q.join("a"), q.join("b")
	q.expect("a takes", a.acquire(5), "0-4#1")
	q.expect("b takes", b.acquire(5), "5-9#1")
	return a, b
}

// wantUntouched checks that the members from twoOwners still own exactly their original records.
// Afterwards, a owns all records.
func wantUntouched(a, b *rawMember) {
	a.t.Helper()
	a.expect("a has its records", a.ack(ackRange(0, 4, ackRelease)), "ok")
	a.expect("b has its records", b.ack(ackRange(5, 9, ackRelease)), "ok")
	a.expect("all come", a.acquire(100), "0-9#2 10-14#1")
}

// TestShareAcknowledgementsAreRefused checks that ShareAcknowledge and ShareFetch reject invalid
// acknowledgements without applying any part of them.
func TestShareAcknowledgementsAreRefused(t *testing.T) {
	harness.Parallel(t)
	for name, c := range map[string]struct {
		acks []rawAck
		want string
	}{
		"of another":               {[]rawAck{ackRange(5, 9, ackAccept)}, notOwned},
		"into another":             {[]rawAck{ackRange(0, 5, ackReject)}, notOwned},
		"own then another":         {[]rawAck{ackRange(0, 4, ackAccept), ackRange(7, 7, ackRelease)}, notOwned},
		"gap of another":           {[]rawAck{ackRange(5, 9, ackGap)}, notOwned},
		"not handed out":           {[]rawAck{ackRange(10, 14, ackAccept)}, invalidRequest},
		"beyond the log":           {[]rawAck{ackRange(100, 100, ackAccept)}, invalidRequest},
		"huge":                     {[]rawAck{ackRange(0, math.MaxInt64, ackAccept)}, invalidRequest},
		"huge gap":                 {[]rawAck{ackRange(0, math.MaxInt64, ackGap)}, invalidRequest},
		"all numbers":              {[]rawAck{ackRange(math.MinInt64, math.MaxInt64)}, invalidRequest},
		"negative":                 {[]rawAck{ackRange(-1, 4, ackAccept)}, invalidRequest},
		"backwards":                {[]rawAck{ackRange(4, 0, ackAccept)}, invalidRequest},
		"out of order":             {[]rawAck{ackRange(3, 4, ackAccept), ackRange(0, 2, ackAccept)}, invalidRequest},
		"overlapping":              {[]rawAck{ackRange(0, 3, ackAccept), ackRange(2, 4, ackAccept)}, invalidRequest},
		"touching":                 {[]rawAck{ackRange(0, 2, ackAccept), ackRange(2, 4, ackAccept)}, invalidRequest},
		"no type":                  {[]rawAck{ackRange(0, 4)}, invalidRequest},
		"too few types":            {[]rawAck{ackRange(0, 4, ackAccept, ackAccept)}, invalidRequest},
		"too many types":           {[]rawAck{ackRange(0, 0, ackAccept, ackAccept)}, invalidRequest},
		"unknown type":             {[]rawAck{ackRange(0, 1, ackAccept, 5)}, invalidRequest},
		"negative type":            {[]rawAck{ackRange(0, 4, -1)}, invalidRequest},
		"renewal without the flag": {[]rawAck{ackRange(0, 4, ackRenew)}, invalidRequest},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := twoOwners(t, sharedAddr(t))
			a.expect("ShareAcknowledge", a.ack(c.acks...), c.want)
			a.expect("ShareFetch", a.do(a.fetch(0, c.acks...)), c.want)
			wantUntouched(a, b)
		})
	}
}

func TestShareAcknowledgedTwice(t *testing.T) {
	harness.Parallel(t)
	a, b := twoOwners(t, sharedAddr(t))
	a.expect("one type per record", a.ack(ackRange(1, 4, ackAccept, ackRelease, ackReject, ackGap)), "ok")
	for offset := range int64(4) {
		for _, kind := range []int8{ackAccept, ackRelease, ackReject} {
			a.expect(fmt.Sprint("again ", offset+1, " as ", kind), a.ack(ackRange(offset+1, offset+1, kind)), notOwned)
		}
	}
	a.expect("the first", a.ack(ackRange(0, 0, ackAccept)), "ok")
	a.expect("below the start", a.ack(ackRange(0, 1, ackRelease)), "ok")
	a.expect("the next fetch", b.acquire(100), "2-2#2 10-14#1")
	a.expect("a record that another member acquired", a.ack(ackRange(2, 2, ackAccept)), notOwned)
	a.expect("the rest", b.ack(ackRange(2, 2, ackAccept), ackRange(5, 14, ackAccept)), "ok")
	a.expect("offsets", a.offsets(), "start 15 lag 0")
}

func TestShareRequestsAreRefused(t *testing.T) {
	harness.Parallel(t)
	type (
		fetch = kmsg.ShareFetchRequest
		ack   = kmsg.ShareAcknowledgeRequest
	)
	const invalid = "request " + invalidRequest
	long := strings.Repeat("m", 37)
	for name, c := range map[string]struct {
		fetch func(r *fetch)
		ack   func(r *ack)
		want  string
	}{
		"stale epoch":  {func(r *fetch) { r.ShareSessionEpoch-- }, func(r *ack) { r.ShareSessionEpoch-- }, badSession},
		"later epoch":  {func(r *fetch) { r.ShareSessionEpoch++ }, func(r *ack) { r.ShareSessionEpoch++ }, badSession},
		"epoch -2":     {func(r *fetch) { r.ShareSessionEpoch = -2 }, func(r *ack) { r.ShareSessionEpoch = -2 }, badSession},
		"opening ack":  {nil, func(r *ack) { r.ShareSessionEpoch = 0 }, badSession},
		"acks to open": {func(r *fetch) { r.ShareSessionEpoch = 0 }, nil, invalid},
		"other member": {func(r *fetch) { *r.MemberID = "x" }, func(r *ack) { *r.MemberID = "x" }, noSession},
		"other group":  {func(r *fetch) { *r.GroupID = "x" }, func(r *ack) { *r.GroupID = "x" }, noSession},
		"close of none": {
			func(r *fetch) { *r.MemberID, r.ShareSessionEpoch = "x", -1 },
			func(r *ack) { *r.MemberID, r.ShareSessionEpoch = "x", -1 }, noSession,
		},
		"null member":     {func(r *fetch) { r.MemberID = nil }, func(r *ack) { r.MemberID = nil }, invalid},
		"long member":     {func(r *fetch) { r.MemberID = &long }, func(r *ack) { r.MemberID = &long }, invalid},
		"null group":      {func(r *fetch) { r.GroupID = nil }, func(r *ack) { r.GroupID = nil }, invalid},
		"unknown mode":    {func(r *fetch) { r.ShareAcquireMode = 2 }, nil, invalid},
		"renew and fetch": {func(r *fetch) { r.IsRenewAck = true }, nil, invalid},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := twoOwners(t, sharedAddr(t))
			a.expect("a second request", a.do(a.fetch(0)), "ok")
			if r := a.acknowledge(ackRange(0, 4, ackAccept)); c.ack != nil {
				c.ack(r)
				a.expect("ShareAcknowledge", a.do(r), c.want)
			}
			if r := a.fetch(5, ackRange(0, 4, ackAccept)); c.fetch != nil {
				c.fetch(r)
				a.expect("ShareFetch", a.do(r), c.want)
			}
			wantUntouched(a, b)
		})
	}
}

// TestShareSessionEnds checks that the end of a share session releases the member's records at
// once, long before their locks expire.
func TestShareSessionEnds(t *testing.T) {
	harness.Parallel(t)
	s, accept := harness.Start(t, harness.Options{Args: []string{allowLongLocks}}), ackRange(0, 1, ackAccept)
	for name, end := range map[string]func(a *rawMember){
		"by an acknowledgement": func(a *rawMember) {
			a.session = -1
			a.expect("closing", a.ack(accept), "ok")
		},
		"by a fetch": func(a *rawMember) {
			a.session = -1
			a.expect("closing", a.do(a.fetch(5, accept)), "ok")
		},
		"by a disconnect": func(a *rawMember) {
			a.expect("accepting", a.ack(accept), "ok")
			_ = a.conn.Close()
			a.conn = dial(a.t, a.addr)
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := twoOwners(t, s.Addr(), strings.Split(longLock, "=")...)
			a.expect("the rest", b.acquire(5), "10-14#1")
			a.expect("accept all, so that the next fetch may wait long", b.ack(ackRange(5, 14, ackAccept)), "ok")
			b.send(b.waitingFetch(100))
			next := a.session
			end(a)
			a.expect("the parked fetch", b.receive(), "2-4#2")
			a.session = next + 1
			a.expect("too late", a.ack(ackRange(2, 4, ackAccept)), noSession)
			a.expect("b has all", b.ack(ackRange(2, 4, ackAccept)), "ok")
		})
	}
}

func TestShareSessionIsOpenedAgain(t *testing.T) {
	harness.Parallel(t)
	a, b := twoOwners(t, sharedAddr(t))
	a.session = 0
	a.expect("on its connection", a.do(a.fetch(0)), "ok")
	a.expect("it has kept its records", a.ack(ackRange(0, 0, ackAccept)), "ok")
	again := a.newMember("a")
	a.expect("on another one", again.acquire(100), "1-4#2 10-14#1")
	a.expect("the old one", a.ack(ackRange(1, 4, ackAccept)), badSession)
	a.expect("b has its records", b.ack(ackRange(5, 9, ackAccept)), "ok")
}

func TestShareRequestsForUnknownPartitions(t *testing.T) {
	harness.Parallel(t)
	a, b := twoOwners(t, sharedAddr(t))
	other := a.create(a.name + "-other")
	for i, c := range []struct {
		name       string
		topic      [16]byte
		partition  int32
		fetch, ack string
	}{
		{"topic", [16]byte{1, 2, 3}, 0, "fetch UNKNOWN_TOPIC_ID", "UNKNOWN_TOPIC_ID"},
		{"partition", a.id, 1, "fetch UNKNOWN_TOPIC_OR_PARTITION", "UNKNOWN_TOPIC_OR_PARTITION"},
		{"negative partition", a.id, -1, "fetch UNKNOWN_TOPIC_OR_PARTITION", "UNKNOWN_TOPIC_OR_PARTITION"},
		{"subscription", other, 0, "fetch UNKNOWN_TOPIC_OR_PARTITION", notOwned},
	} {
		m := a.join(fmt.Sprint("m", i))
		f := m.waitingFetch(5)
		f.Topics[0].TopicID, f.Topics[0].Partitions[0].Partition = c.topic, c.partition
		a.expect("a fetch without "+c.name, m.do(f), c.fetch)
		r := m.acknowledge(ackRange(0, 4, ackAccept))
		r.Topics[0].TopicID, r.Topics[0].Partitions[0].Partition = c.topic, c.partition
		a.expect("an acknowledgement without "+c.name, m.do(r), c.ack)
	}
	m := a.newMember("a")
	f := m.waitingFetch(5)
	*f.GroupID += "-none"
	a.expect("a fetch without a group", m.do(f), "fetch UNKNOWN_TOPIC_OR_PARTITION")
	a.expect("the fetch created no group", a.stateOf(*f.GroupID), "GROUP_ID_NOT_FOUND")
	wantUntouched(a, b)
}

func (q *rawQueue) stateOf(group string) string {
	q.t.Helper()
	r := &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{group}}
	g := rawRequest[*kmsg.ShareGroupDescribeResponse](q.t, q.c, r).Groups[0]
	if g.ErrorCode != 0 {
		return codeName(g.ErrorCode)
	}
	return fmt.Sprint(g.GroupState, " with ", len(g.Members))
}

func TestShareHeartbeatsAreRefused(t *testing.T) {
	harness.Parallel(t)
	type beat = kmsg.ShareGroupHeartbeatRequest
	a, b := twoOwners(t, sharedAddr(t))
	stale := a.epoch
	for _, id := range []string{"c", "d"} {
		a.join(id)
		a.epoch = a.beat(a.heartbeat(a.epoch)).MemberEpoch
	}
	for name, c := range map[string]struct {
		change func(r *beat)
		want   string
	}{
		"a stale epoch":            {func(r *beat) { r.MemberEpoch = stale }, "FENCED_MEMBER_EPOCH"},
		"a later epoch":            {func(r *beat) { r.MemberEpoch += 100 }, "FENCED_MEMBER_EPOCH"},
		"epoch -2":                 {func(r *beat) { r.MemberEpoch = -2 }, invalidRequest},
		"an unknown member":        {func(r *beat) { r.MemberID = "x" }, "UNKNOWN_MEMBER_ID"},
		"an unknown member leaves": {func(r *beat) { r.MemberID, r.MemberEpoch = "x", -1 }, "UNKNOWN_MEMBER_ID"},
		"a missing group":          {func(r *beat) { r.GroupID += "-none" }, "UNKNOWN_MEMBER_ID"},
		"a blank group":            {func(r *beat) { r.GroupID = " " }, invalidRequest},
		"no member":                {func(r *beat) { r.MemberID = "" }, invalidRequest},
		"a long member":            {func(r *beat) { r.MemberID = strings.Repeat("m", 37) }, invalidRequest},
		"an empty rack":            {func(r *beat) { r.RackID = new("") }, invalidRequest},
		"a join without topics":    {func(r *beat) { r.MemberID, r.MemberEpoch = "x", 0 }, invalidRequest},
	} {
		r := a.heartbeat(a.epoch)
		c.change(r)
		a.expect(name, codeName(a.beat(r).ErrorCode), c.want)
	}
	a.expect("the group", a.stateOf(a.name), "Stable with 4")
	wantUntouched(a, b)
}

func TestShareCoordinatorIsFound(t *testing.T) {
	harness.Parallel(t)
	q := newRawQueue(t, sharedAddr(t))
	id := base64.RawURLEncoding.EncodeToString(q.id[:])
	find := func(version int16, key string) string {
		r := &kmsg.FindCoordinatorRequest{Version: version, CoordinatorType: 2, CoordinatorKeys: []string{key}}
		c := rawRequest[*kmsg.FindCoordinatorResponse](t, q.c, r).Coordinators[0]
		if c.ErrorCode != 0 || c.Key != key {
			return codeName(c.ErrorCode)
		}
		return fmt.Sprint(c.Host, ":", c.Port)
	}
	for _, group := range []string{"g", "with:colons"} {
		q.expect(group, find(6, group+":"+id+":0"), q.addr)
	}
	for _, key := range []string{"", "g", "g:" + id, ":" + id + ":0", "g:topic:0", "g:" + id + ":x"} {
		q.expect(key, find(6, key), invalidRequest)
	}
	q.expect("version 5", find(5, "g:"+id+":0"), invalidRequest)
}

func TestShareErrorsAreLogged(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	a, _ := twoOwners(t, s.Addr())
	a.expect("of another", a.ack(ackRange(7, 7, ackAccept)), notOwned)
	a.expect("backwards", a.do(a.fetch(0, ackRange(4, 0, ackAccept))), invalidRequest)
	a.session = 77
	a.expect("a later epoch", a.ack(), badSession)
	a.expect("a reset", a.reset(a.name, a.name, 0, 0), "group NON_EMPTY_GROUP")
	s.Stop()
	for _, parts := range [][]string{
		{"ShareAcknowledge", notOwned, "at offset 7"},
		{"ShareFetch", invalidRequest, "4 to 0"},
		{"ShareAcknowledge", "INVALID_SHARE_SESSION_EPOCH", "77"},
		{"AlterShareGroupOffsets", "NON_EMPTY_GROUP", "2 members"},
	} {
		isFound := false
		for line := range strings.Lines(s.Logs()) {
			hasAll := true
			for _, part := range append(parts, "refused", "harness", a.name) {
				hasAll = hasAll && strings.Contains(line, part)
			}
			isFound = isFound || hasAll
		}
		if !isFound {
			t.Errorf("no line has the client, the name and %q", parts)
		}
	}
}
