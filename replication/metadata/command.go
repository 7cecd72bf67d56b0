package metadata

import (
	"github.com/chronosdb/chronosdb/log/base/exactjson"
	"github.com/chronosdb/chronosdb/log/batch"
)

// Command is one change of the metadata. Exactly one of its fields is set.
type Command struct {
	FormatCluster       *FormatCluster       `json:"format_cluster,omitempty"`
	CreateTopic         *CreateTopic         `json:"create_topic,omitempty"`
	AddPartitions       *AddPartitions       `json:"add_partitions,omitempty"`
	DeleteTopic         *DeleteTopic         `json:"delete_topic,omitempty"`
	PurgedTopic         *PurgedTopic         `json:"purged_topic,omitempty"`
	SetConfigs          *SetConfigs          `json:"set_configs,omitempty"`
	RaiseEpochs         *RaiseEpochs         `json:"raise_epochs,omitempty"`
	SetDefaults         *SetDefaults         `json:"set_defaults,omitempty"`
	SetGroupConfigs     *SetGroupConfigs     `json:"set_group_configs,omitempty"`
	SetQuotas           *SetQuotas           `json:"set_quotas,omitempty"`
	AllocateProducerIDs *AllocateProducerIDs `json:"take_ids,omitempty"`
	SetCredentials      *SetCredentials      `json:"set_credentials,omitempty"`
	ChangeACLs          *ChangeACLs          `json:"change_acls,omitempty"`
	SetBrokerConfigs    *SetBrokerConfigs    `json:"set_broker_configs,omitempty"`
	FinishRestore       *FinishRestore       `json:"finish_restore,omitempty"`
	ForgetArea          *ForgetArea          `json:"forget_area,omitempty"`

	BeginTopicRestore  *BeginTopicRestore  `json:"begin_topic_restore,omitempty"`
	PublishTopic       *PublishTopic       `json:"publish_topic,omitempty"`
	AbortTopicRestore  *AbortTopicRestore  `json:"abort_topic_restore,omitempty"`
	FinishTopicRestore *FinishTopicRestore `json:"finish_topic_restore,omitempty"`

	Bootstrap        *Bootstrap        `json:"found,omitempty"`
	Proposal         *Proposal         `json:"proposal,omitempty"`
	SetBroker        *SetBroker        `json:"set_broker,omitempty"`
	SetReplicaGroups *SetReplicaGroups `json:"set_replica_groups,omitempty"`
	RaiseLevel       *RaiseLevel       `json:"raise_level,omitempty"`
	Recover          *Recover          `json:"recover,omitempty"`

	Seal                *Seal                `json:"seal,omitempty"`
	Unseal              *Unseal              `json:"unseal,omitempty"`
	Regroup             *Regroup             `json:"regroup,omitempty"`
	DeleteReplicaGroups *DeleteReplicaGroups `json:"delete_replica_groups,omitempty"`

	SetOperation  *SetOperation  `json:"set_operation,omitempty"`
	SetDrained    *SetDrained    `json:"set_drained,omitempty"`
	RemoveBrokers *RemoveBrokers `json:"remove_brokers,omitempty"`
}

// FormatCluster sets the cluster ID and the node ID of a new data directory.
type FormatCluster struct {
	ClusterID string `json:"cluster_id"`
	Node      int32  `json:"node"`
}

// CreateTopic adds a topic. Apply assigns the partition numbers.
type CreateTopic struct {
	Name       string            `json:"name"`
	ID         TopicID           `json:"id"`
	Internal   bool              `json:"internal,omitempty"`
	Assignment [][]int32         `json:"assignment"` // by partition index: replica node ids
	Configs    map[string]string `json:"configs,omitempty"`
	// Groups replaces Assignment in a cluster. It has the Raft group of each new partition.
	Groups []ReplicaGroupID `json:"groups,omitempty"`
	// Creator is the principal to whose limit the new partitions count. It may be empty.
	Creator string `json:"creator,omitempty"`
}

// Partitions returns the new topic's number of partitions.
func (c *CreateTopic) Partitions() int { return len(c.Assignment) + len(c.Groups) }

// AddPartitions adds partitions to a topic. Apply assigns the partition numbers.
type AddPartitions struct {
	ID         TopicID   `json:"id"`
	From       int32     `json:"from"`       // the number of partitions before the change
	Assignment [][]int32 `json:"assignment"` // the replica node IDs of each new partition
	// Groups replaces Assignment in a cluster. It has the Raft group of each new partition.
	Groups []ReplicaGroupID `json:"groups,omitempty"`
	// Creator is the principal to whose limit the new partitions count. It may be empty.
	Creator string `json:"creator,omitempty"`
}

// DeleteTopic removes a topic. It uses the ID, so that a delayed command cannot delete a recreated
// topic.
type DeleteTopic struct {
	ID TopicID `json:"id"`
}

// PurgedTopic records that a deleted topic's files are gone, so that the metadata can forget it.
type PurgedTopic struct {
	ID TopicID `json:"id"`
}

// SetConfigs changes individual configs of a topic. A nil value resets a config to its default.
type SetConfigs struct {
	ID  TopicID            `json:"id"`
	Set map[string]*string `json:"set"`
	// RemoteOwner may be set if the change turns tiering on.
	RemoteOwner string `json:"remote_owner,omitempty"`
}

// SetDefaults changes the cluster-wide defaults of topic configs. A nil value restores the server's
// default.
type SetDefaults struct {
	Set map[string]*string `json:"set"`
}

// SetGroupConfigs changes individual configs of a consumer or share group. A nil value resets a
// config to its default.
type SetGroupConfigs struct {
	ID  string             `json:"id"`
	Set map[string]*string `json:"set"`
}

// RaiseEpochs raises the leader epoch of every partition that a node leads. A node proposes it once
// at each start, so that nothing written before a crash shares an epoch with anything after it.
type RaiseEpochs struct {
	Node int32 `json:"node"`
}

// AllocateProducerIDs reserves the next Count producer IDs.
type AllocateProducerIDs struct {
	Count int64 `json:"count"`
}

// Result is the outcome of a command. The comment on each field lists the commands that set it.
type Result struct {
	Topic    *Topic           // CreateTopic, AddPartitions, SetConfigs, DeleteTopic
	Group    *Group           // SetGroupConfigs
	FirstID  batch.ProducerID // AllocateProducerIDs
	EndID    batch.ProducerID // AllocateProducerIDs: one past the last ID
	Rejected error            // set by ProposeAll if the command was rejected
}

// encode returns the command as JSON. Commands are rare, and a readable log helps debugging.
func (c Command) encode() ([]byte, error) { return exactjson.Marshal(c) }

// decodeCommand refuses a command that has an unknown type or field.
func decodeCommand(p []byte) (c Command, err error) {
	err = exactjson.UnmarshalStrict(p, &c)
	return c, err
}
