package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// partialPatience limits the attempts at a partial cut, which begin after the timeout.
const partialPatience = 3 * time.Second

// takeCut waits for a cut with all partitions until the timeout, and then accepts a partial one.
func (c *creation) takeCut(ctx context.Context) (taken *cut.Cut, err error) {
	take := func(mayLack ...string) func() error {
		return func() error {
			return c.call(ctx, func(ctx context.Context) (err error) {
				taken, err = c.src.Take(ctx, mayLack...)
				return err
			})
		}
	}
	err = c.pacer.retry(ctx, cut.ErrUnavailable, c.o.Timeout, take(c.o.Exclude...))
	if errors.Is(err, cut.ErrUnavailable) && c.o.AllowPartial {
		patience := min(c.o.Timeout, partialPatience)
		if c.pacer.retry(ctx, cut.ErrUnavailable, patience, take(cut.AnyTopic)) == nil {
			return taken, nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("take a cut: %w", err)
	}
	return taken, nil
}

// exclude removes the topics that match a pattern from a cut and from its metadata, so that the
// backup is like one of a cluster without them. It returns their names.
func exclude(taken *cut.Cut, image *metadata.Image, patterns []string) (names []string, err error) {
	for _, t := range image.Topics() {
		if t.Internal || !cut.Matches(patterns, t) {
			continue
		}
		names = append(names, t.Name)
		for _, command := range []metadata.Command{
			{DeleteTopic: &metadata.DeleteTopic{ID: t.ID}}, {PurgedTopic: &metadata.PurgedTopic{ID: t.ID}},
		} {
			if image, _, err = metadata.Apply(image, command); err != nil {
				return nil, fmt.Errorf("leave out topic %s: %w", t.Name, err)
			}
		}
	}
	if len(names) == 0 {
		return nil, nil
	}
	taken.Partitions = slices.DeleteFunc(slices.Clone(taken.Partitions), func(p cut.Partition) bool {
		return image.TopicByID(p.TopicID) == nil
	})
	taken.Metadata, err = image.Encode()
	return names, err
}

// omitRemote lets the logs of a cut start where those of the brokers do, and notes that in the
// cut's outline.
func omitRemote(taken *cut.Cut, m *Manifest) {
	taken.Partitions = slices.Clone(taken.Partitions)
	for i := range taken.Partitions {
		if l := &taken.Partitions[i].Logs[progress.PartitionLog]; l.Remote.End > 0 {
			l.Start, l.Bytes, l.Remote = l.Remote.End, l.LocalBytes, cut.Remote{}
			m.Partitions[i].IsLocalOnly = true
			m.LocalOnlyPartitions++
		}
	}
}

// localOnly names the partitions whose remote records the backup has left out.
func (m *Manifest) localOnly() (names []string) {
	for _, p := range m.Partitions {
		if p.IsLocalOnly {
			names = append(names, p.Name())
		}
	}
	return names
}

// unmatched returns a warning for each pattern that has excluded nothing. That is no error, because
// the deletion of an excluded topic must not stop the backups.
func unmatched(patterns, excluded []string) (warnings []error) {
	for _, pattern := range patterns {
		matches := func(name string) bool {
			return cut.Matches([]string{pattern}, &metadata.Topic{Name: name})
		}
		if !slices.ContainsFunc(excluded, matches) {
			warnings = append(warnings, fmt.Errorf("--exclude-topic %q has left nothing out: no topic has "+
				"that name, or the topic is an internal one", pattern))
		}
	}
	return warnings
}
