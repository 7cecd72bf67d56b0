package cutter

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	// holdTimeout limits the wait until all leaders hold their commits. The rest of holdMax is for the
	// requests that resume them.
	holdTimeout = 200 * time.Millisecond
	// namedMax limits the partitions that an error names.
	namedMax   = 5
	idBytesMax = 64
)

// resumeRequest ends the hold that has returned Token.
type resumeRequest struct {
	Cut   cut.ID `json:"Cut"`
	Token string `json:"Token"`
}

// resumeResponse is one node's part of a cut.
type resumeResponse struct {
	Partitions  []cut.Partition `json:"Partitions"`
	PauseMicros int64           `json:"PauseMicros"`
	// Failure is the reason why a partition that the node has led is missing.
	Failure string `json:"Failure,omitempty"`
}

var (
	holdMethod = cluster.Method[cutRequest, string]{
		Name: "hold for cut", Errors: wireErrors,
		CheckRequest: func(req *cutRequest) error {
			if req.Cut == "" || len(req.Cut) > idBytesMax {
				return fmt.Errorf("%w: the ID of the cut has %d bytes", cut.ErrInvalid, len(req.Cut))
			}
			return nil
		},
	}
	resumeMethod = cluster.Method[resumeRequest, resumeResponse]{
		Name: "resume after cut", Errors: wireErrors, Timeout: 30 * time.Second,
	}
)

// Take implements cut.Source.
func (s *Service) Take(ctx context.Context, mayLack ...string) (*cut.Cut, error) {
	c := &cut.Cut{ID: cut.ID(rand.Text()), TakenAt: clock.ToMs(s.o.Clock.Now())}
	if err := s.take(ctx, c, mayLack); err != nil {
		_ = s.Release(context.WithoutCancel(ctx), c.ID) // It fails only if its context ends.
		return nil, asCutError(err)
	}
	return c, nil
}

func (s *Service) take(ctx context.Context, c *cut.Cut, mayLack []string) error {
	collect := s.collectInCluster
	if s.o.Peers.Broker() == nil {
		collect = s.collectOnNode
	}
	if b := s.o.Peers.Broker(); b != nil {
		// Without a quorum, this names the partitions at once, whereas Sync would wait.
		if _, err := leaders(s.o.Image(), b.View(), mayLack); err != nil {
			return err
		}
	}
	if err := s.o.Peers.Sync(ctx); err != nil {
		return err
	}
	atHold := s.o.Image()
	parts, err := collect(ctx, c.ID, mayLack)
	if err != nil {
		return err
	}
	// The metadata must be at least as new as the cut. It then has every partition that a transaction
	// in the cut has written to, every producer ID in the logs, and the mark that the logs need.
	if err := s.o.Peers.Sync(ctx); err != nil {
		return err
	}
	image := s.o.Image()
	if err := checkNoneDeleted(atHold, image, parts); err != nil {
		return err
	}
	if err := assemble(c, image, parts, mayLack); err != nil {
		return err
	}
	c.TopicDefaults = s.o.TopicDefaults()
	c.Metadata, err = image.Encode()
	return err
}

// checkNoneDeleted fails if a topic was deleted during a cut. A client may have copied its records
// elsewhere after the holds, and the backup would then have neither the topic nor the copies.
func checkNoneDeleted(atHold, image *metadata.Image, parts []resumeResponse) error {
	names := map[metadata.TopicID]string{}
	for t := range atHold.EachTopic() {
		names[t.ID] = t.Name
	}
	for _, part := range parts {
		for _, p := range part.Partitions {
			names[p.TopicID] = p.Topic
		}
	}
	for id, name := range names {
		if image.TopicByID(id) == nil {
			return fmt.Errorf("%w: topic %s was deleted during the cut", cut.ErrUnavailable, name)
		}
	}
	return nil
}

func (s *Service) collectOnNode(
	ctx context.Context, id cut.ID, _ []string,
) ([]resumeResponse, error) {
	token, err := s.local.hold(ctx, &cutRequest{id})
	if err != nil {
		return nil, err
	}
	part, err := s.local.resume(ctx, &resumeRequest{id, token})
	return []resumeResponse{part}, err
}

