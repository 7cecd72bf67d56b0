package cluster

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// sentNames records the position in the test's script of each message that is sent.
type sentNames []string

func (s *sentNames) Send(m *raftgroup.Message) { *s = append(*s, fmt.Sprint(m.Count)) }

func TestCommitDelayer(t *testing.T) {
	// In a script, A and B are appends with entries for two followers, and a and b are empty appends.
	// h is a heartbeat for the first follower. Each dot is a third of the delay. M is like A with a change
	// of members, which is committed from the ! on.
	for _, c := range []struct{ name, script, want string }{
		{"a quiet group withholds nothing", "Aa...Aa", "0 1 5 6"},
		{"the next append replaces an empty one", "Aa.Aa.Aa.A...", "0 1 3 6 9"},
		{"an empty append waits", "A.Aa..", "0 2"},
		{"but no longer than the delay", "A.A.a..", "0 2 4"},
		{"the newest empty append is sent once", "AAaa.......", "0 1 3"},
		{"a late empty append does not wait", "AA...a", "0 1 5"},
		{"followers are separate", "ABABabA...", "0 1 2 3 6 5"},
		{"a busy follower does not delay another", "ABABb.Aa.A.", "0 1 2 3 6 9 4"},
		{"a heartbeat neither waits nor replaces", "AAah...", "0 1 3 2"},
		{"the commit of new members does not wait", "AAMA!a.Aa", "0 1 2 3 5 7"},
		{"for any follower", "ABMB!abBb", "0 1 2 3 5 6 7"},
	} {
		var sent sentNames
		clk := clock.NewManual(time.Unix(0, 0))
		d := newCommitDelayer(&sent, 3*time.Millisecond, clk, &sync.Mutex{})
		var commit uint64
		for i, step := range c.script {
			body := &pb.Message{Type: pb.MsgApp.Enum(), Commit: new(commit)}
			m := &raftgroup.Message{To: 1, Count: raftgroup.Offset(i), Body: &raftgroup.Raft{Message: body}}
			switch step {
			case '.':
				clk.Advance(time.Millisecond)
				continue
			case '!':
				commit = 1
				continue
			case 'M':
				body.Entries = []*pb.Entry{{Type: pb.EntryConfChangeV2.Enum(), Index: new(uint64(1))}}
			case 'h':
				body.Type = pb.MsgHeartbeat.Enum()
			case 'A', 'B':
				body.Entries = []*pb.Entry{{}}
			}
			if step == 'B' || step == 'b' {
				m.To = 2
			}
			d.Send(m)
		}
		if got := strings.Join(sent, " "); got != c.want {
			t.Errorf("%s: sent %s, want %s", c.name, got, c.want)
		}
	}
}
