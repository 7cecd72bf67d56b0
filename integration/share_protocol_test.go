package integration

import (
	"encoding/base64"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// Answers that several tests expect.
const (
	notHeld        = "INVALID_RECORD_STATE"
	invalidRequest = "INVALID_REQUEST"
	noSession      = "request SHARE_SESSION_NOT_FOUND"
	badSession     = "request INVALID_SHARE_SESSION_EPOCH"
)

// twoHolders returns a member that holds 0 to 4, and one that holds 5 to 9. Nobody has had 10 to 14.
func twoHolders(t *testing.T, addr string, configs ...string) (a, b *rawSharer) {
	t.Helper()
	q := newRawQueue(t, addr, configs...)
	for range 3 {
		q.put(5)
	}
	a, b = q.join("a"), q.join("b")
	q.is("a takes", a.take(5), "0-4#1")
	q.is("b takes", b.take(5), "5-9#1")
	return a, b
}

// wantUntouched shows that the two of twoHolders have all that they had, and no more.
func wantUntouched(a, b *rawSharer) {
	a.t.Helper()
	a.is("a has its records", a.says(ofOffsets(0, 4, saysRelease)), "ok")
	a.is("b has its records", b.says(ofOffsets(5, 9, saysRelease)), "ok")
	a.is("all come", a.take(100), "0-9#2 10-14#1")
}

// TestShareAcknowledgementsAreRefused as a whole, in either kind of request.
func TestShareAcknowledgementsAreRefused(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		acks []rawAck
		want string
	}{
		"of another":       {[]rawAck{ofOffsets(5, 9, saysAccept)}, notHeld},
		"into another":     {[]rawAck{ofOffsets(0, 5, saysReject)}, notHeld},
		"own then another": {[]rawAck{ofOffsets(0, 4, saysAccept), ofOffsets(7, 7, saysRelease)}, notHeld},
		"gap of another":   {[]rawAck{ofOffsets(5, 9, saysGap)}, notHeld},
		"not handed out":   {[]rawAck{ofOffsets(10, 14, saysAccept)}, invalidRequest},
		"beyond the log":   {[]rawAck{ofOffsets(100, 100, saysAccept)}, invalidRequest},
		"huge":             {[]rawAck{ofOffsets(0, math.MaxInt64, saysAccept)}, invalidRequest},
		"huge gap":         {[]rawAck{ofOffsets(0, math.MaxInt64, saysGap)}, invalidRequest},
		"all numbers":      {[]rawAck{ofOffsets(math.MinInt64, math.MaxInt64)}, invalidRequest},
		"negative":         {[]rawAck{ofOffsets(-1, 4, saysAccept)}, invalidRequest},
		"backwards":        {[]rawAck{ofOffsets(4, 0, saysAccept)}, invalidRequest},
		"out of order":     {[]rawAck{ofOffsets(3, 4, saysAccept), ofOffsets(0, 2, saysAccept)}, invalidRequest},
		"overlapping":      {[]rawAck{ofOffsets(0, 3, saysAccept), ofOffsets(2, 4, saysAccept)}, invalidRequest},
		"touching":         {[]rawAck{ofOffsets(0, 2, saysAccept), ofOffsets(2, 4, saysAccept)}, invalidRequest},
		"no type":          {[]rawAck{ofOffsets(0, 4)}, invalidRequest},
		"too few types":    {[]rawAck{ofOffsets(0, 4, saysAccept, saysAccept)}, invalidRequest},
		"too many types":   {[]rawAck{ofOffsets(0, 0, saysAccept, saysAccept)}, invalidRequest},
		"unknown type":     {[]rawAck{ofOffsets(0, 1, saysAccept, 5)}, invalidRequest},
		"negative type":    {[]rawAck{ofOffsets(0, 4, -1)}, invalidRequest},
		"renewal unsaid":   {[]rawAck{ofOffsets(0, 4, saysRenew)}, invalidRequest},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := twoHolders(t, sharedAddr(t))
			a.is("ShareAcknowledge", a.says(c.acks...), c.want)
			a.is("ShareFetch", a.do(a.fetch(0, c.acks...)), c.want)
			wantUntouched(a, b)
		})
	}
}

