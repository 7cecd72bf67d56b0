package cluster

import (
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func TestWhichFramesAreRefused(t *testing.T) {
	m := newModel(t, 1, 3)
	m.start(1)
	sender := m.newBroker(m.store.Image().Broker(2))
	heartbeat := func(s topology.MemberState) *topology.Heartbeat {
		return &topology.Heartbeat{PeerAddr: "a:1", Token: "t", Groups: []topology.MemberState{s}}
	}
	for want, c := range map[string]struct {
		kind frameKind
		body any
	}{
		"peer address":              {frameHeartbeat, &topology.Heartbeat{Token: "t"}},
		"term":                      {frameHeartbeat, heartbeat(topology.MemberState{Term: 1 << 31})},
		"leader":                    {frameHeartbeat, heartbeat(topology.MemberState{Leader: -2})},
		"in-sync":                   {frameHeartbeat, heartbeat(topology.MemberState{InSync: []int32{1, 1}})},
		"token":                     {frameJoinRequest, &joinRequest{}},
		"with disk incarnation 1":   {frameJoinResponse, &joinResponse{Incarnation: topology.FirstIncarnation}},
		"with disk incarnation 429": {frameJoinResponse, &joinResponse{Incarnation: math.MaxUint32}},
		"method name":               {frameRequest, &rpcRequest{}},
		"only RPC requests":         {frameRelay, 1},
	} {
		sender.sendJSON("there", c.kind, c.body)
		if err := m.b.Receive(slices.Concat(m.wire.last...)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
	if m.b.isAlive(2) {
		t.Error("an invalid heartbeat was kept")
	}
}

// A negative number would be written to a staging log, and could not be read back.
func TestRemoteRefsAndCommandsAreValidated(t *testing.T) {
	command := staging.Command{Op: staging.OpCancelledElsewhere}
	if err := applyMethod.CheckRequest(&applyRequest{Commands: []staging.Command{command}}); err != nil {
		t.Error(err)
	}
	command.Key.Offset = -1
	bad := []staging.SupersededRef{{Partition: -1}}
	for i, err := range []error{
		applyMethod.CheckRequest(&applyRequest{Commands: []staging.Command{command}}),
		releaseMethod.CheckRequest(&releaseRequest{At: bad[0]}),
		lookupMethod.CheckResponse(&recordid.LookupResult{Superseded: map[int][]staging.SupersededRef{0: bad}}),
		lookupMethod.CheckResponse(&recordid.LookupResult{InTxn: map[int][]staging.SupersededRef{0: bad}}),
		lookupMethod.CheckResponse(&recordid.LookupResult{
			Continued: &recordid.Continued{Jobs: map[int][]staging.Running{0: {{Left: -1}}}},
		}),
		lookupMethod.CheckResponse(&recordid.LookupResult{
			Continued: &recordid.Continued{Jobs: map[int][]staging.Running{0: {{Cron: "x"}}}},
		}),
	} {
		if err == nil {
			t.Errorf("case %d is accepted", i)
		}
	}
}
