package raftgroup

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
)

func TestAReadIndexIsConfirmedAfterTheOtherVotersHaveLeft(t *testing.T) {
	inWorld(t, 1, 3, func(w *world) {
		leader := w.elect(1)
		w.drops = func(m *Message) bool {
			body, isRaft := m.Body.(*Raft)
			return isRaft && body.GetType() == pb.MsgHeartbeatResp
		}
		read := leader.ReadIndex()
		w.settle()
		w.want(1)
		w.until("the leader is the sole voter", func() bool {
			return len(leader.Status().Voters) == 1 && !leader.Status().Changing
		})
		w.drops = nil
		w.runTicks(heartbeatTicks)
		if !read.IsConfirmed() {
			w.fail("the request still waits for the removed voters")
		}
	})
}
