package command

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
)

// This file has the dry runs of topic delete and group delete. The Kafka requests that delete have
// no validate-only mode, so a dry run describes what they would delete.

// topicToDelete is the JSON output of chronos topic delete --dry-run for one topic.
type topicToDelete struct {
	DryRun     bool   `json:"dry_run"`
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	// Records is the number of retained offsets. It includes transaction markers and compacted
	// records. Records and Pending are omitted if they are unknown.
	Records *int64 `json:"records,omitempty"`
	Pending *int64 `json:"pending,omitempty"`
}

func (t topicToDelete) contents() string {
	text := output.CountOf(int64(t.Partitions), "partition")
	if t.Records != nil {
		text += ", " + output.CountOf(*t.Records, "record")
	}
	if t.Pending == nil {
		return text + ", an unknown number of pending records"
	}
	return text + ", " + output.CountOf(*t.Pending, "pending record")
}

// previewTopicDeletion prints the topics that exist, and returns an error for each of the others.
func (c Admin) previewTopicDeletion(
	ctx context.Context, p *output.Printer, names []string,
) (rejected []error, _ error) {
	all, rejected, err := c.describeContents(ctx, names)
	if err != nil {
		return nil, err
	}
	for _, d := range all {
		name := output.Visible(&d.Topic, nil)
		if d.Internal {
			rejected = append(rejected, service.Errorf("topic %s is internal and cannot be deleted", name))
			continue
		}
		one := topicToDelete{true, d.Topic, len(d.Partitions), retainedOffsets(d.Partitions), d.pending}
		if err := p.Result(one, "would delete: %s, %s", name, one.contents()); err != nil {
			return nil, err
		}
	}
	return rejected, nil
}

// Contents describes what the deletion of a queue's topic destroys. Each item follows a comma.
func (c Admin) Contents(ctx context.Context, topic string) (text string, _ error) {
	described, _, err := c.describeContents(ctx, []string{topic})
	for _, d := range described {
		if records := retainedOffsets(d.Partitions); records != nil {
			text = ", " + output.CountOf(*records, "record")
		}
		if d.pending == nil {
			text += ", an unknown number of scheduled jobs"
		} else if *d.pending > 0 {
			text += ", " + output.CountOf(*d.pending, "scheduled job")
		}
	}
	return text, err
}

// retainedOffsets returns the number of offsets in the partitions, or nil if one is unavailable.
func retainedOffsets(partitions []topicPartition) *int64 {
	var sum int64
	for _, one := range partitions {
		if one.Error != "" {
			return nil
		}
		sum += one.End - one.Start
	}
	return &sum
}

// groupToDelete is the JSON output of chronos group delete --dry-run for one group.
type groupToDelete struct {
	DryRun bool `json:"dry_run"`
	GroupListed
}

func (c Admin) previewGroupDeletion(
	ctx context.Context, p *output.Printer, names []string,
) error {
	all, err := c.Groups(ctx, nil, nil)
	if err != nil {
		return err
	}
	var rejected []error
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		switch i := slices.IndexFunc(all, func(g GroupListed) bool { return g.Group == name }); {
		case i < 0:
			rejected = append(rejected, GroupError(name, kerr.GroupIDNotFound))
		case all[i].State != "Empty":
			rejected = append(rejected, GroupError(name, kerr.NonEmptyGroup))
		default:
			err := p.Result(groupToDelete{true, all[i]}, "would delete: %s, with its offsets",
				output.Visible(&name, nil))
			if err != nil {
				return err
			}
		}
	}
	return errors.Join(append(rejected, commonflag.EndDryRun(p))...)
}
