package parity

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var joinSettings = []setting{
	{name: "default"},
	{"upgrade", "group.consumer.migration.policy=upgrade", "--group-consumer-migration-policy=upgrade"},
	{"downgrade", "group.consumer.migration.policy=downgrade", "--group-consumer-migration-policy=downgrade"},
	{"disabled", "group.consumer.migration.policy=disabled", "--group-consumer-migration-policy=disabled"},
	{
		"full", "group.max.size=1 group.consumer.max.size=1 group.share.max.size=1",
		"--group-max-size=1 --group-consumer-max-size=1 --group-share-max-size=1",
	},
}

var noDelays = setting{
	properties: "group.initial.rebalance.delay.ms=0 group.coordinator.append.linger.ms=0",
	flags:      "--group-initial-rebalance-delay=0s",
}

// The clients that found groups. They are newcomers too.
var (
	classic        = client{name: "classic", protocolType: "consumer", assignor: "range"}
	staticClassic  = client{name: "classic-static", protocolType: "consumer", assignor: "range", instance: "i"}
	custom         = client{name: "classic-custom", protocolType: "consumer", assignor: "custom"}
	streams        = client{name: "classic-streams", protocolType: "consumer", assignor: "stream", userData: "tasks"}
	sticky         = client{name: "classic-sticky", protocolType: "consumer", assignor: "cooperative-sticky", userData: "owned"}
	malformed      = client{name: "classic-malformed", protocolType: "consumer", assignor: "range", isMalformed: true}
	connect        = client{name: "classic-connect", protocolType: "connect", assignor: "range"}
	consumer       = client{name: "consumer", protocol: consumerProtocol}
	staticConsumer = client{name: "consumer-static", protocol: consumerProtocol, instance: "i"}
	share          = client{name: "share", protocol: shareProtocol}
)

var newcomers = []client{
	classic, staticClassic, custom, streams, sticky, malformed, connect, consumer, staticConsumer, share,
	{name: "classic-no-assignor", protocolType: "consumer"},
	{name: "classic-removed", protocolType: "consumer", assignor: "range", wasRemoved: true},
	{name: "consumer-range", protocol: consumerProtocol, assignor: "range"},
	{name: "consumer-custom", protocol: consumerProtocol, assignor: "custom"},
	{name: "consumer-removed", protocol: consumerProtocol, wasRemoved: true},
	{name: "share-removed", protocol: shareProtocol, wasRemoved: true},
}

// groupKind says how a group comes about.
type groupKind struct {
	name       string
	hasOffsets bool
	members    []client // They join in this order. The first is the founder.
	isUnsynced bool     // the founder sends no assignment
	hasLeft    bool     // the founder leaves, for a restart if it is static
}

var groupKinds = []groupKind{
	{name: "a missing group"},
	{name: "a group with only offsets", hasOffsets: true},
	{name: "a classic group", members: []client{classic}},
	{name: "a static classic group", members: []client{staticClassic}},
	{name: "a classic group that awaits an assignment", members: []client{classic}, isUnsynced: true},
	{name: "a classic group that awaits a member", members: []client{classic, classic}},
	{name: "a classic group with a custom assignor", members: []client{custom}},
	{name: "a classic group with sticky user data", members: []client{sticky}},
	{name: "a malformed classic group", members: []client{malformed}},
	{name: "a Streams group", members: []client{streams}},
	{name: "a Connect group", members: []client{connect}},
	{name: "a consumer group", members: []client{consumer}},
	{name: "a static consumer group", members: []client{staticConsumer}},
	{name: "a consumer group whose member restarts", members: []client{staticConsumer}, hasLeft: true},
	{name: "a mixed group", members: []client{consumer, classic}},
	{name: "a share group", members: []client{share}},
	{name: "an empty classic group", hasOffsets: true, members: []client{classic}, hasLeft: true},
	{name: "an empty Streams group", hasOffsets: true, members: []client{streams}, hasLeft: true},
	{name: "an empty Connect group", hasOffsets: true, members: []client{connect}, hasLeft: true},
	{name: "an empty consumer group", hasOffsets: true, members: []client{consumer}, hasLeft: true},
	{name: "an empty share group", members: []client{share}, hasLeft: true},
}

// TestJoins sends each kind of newcomer to each kind of group, under each setting.
func TestJoins(t *testing.T) {
	recorded, verdicts := openGolden(t, "testdata/joins.golden"), map[string]string{}
	var trials []trial
	for _, s := range joinSettings {
		b := start(t, longSessions, noDelays, s)
		b.createTopic(t, "a")
		b.await(t, admin, b.parse(t, "FindCoordinator 3 {CoordinatorKey: g}"), "")
		b.await(t, admin, b.parse(t, "OffsetCommit 8 {Group: g, Topics: [a]}"), "")
		b.await(t, admin, b.parse(t, "ListGroups 5 {}"), "")
		for _, c := range newcomers {
			tr := trial{name: c.name + "/" + s.name}
			trials = append(trials, tr)
			for _, kind := range groupKinds {
				verdicts[kind.name+tr.name] = b.tryJoin(t, kind, c)
			}
		}
		b.stop()
	}
	for _, kind := range groupKinds {
		recorded.judge(t, "joining "+kind.name, checksum(kind, newcomers, joinSettings), trials,
			func(_ *testing.T, tr trial) string { return verdicts[kind.name+tr.name] })
	}
}

// tryJoin returns the newcomer's result and the group's type. If the founder is still there, it
// adds the result of the founder's next heartbeat, and the group's type after the founder has left.
func (b *broker) tryJoin(t *testing.T, kind groupKind, newcomer client) string {
	b.trials++
	if kind.hasOffsets {
		b.await(t, admin, b.parse(t, "OffsetCommit 8 {Group: $new, Topics: [a]}"), "")
	}
	var founder *member
	for i, c := range kind.members {
		m := b.newMember(t, c, i)
		defer m.close()
		code := m.join()
		if i > 0 {
			continue // Some settings keep a second member out.
		}
		check(t, kerr.ErrorForCode(code))
		founder = m
		if c.protocol == classicProtocol && !kind.isUnsynced {
			m.assign()
		}
	}
	if kind.hasLeft {
		check(t, kerr.ErrorForCode(founder.leave()))
	}
	m := b.newMember(t, newcomer, len(kind.members))
	defer m.close()
	code := m.join()
	verdict := outcome(code) + ", " + b.groupType(t)
	if founder != nil && !kind.hasLeft {
		verdict += "; founder " + outcome(founder.heartbeat())
		if code == 0 && founder.leave() == 0 {
			verdict += "; then " + b.groupType(t)
		}
	}
	return verdict
}

// groupType returns the type of the current trial's group.
func (b *broker) groupType(t *testing.T) string {
	// ChronosDB downgrades a group after its response. The refusal of a stranger waits for that.
	b.newMember(t, client{protocol: consumerProtocol, wasRemoved: true}, -1).heartbeat()
	list := ask[*kmsg.ListGroupsResponse](t, b, "ListGroups 5 {}")
	check(t, kerr.ErrorForCode(list.ErrorCode))
	for _, g := range list.Groups {
		if g.Group == b.newName() {
			return g.GroupType
		}
	}
	return "none"
}
