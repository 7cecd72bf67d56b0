package deadletter

import (
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
)

// A dead letter names the topic in which its job has died. A restore gives that topic a new ID, and
// perhaps a new name. It therefore stores with each share group where the topic has come from.

const (
	// originsPrefix begins the metadata of the offset that holds origins. No Progress has a colon.
	originsPrefix = "from:"
	// originsMax limits the restores in a row that a dead letter can follow.
	originsMax = 8
)

// Origin is a topic from whose backup another one was restored.
type Origin struct {
	Topic   string       `json:"Topic"`
	TopicID string       `json:"TopicID"` // see TopicID
	Until   batch.UnixMs `json:"Until"`   // the time of the backup
}

// HasOrigins reports whether the metadata of a committed offset is a result of AddOrigin.
func HasOrigins(metadata string) bool { return strings.HasPrefix(metadata, originsPrefix) }

// AddOrigin returns the metadata of an offset with one more origin. metadata may be empty.
func AddOrigin(metadata string, o Origin) string {
	all := append([]Origin{o}, ReadOrigins(metadata)...)
	var texts []string
	for _, o := range all[:min(len(all), originsMax)] {
		texts = append(texts, fmt.Sprintf("%s %s %d", o.Topic, o.TopicID, o.Until))
	}
	return originsPrefix + strings.Join(texts, ",")
}

// ReadOrigins returns the origins in the metadata of an offset, newest first. It leaves out what it
// cannot read.
func ReadOrigins(metadata string) (all []Origin) {
	if !HasOrigins(metadata) {
		return nil
	}
	for text := range strings.SplitSeq(metadata[len(originsPrefix):], ",") {
		var o Origin
		if _, err := fmt.Sscanf(text, "%s %s %d", &o.Topic, &o.TopicID, &o.Until); err == nil {
			all = append(all, o)
		}
	}
	return all
}