// collectInCluster returns the parts of all leaders. The part of a broker that fails has only the
// reason. That matters only if no other broker has taken over its partitions.
func (s *Service) collectInCluster(
	ctx context.Context, id cut.ID, mayLack []string,
) ([]resumeResponse, error) {
	b := s.o.Peers.Broker()
	// Producers should not be paused for a cut that cannot succeed.
	nodes, err := leaders(s.o.Image(), b.View(), mayLack)
	if err != nil {
		return nil, err
	}
	holds := make([]*cluster.Call[string], len(nodes))
	for i, node := range nodes {
		holds[i] = holdMethod.Begin(b, node, &cutRequest{id})
	}
	parts, tokens := make([]resumeResponse, len(nodes)), make([]string, len(nodes))
	deadline := s.running() + holdTimeout
	for i, call := range holds {
		tokens[i], err = call.WaitFor(ctx, deadline-s.running())
		if err != nil {
			parts[i].Failure = err.Error()
		}
	}
	// No broker may resume before this point, at which all that take part are holding.
	resumes := make([]*cluster.Call[resumeResponse], len(nodes))
	for i, node := range nodes {
		if tokens[i] != "" {
			resumes[i] = resumeMethod.Begin(b, node, &resumeRequest{id, tokens[i]})
		} else {
			releaseMethod.Begin(b, node, &cutRequest{id})
		}
	}
	for i, call := range resumes {
		if call == nil {
			continue
		}
		parts[i], err = call.Wait(ctx)
		if err != nil {
			parts[i].Failure = err.Error()
		}
	}
	return parts, ctx.Err()
}

// leaders returns the brokers that take part in a cut: all that lead a partition, and the local
// one, which has the lease of a cut without partitions.
func leaders(image *metadata.Image, v *topology.View, mayLack []string) ([]int32, error) {
	nodes := []int32{v.Self}
	var leaderless missingPartitions
	for _, t := range image.Topics() {
		for i := range int32(len(t.Partitions)) {
			switch l := v.LeaderOf(t, i); {
			case !l.IsConfirmed && !cut.Matches(mayLack, t):
				leaderless.add(t, i)
			case l.IsConfirmed && !slices.Contains(nodes, l.Node):
				nodes = append(nodes, l.Node)
			}
		}
	}
	slices.Sort(nodes)
	return nodes, leaderless.err("no broker leads them; chronos cluster status shows why")
}

// assemble puts the partitions of image into c. It fails if one is in no part, unless its topic
// matches mayLack.
func assemble(c *cut.Cut, image *metadata.Image, parts []resumeResponse, mayLack []string) error {
	found, failure := map[partitionKey]*cut.Partition{}, ""
	for _, part := range parts {
		c.PauseMicros, failure = max(c.PauseMicros, part.PauseMicros), cmp.Or(failure, part.Failure)
		if part.Failure != "" && len(part.Partitions) == 0 && slices.Contains(mayLack, cut.AnyTopic) {
			mayLack = nil // A leader was only slow, or is about to be replaced. Another attempt gets more.
		}
		for i := range part.Partitions {
			p := &part.Partitions[i]
			found[partitionKey{p.TopicID, p.Index}] = p
		}
	}
	c.ClusterID, c.Partitions = image.ClusterID(), make([]cut.Partition, 0, image.Partitions())
	var missing missingPartitions
	for _, t := range image.Topics() {
		for i := range int32(len(t.Partitions)) {
			if p := found[partitionKey{t.ID, i}]; p != nil {
				c.Partitions = append(c.Partitions, *p)
			} else if cut.Matches(mayLack, t) {
				c.Partitions = append(c.Partitions,
					cut.Partition{Topic: t.Name, TopicID: t.ID, Index: i, IsMissing: true})
			} else {
				missing.add(t, i)
			}
		}
	}
	return missing.err(cmp.Or(failure, "they are offline, are new, or have a new leader; "+
		"chronos doctor shows lasting problems"))
}

// missingPartitions collects the partitions that a cut lacks.
type missingPartitions struct {
	count int
	names []string
}

func (m *missingPartitions) add(t *metadata.Topic, index int32) {
	m.count++
	if m.count <= namedMax {
		m.names = append(m.names, fmt.Sprintf("%s-%d", t.Name, index))
	}
}

func (m *missingPartitions) err(why string) error {
	if m.count == 0 {
		return nil
	}
	names := strings.Join(m.names, ", ")
	if m.count > namedMax {
		names += fmt.Sprintf(" and %d more", m.count-namedMax)
	}
	return fmt.Errorf("%w: partitions are missing (%s): %s", cut.ErrUnavailable, names, why)
}
