package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// halfCommitted leaves a group at the end of partition 0, and without an offset in partition 1.
var halfCommitted = []string{
	"topic create NAME --partitions 2", "produce NAME -p 0 <<< a\nb\n", "produce NAME -p 1 <<< c\nd\ne\n",
	"group reset NAME -t NAME -p 0 --to-latest",
}

func reportedLag(s *interfaceSession, reply interfaceReply) string {
	var g struct {
		Lag        int
		Unknown    int `json:"unknown_lag_partitions"`
		Partitions []struct{ Lag int }
		Members    []struct{ Partitions int }
	}
	s.decode(reply.output, &g)
	return fmt.Sprintf("lag %d %v, unknown %d, members %v", g.Lag, g.Partitions, g.Unknown, g.Members)
}

func committedOffsets(s *interfaceSession, _ interfaceReply) string {
	all, err := kadm.NewClient(groupClient(s.t, s.kafka)).FetchOffsets(s.t.Context(), s.name)
	if err != nil {
		s.t.Fatal(err)
	}
	offsets := map[int32]int64{}
	all.Each(func(o kadm.OffsetResponse) { offsets[o.Partition] = o.At })
	return fmt.Sprint(offsets)
}

func joinAsMember(s *interfaceSession) {
	member := groupClient(s.t, s.kafka, kgo.ConsumerGroup(s.name), kgo.ConsumeTopics(s.name), kgo.DisableAutoCommit(),
		kgo.ServerSideBalancer(), kgo.FetchMaxWait(20*time.Millisecond))
	if err := member.PollFetches(s.t.Context()).Err(); err != nil {
		s.t.Fatal(err)
	}
}

func TestInterfacesAgreeOnLag(t *testing.T) {
	t.Parallel()
	const command, route = "group describe NAME -o json", "GET /v1/groups/NAME"
	compareInterfaces(t, []interfaceCase{
		{
			name: "stopped", given: halfCommitted, command: command, http: route, state: reportedLag,
			want: interfaceOutcome{state: "lag 3 [{0} {3}], unknown 0, members []"},
		},
		{
			name: "running", given: halfCommitted, prepare: joinAsMember, command: command, http: route, state: reportedLag,
			want: interfaceOutcome{state: "lag 3 [{0} {3}], unknown 0, members [{2}]"},
		},
		{name: "missing", command: command, http: route, want: interfaceOutcome{refusal: "there is no"}},
		{
			name: "share group", given: []string{"queue create NAME --partitions 1"}, command: command, http: route,
			want: interfaceOutcome{refusal: "is a share group"},
		},
	})
}

func TestInterfacesAgreeOnResets(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const unchanged, leftOut = "map[0:2]", "leaves out 1 partition of NAME"
	reset := func(name, flags, fields string, want interfaceOutcome) interfaceCase {
		return interfaceCase{
			name: name, given: halfCommitted, state: committedOffsets, want: want,
			command: "group reset NAME " + flags, http: "POST /v1/groups/NAME/reset {" + fields + "}",
		}
	}
	preview := reset("preview with a member", "--to-earliest --dry-run", `"to":"earliest","dry_run":true`,
		interfaceOutcome{state: unchanged, warnings: []string{"has members", leftOut}})
	running := reset("member", "--to-earliest", `"to":"earliest"`,
		interfaceOutcome{state: unchanged, refusal: "has members"})
	preview.prepare, running.prepare = joinAsMember, joinAsMember
	negative := reset("negative offset", "-t NAME --to-offset -1", `"topic":"NAME","to_offset":-1`,
		interfaceOutcome{state: unchanged, refusal: "offsets count from 0"})
	negative.differences = map[string]interfaceOutcome{
		"command": {state: "map[0:0 1:0]", because: "releases have accepted it"},
	}
	compareInterfaces(t, []interfaceCase{
		preview, running, negative,
		reset("committed partitions", "--to-earliest", `"to":"earliest"`,
			interfaceOutcome{state: "map[0:0]", warnings: []string{leftOut}}),
		reset("clamped", "-t NAME --to-offset 9", `"topic":"NAME","to_offset":9`, interfaceOutcome{state: "map[0:2 1:3]"}),
		reset("late time", "-t NAME -p 1 --to-datetime 2999-01-01T00:00:00Z",
			`"topic":"NAME","partition":1,"to_time":"2999-01-01T00:00:00Z"`, interfaceOutcome{state: "map[0:2 1:3]"}),
		reset("missing partition", "-t NAME -p 2 --to-latest", `"topic":"NAME","partition":2,"to":"latest"`,
			interfaceOutcome{state: unchanged, refusal: "there is no partition 2"}),
		reset("missing topic", "-t other --to-latest", `"topic":"other","to":"latest"`,
			interfaceOutcome{state: unchanged, refusal: "there is no topic"}),
	})
}

// checkGroupWithOfflinePartition needs a topic NAME with two records in partition 0, whose partition 1 is offline.
func checkGroupWithOfflinePartition(s *interfaceSession) {
	s.must("group reset NAME -t NAME -p 0 --to-earliest")
	for _, line := range []string{"group describe NAME -o json", "GET /v1/groups/NAME"} {
		s.check(&interfaceCase{state: reportedLag}, line, interfaceOutcome{state: "lag 2 [{2} {0}], unknown 1, members []"})
	}
	for _, line := range []string{
		"group reset NAME -t NAME --to-latest", `POST /v1/groups/NAME/reset {"topic":"NAME","to":"latest"}`,
	} {
		s.check(&interfaceCase{state: committedOffsets}, line, interfaceOutcome{state: "map[0:0]", refusal: "NAME-1"})
	}
	if text := s.must("group describe NAME"); !strings.Contains(text, "2 or more (unknown in 1 partition)") {
		s.t.Errorf("the command prints\n%s", text)
	}
	if list := s.must("GET /v1/groups"); strings.Contains(list, `"lag"`) {
		s.t.Errorf("the list has an incomplete lag: %s", list)
	}
}

// The fake brokers have no HTTP API, and only the requests of one version of Apache Kafka.
func TestGroupCommandNeedsOnlyKafka(t *testing.T) {
	t.Parallel()
	for _, versions := range []*kversion.Versions{kversion.V2_4_0(), kversion.V3_6_0(), kversion.Stable()} {
		fake, err := kfake.NewCluster(kfake.SeedTopics(2, "orders"), kfake.MaxVersions(versions))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(fake.Close)
		s := &interfaceSession{t: t, kafka: fake.ListenAddrs()[0], name: "orders"}
		s.check(&interfaceCase{given: halfCommitted[1:], state: reportedLag}, "group describe NAME -o json",
			interfaceOutcome{state: "lag 3 [{0} {3}], unknown 0, members []"})
	}
}
