package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Data from other brokers is validated before any of it is stored. The checks reject only values
// that no version sends. An unknown condition or feature level may come from a newer broker.
//
// A disk incarnation is the unique number that the metadata assigns to a data directory. A token is
// the random ID of a broker process. A staging log holds a partition's scheduled records until they
// are due.

// validate checks the sender identity in a frame header.
func (id identity) validate() error {
	if id.ClusterID == "" {
		return topology.ValidRange("disk incarnation of a broker without a cluster", id.Incarnation, 0, 0)
	}
	return cmp.Or(topology.ValidWord("cluster id", id.ClusterID),
		topology.ValidRange("disk incarnation", id.Incarnation, 1, topology.IncarnationMax))
}

func (req *joinRequest) validate(identity) error {
	return cmp.Or(topology.ValidBroker(&req.Broker),
		topology.ValidRange("feature level", req.Level, 0, math.MaxInt32))
}

// textBytesMax limits messages.
const textBytesMax = 4 << 10

func (s *joinResponse) validate(from identity) error {
	switch {
	case s.Incarnation == 0:
	case from.ClusterID == "":
		return fmt.Errorf("broker %d has no cluster and cannot register a broker", from.Node)
	case s.Incarnation <= topology.FirstIncarnation || s.Incarnation > topology.IncarnationMax:
		// The first incarnation would make the recipient bootstrap a cluster.
		return fmt.Errorf("a broker cannot be registered with disk incarnation %d", s.Incarnation)
	}
	return topology.ValidRange("length of the reason", len(s.Rejection)+len(s.Delay), 0, textBytesMax)
}

// heartbeatBody is a heartbeat that has not been validated yet.
type heartbeatBody topology.Heartbeat

func (n *heartbeatBody) validate(from identity) error {
	return cmp.Or(topology.ValidWord("cluster id", from.ClusterID), (*topology.Heartbeat)(n).Validate())
}

// validate checks the envelope. Method.CheckRequest checks the body.
func (q *rpcRequest) validate(identity) error {
	return topology.ValidRange("length of the method name", len(q.Method), 1, topology.WordBytesMax)
}

// validate checks the envelope. Method.CheckResponse checks the body.
func (resp *rpcResponse) validate(identity) error {
	return topology.ValidRange("number of error kinds", len(resp.Kinds), 0, topology.WordBytesMax)
}

// validApply rejects commands that a staging log could store but not read back.
func validApply(q *applyRequest) error {
	_, err := staging.ReadCommands(staging.BuildCommands(0, q.Commands))
	if err != nil {
		return errors.New("a command for a partition has a field that is out of range")
	}
	return nil
}

func validRelease(q *releaseRequest) error { return validRef(q.At) }

// validLookupResult checks the references and times that will be stored with a record.
func validLookupResult(f *recordid.LookupResult) (err error) {
	if f == nil {
		return nil
	}
	for _, byID := range []map[int][]staging.SupersededRef{f.Superseded, f.InTxn, f.Jobs} {
		for _, refs := range byID {
			for _, at := range refs {
				err = cmp.Or(err, validRef(at))
			}
		}
	}
	for _, m := range f.Marks {
		err = cmp.Or(err, validRef(staging.SupersededRef{Partition: m.Partition, Before: m.Before}),
			topology.ValidRange("offset", min(m.End, m.LogStart), 0, math.MaxInt64))
	}
	if f.Continued != nil {
		for _, jobs := range f.Continued.Jobs {
			for _, job := range jobs {
				err = cmp.Or(err, job.Check())
			}
		}
	}
	return err
}

func validRef(at staging.SupersededRef) error {
	return cmp.Or(topology.ValidRange("partition", at.Partition, 0, metadata.MaxPartitionsPerTopic-1),
		topology.ValidRange("leader epoch", at.Before.Epoch, 0, math.MaxInt32),
		topology.ValidRange("offset", at.Before.Offset, 0, math.MaxInt64))
}

// checkPosition validates the bounds of a partition, such as its log start offset, in a Raft entry
// or snapshot from a peer.
func checkPosition(at raftgroup.Position) error {
	return bounds.Check([]byte(at.Bounds), at.Ends[progress.PartitionLog], at.Ends[progress.Staging])
}
