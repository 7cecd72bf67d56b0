package datadir

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Folders of a data directory.
const (
	Metadata = "metadata"
	Index    = "index"
	Journal  = "journal"
	Topics   = "topics"
	Group    = "group" // the group's own log, on a member
)

// What lies in a partition's folder beside the files of its partition log.
const (
	Staging          = "staging"   // the folder of the staging log
	ProducerSnapshot = "producers" // a file
)

// ErrDisagree means that state on disk names something that the logs do not have.
var ErrDisagree = errors.New("state on disk disagrees with the log")

// PartitionFolder returns the name of a partition's folder in Topics.
func PartitionFolder(id metadata.TopicID, index int32) string {
	return fmt.Sprintf("%s-%d", id, index)
}
