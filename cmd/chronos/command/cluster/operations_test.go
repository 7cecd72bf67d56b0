package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/operations"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// hastyClock lets each pause between two polls end at once, and take a second.
type hastyClock struct {
	*clock.Manual
	onPause func()
}

func (c *hastyClock) NewTimer(d time.Duration) clock.Timer {
	timer := c.Manual.NewTimer(d)
	c.onPause()
	c.Advance(time.Second)
	return timer
}

// session runs commands against a server with prepared responses.
type session struct {
	*commandtest.Transcript
	clock *hastyClock
}

func newSession(t *testing.T) session {
	s := commandtest.New(t)
	return session{s, &hastyClock{s.Clock.(*clock.Manual), func() {}}}
}

// run executes a command line that starts with "cluster" or "topic", and checks its exit code. An underscore
// stands for a space within an argument.
func (s session) run(line string, want int) {
	s.T.Helper()
	words, root := strings.Fields(line), New(s.clock)
	if words[0] == "topic" {
		root = &cobra.Command{Use: "topic"}
		root.AddCommand(TopicCommands(s.clock)...)
	}
	for i := range words {
		words[i] = strings.ReplaceAll(words[i], "_", " ")
	}
	root.SetIn(strings.NewReader(""))
	err, code := s.Run(root, words[1:]...), 0
	if errors.As(err, new(*usage.Error)) {
		code = 2
	} else if err != nil {
		code = 1
	}
	if code != want {
		s.T.Errorf("%s: exit code %d, want %d: %v", line, code, want, err)
	}
}

// removal returns a list with operation 7 in some state.
func removal(state string, movesDone int, waitsFor string) operations.List {
	p := operations.Progress{
		ID: 7, Kind: "remove", Brokers: []int32{2}, State: state, StartedMs: 1795539600000, Moves: 2,
		MovesDone: movesDone, Bytes: 3 << 30, BytesDone: int64(movesDone) * 3 << 29, WaitsFor: waitsFor,
	}
	if p.HasEnded() {
		p.EndedMs = p.StartedMs + 95_000
	} else if waitsFor == "" {
		p.TimeLeftMs = new(int64(70_400))
	}
	return operations.List{Operations: []operations.Progress{p}}
}

func (s session) prepare(lists ...operations.List) { s.Operations.Lists = lists }

func TestOperationCommands(t *testing.T) {
	s := newSession(t)
	copying, stuck := removal("running", 1, ""), removal("running", 1, "broker 4 is down")
	done, cancelled := removal("done", 2, ""), removal("cancelled", 1, "")
	stale := operations.List{Operations: copying.Operations, IsStale: true}
	s.run("cluster remove 2 --dry-run", 0)
	// The first broker does not have the operation yet, and a later one has been removed.
	s.prepare(operations.List{}, copying, copying, copying, stuck, stuck, stale, stale, done)
	s.run("cluster remove 2", 0)
	s.run("cluster operations", 0)
	s.run("cluster operations --watch", 0)
	s.run("cluster operations 8", 1)
	s.run("cluster cancel --dry-run", 0)
	s.prepare(copying, cancelled)
	s.run("cluster operations --watch", 1)
	s.run("cluster operations 7 --watch -o json", 1)
	s.prepare(stale)
	s.run("cluster operations -o json", 0)
	s.run("cluster cancel 7 --dry-run -o json", 0)
	s.run("cluster cancel", 0)

	s.Operations.Plan.Moves, s.Operations.Plan.Before = s.Operations.Plan.Moves[1:], nil
	s.prepare(copying, done)
	s.run("cluster remove 2 -o json", 0)
	s.run("topic replicas orders 5 --no-wait", 0)
	s.Operations.Plan.IsResumed = true
	s.prepare(operations.List{Operations: []operations.Progress{{ID: 30, State: "done"}}})
	s.run("cluster balance", 1)
	s.Operations.Plan = operations.Plan{}
	for _, line := range []string{"cluster balance", "topic replicas orders 3", "topic move orders -p 0 --to 1"} {
		s.run(line, 0)
	}
	s.Operations.Err = fmt.Errorf("%w: wait for it", reassign.ErrOverlap)
	s.run("cluster balance", 1)
	s.Golden("operations.txt")
}

func TestWatchingEndsWithAdvice(t *testing.T) {
	const advice = "operation 7 does not depend on this command: watch it with chronos cluster operations 7 --watch, " +
		"or stop it with chronos cluster cancel 7"
	for cause, list := range map[string]operations.List{
		"interrupted": removal("running", 0, ""), "no broker has reported the progress for 2m": {},
	} {
		s := newSession(t)
		s.prepare(list)
		ctx, cancel := context.WithCancel(t.Context())
		if cause == "interrupted" {
			s.clock.onPause = cancel
		}
		root := New(s.clock)
		root.SetArgs([]string{"balance", "--http", s.Addr})
		root.SetOut(&s.Text)
		root.SetErr(&s.Text)
		err := fmt.Sprint(root.ExecuteContext(ctx))
		cancel()
		if changes := fmt.Sprint(s.Operations.Changes()); !strings.HasPrefix(err, cause) ||
			!strings.HasSuffix(err, advice) || changes != "[[balance]]" {
			t.Errorf("%s: got %s, after the requests %s", cause, err, changes)
		}
	}
}

