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

	Queues []topicQueue `json:"queues,omitempty"`
	// IsPartial means that queues may be missing.
	IsPartial bool `json:"queues_partial,omitempty"`

	id [16]byte
}

func (t *topicToDelete) contents() string {
	text := output.CountOf(int64(t.Partitions), "partition") + ", " + atMost(t.Records, "record")
	if t.Pending == nil {
		text += ", an unknown number of pending records"
	} else {
		text += ", " + output.CountOf(*t.Pending, "pending record")
	}
	for _, q := range t.Queues {
		text += "\n  queue " + output.Visible(&q.Group, nil) + " loses " + q.loss()
	}
	if t.IsPartial {
		text += "\n  further queues may use it; their coordinators do not respond"
	}
	return text
}

// atMost formats an upper bound, which is nil if it is unknown.
func atMost(n *int64, noun string) string {
	if n == nil {
		return "an unknown number of " + noun + "s"
	}
	return output.AtMost(*n, noun)
}

func (t *topicToDelete) addTo(losses *service.Losses) {
	losses.AddTopic(t.Topic, t.id, t.Records, t.Pending)
	for _, q := range t.Queues {
		losses.AddQueue(t.Topic, q.Group, q.Unfinished)
	}
	if t.IsPartial {
		losses.AddUnknownQueues()
	}
}

// topicsToDelete describes the topics that can be deleted, and has an error for each other one.
func (c Admin) topicsToDelete(
	ctx context.Context, names []string,
) (all []topicToDelete, rejected []error, _ error) {
	described, rejected, err := c.describeContents(ctx, names)
	if len(described) == 0 {
		return nil, rejected, err
	}
	queues, isPartial := c.queuesByTopic(ctx)
	for _, d := range described {
		if d.Internal {
			rejected = append(rejected, service.Errorf("topic %s is internal and cannot be deleted",
				output.Visible(&d.Topic, nil)))
			continue
		}
		all = append(all, topicToDelete{
			true, d.Topic, len(d.Partitions), retainedOffsets(d.Partitions), d.pending, queues[d.Topic],
			isPartial, d.id,
		})
	}
	return all, rejected, nil
}

func printTopicsToDelete(p *output.Printer, all []topicToDelete) error {
	for i := range all {
		one := &all[i]
		err := p.Result(one, "would delete: %s, %s", output.Visible(&one.Topic, nil), one.contents())
		if err != nil {
			return err
		}
	}
	return nil
}

// Contents describes what the deletion of a queue's topic destroys, and adds that to losses. Each
// item follows a comma.
func (c Admin) Contents(
	ctx context.Context, topic string, losses *service.Losses,
) (text string, _ error) {
	all, _, err := c.topicsToDelete(ctx, []string{topic})
	for i := range all {
		t := &all[i]
		t.addTo(losses)
		text = ", " + atMost(t.Records, "record")
		for _, q := range t.Queues {
			if q.hasJobs() {
				text += ", " + atMost(q.Unfinished, "unfinished job")
			}
		}
		if t.Pending == nil {
			text += ", an unknown number of scheduled jobs"
		} else if *t.Pending > 0 {
			text += ", " + output.CountOf(*t.Pending, "scheduled job")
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
