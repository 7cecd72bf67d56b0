package httpapi

import (
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// ClusterResponse is the state of the cluster as the responding broker sees it.
type ClusterResponse struct {
	IsCluster bool `json:"cluster"` // false on a single node, where Cluster is nil
	*Cluster
}

// Cluster holds the fields of ClusterResponse that only a broker has.
type Cluster struct {
	ID           string            `json:"cluster_id"`
	Responder    int32             `json:"asked"`
	Controller   int32             `json:"controller"` // -1 if there is none
	FeatureLevel int               `json:"feature_level"`
	Partitions   ClusterPartitions `json:"partitions"`
	Brokers      []Broker          `json:"brokers"`
	Groups       []ReplicaGroup    `json:"groups"`
	LastLoss     *Loss             `json:"last_loss,omitempty"`
	// RackRisk says which replica groups have no quorum without one rack, or is empty.
	RackRisk string `json:"rack_risk,omitempty"`
}

// ClusterPartitions counts partitions by health state. The categories overlap.
type ClusterPartitions struct {
	All             int `json:"all"`
	UnderReplicated int `json:"under_replicated"`
	UnderMinimum    int `json:"under_minimum"`
	AtRisk          int `json:"at_risk"`
	Offline         int `json:"offline"`
	Unwritable      int `json:"unwritable"`
}

// Broker is one broker of a cluster.
type Broker struct {
	Node      int32  `json:"node"`
	State     string `json:"state"` // up, aside (starting or stopping), disk_hangs or down
	KafkaAddr string `json:"kafka_addr"`
	PeerAddr  string `json:"peer_addr"`
	Rack      string `json:"rack,omitempty"`
	// ClockAheadMs and FeatureLevel are omitted for a broker that is down.
	ClockAheadMs *int64 `json:"clock_ahead_ms,omitempty"`
	FeatureLevel int    `json:"feature_level,omitempty"`
	// CatchingUp is set if the broker is up, but has not yet been in sync since it started.
	CatchingUp bool `json:"catching_up,omitempty"`
	// IsDrained and IsBeingRemoved are set for a broker that gives up its leaderships.
	IsDrained      bool `json:"drained,omitempty"`
	IsBeingRemoved bool `json:"removing,omitempty"`
	// Listeners includes the listener "default" at KafkaAddr, unless KafkaAddr is empty.
	Listeners     []Listener `json:"listeners,omitempty"`
	Authorization string     `json:"authorization,omitempty"` // off, audit or enforce
}

// Listener is an endpoint on which a broker accepts Kafka clients.
type Listener struct {
	Name     string `json:"name"`
	Protocol string `json:"protocol"` // Kafka's security protocol, in lower case
	Addr     string `json:"addr"`     // advertised to clients
}

// ReplicaGroup describes a Raft group, which replicates a set of partitions.
type ReplicaGroup struct {
	Group      uint32        `json:"group"` // 0 is the metadata group
	State      string        `json:"state"`
	Leader     int32         `json:"leader"` // -1 if there is none
	Term       int64         `json:"term"`
	Partitions int           `json:"partitions"`
	Members    []Member      `json:"members"`
	Problem    *GroupProblem `json:"problem,omitempty"`
	// CriticalRacks lists the racks without which the group has no quorum.
	CriticalRacks []string `json:"critical_racks,omitempty"`
}

// GroupProblem explains why partitions of a Raft group cannot accept writes.
type GroupProblem struct {
	Cause      string `json:"cause"`
	Partitions int    `json:"partitions"`
	Summary    string `json:"what"`
	Remedy     string `json:"do"`
}

// Member describes one broker's replica in a Raft group.
type Member struct {
	Node        int32  `json:"node"`
	InSync      bool   `json:"in_sync"`
	State       string `json:"state"`
	BehindMarks int64  `json:"behind_marks"`
	// IsJoining and IsLeaving are set while an operation adds or removes the replica.
	IsJoining bool `json:"joining,omitempty"`
	IsLeaving bool `json:"leaving,omitempty"`
}

// States that API clients compare against.
const (
	StateOK   = "ok"
	StateDown = "down"
)

// stateDiskHangs is the state of a broker whose disk hangs, and of its replicas.
const stateDiskHangs = "disk_hangs"

// memberStates maps the condition that a Raft member reports to its name in the API. These texts
// are part of the HTTP API and must not be reworded.
var memberStates = map[raftgroup.Condition]string{
	raftgroup.Healthy: StateOK, raftgroup.NotServing: "aside", raftgroup.DiskFull: "disk_full",
	raftgroup.ClockSkewed: "clock_off",
	raftgroup.Copying:     "copying",
}

func showCluster(c *call) (any, error) {
	r := c.Schedules.ClusterReport()
	if r == nil {
		return ClusterResponse{}, nil
	}
	t := r.Stats()
	response := &Cluster{
		ID: r.ClusterID, Responder: r.Self, Controller: r.Controller, FeatureLevel: r.Level,
		Partitions: ClusterPartitions{
			t.All, t.UnderReplicated, t.UnderMinimum, t.AtRisk, t.Leaderless, t.Unwritable,
		},
	}
	response.LastLoss = lossOf(r.Truncation)
	for _, s := range r.Brokers {
		response.Brokers = append(response.Brokers, brokerOf(s))
	}
	response.RackRisk = topology.DescribeExposures(r.Exposures)
	critical := map[metadata.ReplicaGroupID][]string{}
	for _, e := range r.Exposures {
		critical[e.Group] = e.Racks
	}
	for i := range r.Groups {
		g := replicaGroupOf(&r.Groups[i])
		g.CriticalRacks = critical[r.Groups[i].ID]
		response.Groups = append(response.Groups, g)
	}
	return ClusterResponse{true, response}, nil
}

func brokerOf(s topology.BrokerState) Broker {
	b := Broker{
		Node: s.Node, State: StateDown, KafkaAddr: s.ClientAddr, PeerAddr: s.PeerAddr, Rack: s.Rack,
		Authorization: s.Authorization(), IsDrained: s.IsDrained, IsBeingRemoved: s.IsBeingRemoved,
	}
	for _, l := range s.Listeners() {
		b.Listeners = append(b.Listeners, Listener(l))
	}
	if s.IsAlive {
		ahead := s.Ahead.Milliseconds()
		b.CatchingUp = s.IsCatchingUp
		b.State, b.ClockAheadMs, b.FeatureLevel = "up", &ahead, s.Level
		if s.DiskHangs {
			b.State = stateDiskHangs
		} else if !s.Serves {
			b.State = memberStates[raftgroup.NotServing]
		}
	}
	return b
}

func replicaGroupOf(g *topology.GroupReport) ReplicaGroup {
	one := ReplicaGroup{
		Group: uint32(g.ID), State: StateOK, Leader: g.Node, Term: int64(g.Term),
		Partitions: g.Partitions,
	}
	if p := g.Problem; p.IsLasting() {
		one.Problem = &GroupProblem{string(p.Cause), p.Partitions, p.Description, p.Remedy}
	}
	switch {
	case g.IsLeaderless():
		one.State = "offline"
	case one.Problem != nil && g.Problem.Cause != topology.CauseTooFewInSync:
		one.State = "unwritable"
	case g.IsAtRisk:
		one.State = "at_risk"
	case g.IsUnderReplicated():
		one.State = "under_replicated"
	}
	for _, m := range g.Members {
		state := memberStates[m.Condition]
		switch {
		case !m.IsAlive:
			state = StateDown
		case m.DiskHangs:
			state = stateDiskHangs
		case m.IsLeaving && m.Condition != raftgroup.Corrupt:
			state = StateOK // It leaves the ISR and stops as planned.
		case m.Condition >= raftgroup.Corrupt:
			state = "damaged"
		case m.Condition == raftgroup.Healthy && !m.IsInSync && g.IsConfirmed:
			state = "behind"
		}
		one.Members = append(one.Members, Member{
			Node: m.Node, InSync: m.IsInSync, State: state, BehindMarks: m.Behind,
			IsJoining: m.IsJoining, IsLeaving: m.IsLeaving,
		})
	}
	return one
}