func TestDrainCommand(t *testing.T) {
	s := newSession(t)
	leading := func(groups ...operations.LedGroup) operations.Drain {
		return operations.Drain{Broker: 2, IsDrained: true, Leads: append([]operations.LedGroup{}, groups...)}
	}
	movable := operations.LedGroup{Group: 3, Partitions: 40, Successor: 1}
	alone := operations.LedGroup{Group: 9, Partitions: 21, Successor: -1, Names: []operations.Partition{{Topic: "logs"}}}
	all := leading(operations.LedGroup{Successor: 3}, movable, alone)
	// A broker without a controller sees no leaders, which must not count as success.
	blind := operations.Drain{Broker: 2, IsDrained: true, IsStale: true}
	needed := leading()
	needed.NeededBy = &operations.Dependents{Metadata: true, Partitions: 3, Names: alone.Names}
	for _, c := range []struct {
		flags  string
		states []operations.Drain
		code   int
	}{
		{"--dry-run", []operations.Drain{all}, 0},
		{"--no-wait", []operations.Drain{leading(movable)}, 0},
		{"", []operations.Drain{leading(movable), {Broker: 2}, leading(alone), leading(movable), leading()}, 0},
		{"-o json", []operations.Drain{leading(movable), leading()}, 0},
		{"", []operations.Drain{all, blind, leading(alone)}, 1},
		{"", []operations.Drain{leading(), {Broker: 2}}, 1},
		{"--dry-run", []operations.Drain{needed}, 0},
		{"", []operations.Drain{leading(movable), needed}, 1},
		{"", []operations.Drain{leading(movable), needed, leading()}, 0},
		{"--undo --dry-run", []operations.Drain{leading()}, 0},
		{"--undo", []operations.Drain{{Broker: 2}}, 0},
	} {
		s.Operations.Drains = c.states
		s.run("cluster drain 2 "+c.flags, c.code)
	}
	s.Golden("drain.txt")
}

func TestListsAsPeopleTypeThem(t *testing.T) {
	const move = "[move orders [0 3] [4 5 6]]"
	for line, want := range map[string]string{
		"cluster remove 4 5":                            "[remove [4 5]]",
		"cluster remove 4, 5":                           "[remove [4 5]]",
		"cluster remove [4,_5]":                         "[remove [4 5]]",
		"topic move orders --partition 0,3 --to 4,5,6":  move,
		"topic move orders -p 0 3 --to 4, 5, 6":         move,
		"topic move --to 4_5_6 -p 0 -p 3 orders":        move,
		"topic move --to 4 5 --to 6 -t orders -p 0 , 3": move,
		"topic move 2026 -p 0 --to 4":                   "[move 2026 [0] [4]]",
		"topic replicas -t orders 5":                    "[replicas orders 5]",
		"cluster remove":                                "",
		"cluster remove 4 4":                            "",
		"cluster remove broker4":                        "",
		"cluster remove 4294967300":                     "",
		"cluster drain 1,2":                             "",
		"topic move orders -p 0":                        "",
		"topic move orders parcels -p 0 --to 1":         "",
		"topic move orders -p 0,0 --to 1":               "",
		"topic move orders -p 0 --to 4 5 4":             "",
		"topic move orders -p 0 --to 4;5":               "",
		"topic move orders -p 0 --to 4 five":            "",
		"topic move orders --partition -1 --to 4,5,6":   "",
		"topic replicas orders 0":                       "",
		"topic replicas orders 4,5,6":                   "",
		"cluster balance 4":                             "",
	} {
		s, code := newSession(t), 0
		if want == "" {
			code = 2
		}
		s.run(line+" --no-wait", code)
		if got := strings.Join(s.Operations.Changes(), ""); got != want {
			t.Errorf("%s: sent %q, want %q", line, got, want)
		}
	}
	s := newSession(t)
	for _, line := range []string{"cluster cancel 0", "cluster cancel 1 2", "cluster cancel all", "cluster operations x"} {
		s.run(line, 2)
	}
}

func TestStatusShowsOperations(t *testing.T) {
	s := newSession(t)
	s.prepare(removal("running", 1, "broker 4 is down"))
	s.Schedules.Report = &topology.Report{
		Brokers: []topology.BrokerState{
			{Broker: &metadata.Broker{Node: 1}, IsAlive: true, Serves: true, IsDrained: true},
			{Broker: &metadata.Broker{Node: 2}, IsBeingRemoved: true},
		},
		Groups: []topology.GroupReport{{ID: 1, Members: []topology.MemberReport{
			{Node: 1, IsAlive: true, IsJoining: true, Condition: raftgroup.Copying}, {Node: 2, IsLeaving: true},
		}}},
	}
	s.run("cluster status", 0)
	for _, want := range []string{
		"up, drained", "down, being removed", "1 (joining), 2 (leaving, down)", "remove 2", "1.5 GiB of 3.0 GiB",
		"1       100 GiB  25 GiB  75%   none", "does not respond",
	} {
		if !strings.Contains(s.Text.String(), want) {
			t.Errorf("no %q in:\n%s", want, &s.Text)
		}
	}
}

func TestWaitIgnoresMovingReplicas(t *testing.T) {
	moving := clusterWith(func(c *httpapi.Cluster) {
		c.Groups[0].Members = append(c.Groups[0].Members,
			httpapi.Member{Node: 4, State: "copying", IsJoining: true}, httpapi.Member{Node: 5, IsLeaving: true})
	})
	if got := obstacleOf(moving, nil); got != "" {
		t.Errorf("waits because %s", got)
	}
}
