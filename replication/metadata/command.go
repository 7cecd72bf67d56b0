package metadata

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/exactjson"
)

// Command is one change of the metadata. Exactly one of its fields is set.
type Command struct {
	FormatCluster   *FormatCluster   `json:"format_cluster,omitempty"`
	CreateTopic     *CreateTopic     `json:"create_topic,omitempty"`
	AddPartitions   *AddPartitions   `json:"add_partitions,omitempty"`
	DeleteTopic     *DeleteTopic     `json:"delete_topic,omitempty"`
	PurgedTopic     *PurgedTopic     `json:"purged_topic,omitempty"`
	SetConfigs      *SetConfigs      `json:"set_configs,omitempty"`
	RaiseEpochs     *RaiseEpochs     `json:"raise_epochs,omitempty"`
	SetDefaults     *SetDefaults     `json:"set_defaults,omitempty"`
	SetGroupConfigs *SetGroupConfigs `json:"set_group_configs,omitempty"`
	SetQuotas       *SetQuotas       `json:"set_quotas,omitempty"`
	TakeIDs         *TakeIDs         `json:"take_ids,omitempty"`

	Found            *Found            `json:"found,omitempty"`
	Proposal         *Proposal         `json:"proposal,omitempty"`
	SetBroker        *SetBroker        `json:"set_broker,omitempty"`
	SetReplicaGroups *SetReplicaGroups `json:"set_replica_groups,omitempty"`
	RaiseLevel       *RaiseLevel       `json:"raise_level,omitempty"`
	Recover          *Recover          `json:"recover,omitempty"`
}

// FormatCluster gives the cluster its id and the data directory its node, once.
type FormatCluster struct {
	ClusterID string `json:"cluster_id"`
	Node      int32  `json:"node"`
}

// CreateTopic adds a topic. Partition numbers are given by Apply.
type CreateTopic struct {
	Name       string            `json:"name"`
	ID         TopicID           `json:"id"`
	Internal   bool              `json:"internal,omitempty"`
	Assignment [][]int32         `json:"assignment"` // by partition index: replica node ids
	Configs    map[string]string `json:"configs,omitempty"`
	// Groups stand in the place of Assignment in a cluster.
	Groups []ReplicaGroupID `json:"groups,omitempty"`
}

// Partitions returns how many the topic gets.
func (c *CreateTopic) Partitions() int { return len(c.Assignment) + len(c.Groups) }

// AddPartitions lets a topic grow. Partition numbers are given by Apply.
type AddPartitions struct {
	ID         TopicID   `json:"id"`
	From       int32     `json:"from"`       // how many it has before
	Assignment [][]int32 `json:"assignment"` // of the new ones, in their order: replica node ids
	// Groups stand in the place of Assignment in a cluster.
	Groups []ReplicaGroupID `json:"groups,omitempty"`
}

// DeleteTopic removes a topic by id, so that a late delete never hits a topic made anew.
type DeleteTopic struct {
	ID TopicID `json:"id"`
}

// PurgedTopic says that nothing of a deleted topic is left on disk, so that it can be forgotten.
type PurgedTopic struct {
	ID TopicID `json:"id"`
}

// SetConfigs replaces single configs of a topic; a nil value returns one to its default.
type SetConfigs struct {
	ID  TopicID            `json:"id"`
	Set map[string]*string `json:"set"`
}

// SetDefaults replaces single configs that topics have which do not set them; a nil value returns
// one to the server's own default.
type SetDefaults struct {
	Set map[string]*string `json:"set"`
}

// SetGroupConfigs replaces single configs of a group; a nil value returns one to its default.
type SetGroupConfigs struct {
	ID  string             `json:"id"`
	Set map[string]*string `json:"set"`
}

// RaiseEpochs raises the leader epoch of every partition that a node leads. A node proposes it once
// at each start, so that nothing written before a crash shares an epoch with anything after it.
type RaiseEpochs struct {
	Node int32 `json:"node"`
}

// TakeIDs hands out the next Count producer ids.
type TakeIDs struct {
	Count int64 `json:"count"`
}

// Result is what applying a command gave.
type Result struct {
	Topic        *Topic           // CreateTopic, AddPartitions, SetConfigs, DeleteTopic
	Group        *Group           // SetGroupConfigs
	FirstID      batch.ProducerID // TakeIDs
	LastIDPlus   batch.ProducerID // TakeIDs: one past the last id of the block
	EpochsRaised int              // RaiseEpochs
	Refused      error            // why the command was not applied; of ProposeAll only
}

// encode writes the command as JSON: commands are rare, and a readable log helps who debugs it.
func (c Command) encode() ([]byte, error) { return exactjson.Marshal(c) }

func decodeCommand(p []byte) (Command, error) {
	var c Command
	if err := exactjson.Unmarshal(p, &c); err != nil {
		return c, fmt.Errorf("%w: %w", ErrCorruptCommand, err)
	}
	return c, nil
}
