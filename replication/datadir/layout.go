package datadir

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Subdirectories of a data directory.
const (
	Metadata = "metadata"
	Index    = "index"
	Journal  = "journal"
	Shared   = "shared"
	Topics   = "topics"
	Groups   = "groups" // the Raft logs of a broker's Raft groups
)

// Broker is the file that holds a broker's Identity.
const Broker = "broker"

// LastBackup is the file that describes the newest complete backup.
const LastBackup = "last-backup"

// A partition's directory has these entries in addition to the files of its partition log.
const (
	Staging          = "staging"   // the directory of the staging log
	Sorted           = "sorted"    // the directory of the sorted copies of scheduled records
	ProducerSnapshot = "producers" // a file
)

// ErrInconsistent means that derived state on disk refers to data that the logs do not have.
var ErrInconsistent = errors.New("state on disk is inconsistent with the log")

// PartitionDir returns the name of a partition's directory in Topics.
func PartitionDir(id metadata.TopicID, index int32) string {
	return fmt.Sprintf("%s-%d", id, index)
}

// ParsePartitionDir reverses PartitionDir. The name may have the suffix of WithIncarnation.
func ParsePartitionDir(name string) (id metadata.TopicID, index int32, ok bool) {
	topic, number, _ := strings.Cut(WithoutIncarnation(name), "-")
	n, err := strconv.ParseUint(number, 10, 31)
	ok = err == nil && id.UnmarshalText([]byte(topic)) == nil
	return id, int32(n), ok
}

// WithIncarnation returns the directory name for a rebuilt replica, which has its own incarnation.
// An incarnation of 0 adds no suffix. The commit journal identifies logs by name, so a rebuilt log
// must not reuse the name of the old one.
func WithIncarnation(dir string, incarnation metadata.DiskIncarnation) string {
	if incarnation == 0 {
		return dir
	}
	return fmt.Sprintf("%s.%d", dir, incarnation)
}

// splitIncarnation reverses WithIncarnation. A name that the server never gives, such as that of an
// operator's copy with ".bak", stays whole, and so matches no replica.
func splitIncarnation(dir string) (stem string, _ metadata.DiskIncarnation) {
	own := strings.TrimSuffix(dir, ".corrupt") // A corrupt Raft log has this second suffix.
	stem, suffix, _ := strings.Cut(own, ".")
	n, _ := strconv.ParseUint(suffix, 10, 32) // The result is 0 without a number.
	isRaftLog := !strings.Contains(stem, "-")
	if WithIncarnation(stem, metadata.DiskIncarnation(n)) != own || own != dir && !isRaftLog {
		return dir, 0
	}
	return stem, metadata.DiskIncarnation(n)
}

// WithoutIncarnation removes the suffix that WithIncarnation adds.
func WithoutIncarnation(dir string) string {
	stem, _ := splitIncarnation(dir)
	return stem
}

// IncarnationOf returns the incarnation in a name from WithIncarnation, or 0 if it has none.
func IncarnationOf(dir string) metadata.DiskIncarnation {
	_, incarnation := splitIncarnation(dir)
	return incarnation
}

// Incarnations maps each of the directory names, without its suffix, to the highest incarnation
// that it occurs with. It ignores those that the metadata has not issued.
func Incarnations(names []string, image *metadata.Image) map[string]metadata.DiskIncarnation {
	found := make(map[string]metadata.DiskIncarnation, len(names))
	for _, name := range names {
		if stem, n := splitIncarnation(name); n == 0 || n < image.NextIncarnation() {
			found[stem] = max(found[stem], n)
		}
	}
	return found
}