func TestShareAcknowledgedTwice(t *testing.T) {
	t.Parallel()
	a, b := twoHolders(t, sharedAddr(t))
	a.is("each its own", a.says(ofOffsets(1, 4, saysAccept, saysRelease, saysReject, saysGap)), "ok")
	for offset := range int64(4) {
		for _, says := range []int8{saysAccept, saysRelease, saysReject} {
			a.is(fmt.Sprint("again ", offset+1, " as ", says), a.says(ofOffsets(offset+1, offset+1, says)), notHeld)
		}
	}
	a.is("the first", a.says(ofOffsets(0, 0, saysAccept)), "ok")
	a.is("below the start", a.says(ofOffsets(0, 1, saysRelease)), "ok")
	a.is("what comes", b.take(100), "2-2#2 10-14#1")
	a.is("what has gone to another", a.says(ofOffsets(2, 2, saysAccept)), notHeld)
	a.is("the rest", b.says(ofOffsets(2, 2, saysAccept), ofOffsets(5, 14, saysAccept)), "ok")
	a.is("offsets", a.offsets(), "start 15 lag 0")
}

func TestShareRequestsAreRefused(t *testing.T) {
	t.Parallel()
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
			a, b := twoHolders(t, sharedAddr(t))
			a.is("a second request", a.do(a.fetch(0)), "ok")
			if r := a.acknowledge(ofOffsets(0, 4, saysAccept)); c.ack != nil {
				c.ack(r)
				a.is("ShareAcknowledge", a.do(r), c.want)
			}
			if r := a.fetch(5, ofOffsets(0, 4, saysAccept)); c.fetch != nil {
				c.fetch(r)
				a.is("ShareFetch", a.do(r), c.want)
			}
			wantUntouched(a, b)
		})
	}
}

// TestShareSessionEnds: what the member held comes at once, long before its locks have run out.
func TestShareSessionEnds(t *testing.T) {
	t.Parallel()
	accept := ofOffsets(0, 1, saysAccept)
	for name, end := range map[string]func(a *rawSharer){
		"by an acknowledgement": func(a *rawSharer) {
			a.session = -1
			a.is("closing", a.says(accept), "ok")
		},
		"by a fetch": func(a *rawSharer) {
			a.session = -1
			a.is("closing", a.do(a.fetch(5, accept)), "ok")
		},
		"by a disconnect": func(a *rawSharer) {
			a.is("accepting", a.says(accept), "ok")
			_ = a.conn.Close()
			a.conn = dial(a.t, a.addr)
		},
	} {
		t.Run(name, func(t *testing.T) {
			a, b := twoHolders(t, sharedAddr(t))
			a.is("the rest", b.take(5), "10-14#1")
			a.is("only who holds nothing is parked for long", b.says(ofOffsets(5, 14, saysAccept)), "ok")
			b.send(b.waiting(100))
			next := a.session
			end(a)
			a.is("the parked fetch", b.receive(), "2-4#2")
			a.session = next + 1
			a.is("too late", a.says(ofOffsets(2, 4, saysAccept)), noSession)
			a.is("b has all", b.says(ofOffsets(2, 4, saysAccept)), "ok")
		})
	}
}

func TestShareSessionIsOpenedAgain(t *testing.T) {
	t.Parallel()
	a, b := twoHolders(t, sharedAddr(t))
	a.session = 0
	a.is("on its connection", a.do(a.fetch(0)), "ok")
	a.is("it has kept its records", a.says(ofOffsets(0, 0, saysAccept)), "ok")
	again := a.stranger("a")
	a.is("on another one", again.take(100), "1-4#2 10-14#1")
	a.is("the old one", a.says(ofOffsets(1, 4, saysAccept)), badSession)
	a.is("b has its records", b.says(ofOffsets(5, 9, saysAccept)), "ok")
}

func TestShareRequestsForWhatIsNotThere(t *testing.T) {
	t.Parallel()
	a, b := twoHolders(t, sharedAddr(t))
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
		{"subscription", other, 0, "fetch UNKNOWN_TOPIC_OR_PARTITION", notHeld},
	} {
		m := a.join(fmt.Sprint("m", i))
		f := m.waiting(5)
		f.Topics[0].TopicID, f.Topics[0].Partitions[0].Partition = c.topic, c.partition
		a.is("a fetch without "+c.name, m.do(f), c.fetch)
		r := m.acknowledge(ofOffsets(0, 4, saysAccept))
		r.Topics[0].TopicID, r.Topics[0].Partitions[0].Partition = c.topic, c.partition
		a.is("an acknowledgement without "+c.name, m.do(r), c.ack)
	}
	m := a.stranger("a")
	f := m.waiting(5)
	*f.GroupID += "-none"
	a.is("a fetch without a group", m.do(f), "fetch UNKNOWN_TOPIC_OR_PARTITION")
	a.is("it has made none", a.stateOf(*f.GroupID), "GROUP_ID_NOT_FOUND")
	wantUntouched(a, b)
}

