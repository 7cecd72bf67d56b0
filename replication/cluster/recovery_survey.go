package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	// refusalTicks is how long a census waits for a broker to fall silent, or to be heard.
	refusalTicks = silenceTicks + 5
	// electionTicks is how long it waits for groups that should elect a leader by themselves. A
	// broker that is not ready lets five seconds pass before it stands.
	electionTicks ticks = 80
	// censusPause is the time between two attempts.
	censusPause = 300 * time.Millisecond
)

// census is what the surviving brokers have reported.
type census struct {
	lost    []int32
	brokers map[int32]*inventory
	// image is the metadata that the recovery starts from.
	image *outline
	// stuck are the groups that have to be forced, by id.
	stuck []*stuckGroup
}

// stuckGroup is what the survivors have of a group that cannot go on by itself.
type stuckGroup struct {
	*metadata.ReplicaGroup
	// surveys were taken before any member was suspended.
	surveys map[int32]*group.Survey
	// compare fills in the rest. shortfalls[a][b] is what the member on broker a lacks of that on b.
	holdings   map[int32]map[group.PartitionID]group.Holding
	shortfalls map[int32]map[int32]group.Shortfall
	names      map[group.PartitionID]partitionName
}

func (c *census) survivors() []int32 { return slices.Sorted(maps.Keys(c.brokers)) }

// askAll asks several brokers at once.
func askAll[Q, A any](
	ctx context.Context, b *Broker, v Verb[Q, A], nodes []int32, q *Q,
) (map[int32]A, error) {
	calls := make([]*Call[A], len(nodes))
	for i, node := range nodes {
		calls[i] = v.Begin(b, node, q)
	}
	responses := map[int32]A{}
	for i, call := range calls {
		response, err := call.Wait(ctx)
		if err != nil {
			return nil, err
		}
		responses[nodes[i]] = response
	}
	return responses, nil
}

// takeCensus finds the groups that are stuck without some brokers, and compares their members.
// isPlanned says that a plan has already waited for the elections of the groups that it names.
func (b *Broker) takeCensus(ctx context.Context, lost []int32, isPlanned bool) (*census, error) {
	isAwaited := func(s *stuckGroup) bool {
		v := b.View()
		since, isImpaired := v.impaired[s.ID]
		return mayElect(s) && (!isPlanned || !isImpaired || v.madeAt-since < electionTicks)
	}
	lost = slices.Compact(slices.Sorted(slices.Values(lost)))
	// A broker that has just started has not heard the others yet.
	if err := b.until(ctx, silenceTicks, func() bool { return false }); !errors.Is(err, errTimeUp) {
		return nil, err
	}
	for began := b.now(); ; {
		c, err := b.tryCensus(ctx, lost)
		waited := b.now() - began
		mayPass := errors.Is(err, ErrRecoveryRefused) || errors.Is(err, ErrUnanswered)
		switch {
		case err != nil && (!mayPass || waited >= refusalTicks):
			return nil, err
		case err == nil && (waited >= electionTicks || !slices.ContainsFunc(c.stuck, isAwaited)):
			for _, s := range c.stuck {
				if err == nil && s.holdings == nil {
					err = b.compare(ctx, s, c.survivors())
				}
			}
			return c, err
		}
		if err := b.pause(ctx, censusPause); err != nil {
			return nil, err
		}
	}
}

func (b *Broker) tryCensus(ctx context.Context, lost []int32) (*census, error) {
	nodes, err := b.reachableSurvivors(lost)
	if err != nil {
		return nil, err
	}
	c := &census{lost: lost}
	if c.brokers, err = askAll(ctx, b, inventoryVerb, nodes, &struct{}{}); err != nil {
		return nil, err
	}
	for node, inv := range c.brokers {
		if inv == nil || inv.Groups[metadata.MetadataGroup] == nil ||
			slices.Contains(inv.Image.Groups, nil) || inv.HighestTerm > math.MaxInt32-2*termsApart {
			return nil, fmt.Errorf("%w: broker %d sends an invalid inventory", ErrUnanswered, node)
		}
	}
	// The newest metadata says which brokers and groups there are, so its group comes first.
	own := &stuckGroup{
		ReplicaGroup: &metadata.ReplicaGroup{}, surveys: c.surveysOf(metadata.MetadataGroup),
	}
	source := workingLeader(own.surveys)
	if source == NoNode || slices.ContainsFunc(nodes, func(node int32) bool {
		return own.surveys[node].Condition >= group.Damaged // Only a forced state brings it back.
	}) {
		if err := b.compare(ctx, own, nodes); err != nil {
			return nil, err
		}
		if source, err = own.metadataSource(); err != nil {
			return nil, err
		}
		c.stuck = append(c.stuck, own)
	}
	c.image = &c.brokers[source].Image
	if err := c.checkBrokers(); err != nil {
		return nil, err
	}
	c.findStuck()
	return c, nil
}

// reachableSurvivors returns this broker, and all that it can reach and that are not lost.
func (b *Broker) reachableSurvivors(lost []int32) ([]int32, error) {
	b.mu.Lock()
	all := maps.Clone(b.mu.news)
	b.mu.Unlock()
	nodes := []int32{b.o.Node}
	for _, known := range b.store.Image().Brokers() {
		nodes = append(nodes, known.Node)
	}
	nodes = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(nodes, maps.Keys(all)))))
	nodes = slices.DeleteFunc(nodes, func(node int32) bool { return b.wayTo(node) == NoNode })
	if mutant.On(mutant.RecoveryIgnoresReachable) {
		nodes = slices.DeleteFunc(nodes, func(node int32) bool { return slices.Contains(lost, node) })
	}
	for _, node := range nodes {
		if slices.Contains(lost, node) {
			return nil, refuseReachable(node, b.o.Node)
		}
		if n := all[node]; n != nil && n.Level < metadata.RecoveryLevel {
			return nil, refuseOldBroker(node, n.Level)
		}
	}
	return nodes, nil
}

func refuseReachable(lost, from int32) error {
	return refusef("broker %d is named in --lost, but broker %d can still reach it; stop it for good,"+
		" or do not name it", lost, from)
}

// compare finds out what each member of a group lacks of the others.
func (b *Broker) compare(ctx context.Context, s *stuckGroup, survivors []int32) error {
	responses, err := askAll(ctx, b, holdingsVerb, survivors, &s.ID)
	if err != nil {
		return err
	}
	s.holdings = map[int32]map[group.PartitionID]group.Holding{}
	s.names = map[group.PartitionID]partitionName{}
	for node, r := range responses {
		if maps.Copy(s.names, r.Names); s.surveys[node] != nil {
			s.holdings[node] = r.Holdings
		}
	}
	s.shortfalls, err = askAll(ctx, b, shortfallVerb, slices.Sorted(maps.Keys(s.surveys)),
		&comparison{s.ID, s.holdings})
	return err
}
