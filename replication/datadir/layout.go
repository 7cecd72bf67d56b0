package datadir

import (
	"errors"
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Folders of a data directory.
const (
	Metadata = "metadata"
	Index    = "index"
	Journal  = "journal"
	Topics   = "topics"
	Group    = "group"  // the group's own log, on a member of a single group
	Groups   = "groups" // the own logs of a broker's groups
)

// Broker is the file that says whose a broker's data directory is.
const Broker = "broker"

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

// Renewed returns the name of a folder for a member that has a later life than its broker; 0 is
// none. The journal knows logs by their names, so one that begins anew needs another.
func Renewed(folder string, life metadata.Life) string {
	if life == 0 {
		return folder
	}
	return fmt.Sprintf("%s.%d", folder, life)
}

// WithoutLife undoes Renewed.
func WithoutLife(folder string) string {
	stem, _, _ := strings.Cut(folder, ".")
	return stem
}