func (q *rawQueue) stateOf(group string) string {
	q.t.Helper()
	r := &kmsg.ShareGroupDescribeRequest{Version: 1, GroupIDs: []string{group}}
	g := rawAnswer[*kmsg.ShareGroupDescribeResponse](q.t, q.c, r).Groups[0]
	if g.ErrorCode != 0 {
		return codeWord(g.ErrorCode)
	}
	return fmt.Sprint(g.GroupState, " with ", len(g.Members))
}

func TestShareHeartbeatsAreRefused(t *testing.T) {
	t.Parallel()
	type beat = kmsg.ShareGroupHeartbeatRequest
	a, b := twoHolders(t, sharedAddr(t))
	stale := a.epoch
	for _, id := range []string{"c", "d"} {
		a.join(id)
		a.epoch = a.beat(a.heartbeat(a.epoch)).MemberEpoch
	}
	for name, c := range map[string]struct {
		change func(r *beat)
		want   string
	}{
		"a stale epoch":     {func(r *beat) { r.MemberEpoch = stale }, "FENCED_MEMBER_EPOCH"},
		"a later epoch":     {func(r *beat) { r.MemberEpoch += 100 }, "FENCED_MEMBER_EPOCH"},
		"epoch -2":          {func(r *beat) { r.MemberEpoch = -2 }, invalidRequest},
		"a stranger":        {func(r *beat) { r.MemberID = "x" }, "UNKNOWN_MEMBER_ID"},
		"a stranger goes":   {func(r *beat) { r.MemberID, r.MemberEpoch = "x", -1 }, "UNKNOWN_MEMBER_ID"},
		"a missing group":   {func(r *beat) { r.GroupID += "-none" }, "UNKNOWN_MEMBER_ID"},
		"a blank group":     {func(r *beat) { r.GroupID = " " }, invalidRequest},
		"no member":         {func(r *beat) { r.MemberID = "" }, invalidRequest},
		"a long member":     {func(r *beat) { r.MemberID = strings.Repeat("m", 37) }, invalidRequest},
		"an empty rack":     {func(r *beat) { r.RackID = new("") }, invalidRequest},
		"a join to nothing": {func(r *beat) { r.MemberID, r.MemberEpoch = "x", 0 }, invalidRequest},
	} {
		r := a.heartbeat(a.epoch)
		c.change(r)
		a.is(name, codeWord(a.beat(r).ErrorCode), c.want)
	}
	a.is("the group", a.stateOf(a.name), "Stable with 4")
	wantUntouched(a, b)
}

func TestShareCoordinatorIsFound(t *testing.T) {
	t.Parallel()
	q := newRawQueue(t, sharedAddr(t))
	id := base64.RawURLEncoding.EncodeToString(q.id[:])
	find := func(version int16, key string) string {
		r := &kmsg.FindCoordinatorRequest{Version: version, CoordinatorType: 2, CoordinatorKeys: []string{key}}
		c := rawAnswer[*kmsg.FindCoordinatorResponse](t, q.c, r).Coordinators[0]
		if c.ErrorCode != 0 || c.Key != key {
			return codeWord(c.ErrorCode)
		}
		return fmt.Sprint(c.Host, ":", c.Port)
	}
	for _, group := range []string{"g", "with:colons"} {
		q.is(group, find(6, group+":"+id+":0"), q.addr)
	}
	for _, key := range []string{"", "g", "g:" + id, ":" + id + ":0", "g:topic:0", "g:" + id + ":x"} {
		q.is(key, find(6, key), invalidRequest)
	}
	q.is("version 5", find(5, "g:"+id+":0"), invalidRequest)
}

func TestShareRefusalsStandInTheLog(t *testing.T) {
	t.Parallel()
	s := harness.Start(t, harness.Options{})
	a, _ := twoHolders(t, s.Addr())
	a.is("of another", a.says(ofOffsets(7, 7, saysAccept)), notHeld)
	a.is("backwards", a.do(a.fetch(0, ofOffsets(4, 0, saysAccept))), invalidRequest)
	a.session = 77
	a.is("a later epoch", a.says(), badSession)
	a.is("a reset", a.reset(a.name, a.name, 0, 0), "group NON_EMPTY_GROUP")
	s.Stop()
	for _, parts := range [][]string{
		{"ShareAcknowledge", notHeld, "at offset 7"},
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
