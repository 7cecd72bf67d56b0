package backup

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// validate checks everything that a reader of the manifest with this ID relies on.
func (m *Manifest) validate(id string) error {
	if m.ID != id {
		return fmt.Errorf("it contains backup %q", m.ID)
	}
	for _, p := range m.Partitions {
		if err := metadata.ValidTopicName(p.Topic); err != nil {
			return err
		}
		if l := p.Logs[progress.PartitionLog]; l.Remote.End > l.End { // The progress may have that.
			return fmt.Errorf("the remote records of %s end after its log", p.Name())
		}
	}
	if m.KeyID == "" { // Otherwise unseal does this.
		if err := m.validateTopics(); err != nil {
			return err
		}
	}
	if missing := len(m.Missing()); missing != m.MissingPartitions {
		return fmt.Errorf("it lacks %d partitions instead of %d", missing, m.MissingPartitions)
	}
	if err := validateLogs(m.Partitions); err != nil {
		return err
	}
	var total int64
	for _, c := range chunksOf(m.Partitions) {
		total += c.Bytes
		if c.IsEncrypted != (m.KeyID != "") {
			return fmt.Errorf("%s is not encrypted like the backup", c.Key())
		}
	}
	if total != m.Bytes {
		return fmt.Errorf("its chunks have %d bytes instead of %d", total, m.Bytes)
	}
	return nil
}

// validateTopics checks that the partitions are exactly those of the metadata.
func (m *Manifest) validateTopics() error {
	image, err := metadata.DecodeImage(m.Metadata)
	if errors.Is(err, metadata.ErrCorruptCommand) { // The feature level is unknown.
		return fmt.Errorf("%w: %w", ErrNewerFormat, err)
	} else if err != nil {
		return fmt.Errorf("metadata: %w", err)
	}
	if image.ClusterID() != m.ClusterID {
		return fmt.Errorf("it has cluster ID %q, but its metadata has %q", m.ClusterID, image.ClusterID())
	}
	topics, rest := image.Topics(), m.Partitions
	for _, t := range topics {
		if len(t.Partitions) == 0 || image.TopicByID(t.ID) != t {
			return fmt.Errorf("topic %q has no partitions, or shares its ID", t.Name)
		}
		for i := range t.Partitions {
			if len(rest) == 0 || rest[0].Topic != t.Name || rest[0].TopicID != t.ID ||
				int(rest[0].Index) != i {
				return fmt.Errorf("partition %d of topic %q is absent or out of order", i, t.Name)
			}
			rest = rest[1:]
		}
	}
	if len(rest) > 0 {
		return fmt.Errorf("partition %s is not in the metadata", rest[0].Name())
	}
	if len(topics) != m.Topics {
		return fmt.Errorf("its metadata has %d topics instead of %d", len(topics), m.Topics)
	}
	return nil
}

func validateLogs(partitions []Partition) error {
	for _, p := range partitions {
		for kind, l := range p.Logs {
			if err := l.validate(); err != nil {
				return fmt.Errorf("%s of %s: %w", logNames[kind], p.Name(), err)
			}
		}
	}
	return nil
}

// logNames is indexed by progress.LogKind.
var logNames = [2]string{"the log", "the staging log"}

func (l Log) validate() error {
	if l.Start < 0 || l.End < l.Start || l.GapsBelow < 0 {
		return fmt.Errorf("start %d, end %d or gap limit %d is invalid", l.Start, l.End, l.GapsBelow)
	}
	if end := l.Remote.End; end != 0 && end <= l.Start {
		return fmt.Errorf("its remote records end at offset %d, but it starts at %d", end, l.Start)
	}
	next := l.Start
	for i, c := range l.Chunks {
		switch {
		case !isChecksum(c.SHA256):
			return fmt.Errorf("chunk name %q is not a SHA-256 checksum", c.SHA256)
		case c.Bytes < batch.HeaderBytes || c.Bytes > batch.MaxBatchBytes:
			return fmt.Errorf("%s has the impossible size %d", c.Key(), c.Bytes)
		case c.objectBytes() <= 0:
			return fmt.Errorf("%s has the impossible size %d", c.Key(), c.objectBytes())
		case c.First < 0 || c.End <= max(c.First, next) || i > 0 && c.First < next:
			return fmt.Errorf("%s with offsets %d to %d is out of order", c.Key(), c.First, c.End-1)
		case c.First > max(next, l.GapsBelow):
			return fmt.Errorf("no chunk has offsets %d to %d", next, c.First-1)
		}
		next = c.End
	}
	if next != l.End {
		return fmt.Errorf("its chunks end at offset %d instead of %d", next, l.End)
	}
	return nil
}
