package server

import (
	"context"
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinators"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// topicRestores implements httpapi.TopicRestores.
type topicRestores struct {
	*replication.Manager
	coordinators *coordinators.Coordinators
}

// RestorePosition stores a group's position. It gives the group the configs, unless it has some.
func (r topicRestores) RestorePosition(
	ctx context.Context, topic metadata.TopicID, p *groups.Position, configs map[string]string,
) error {
	err := r.coordinators.RestorePosition(ctx, topic, p)
	if err != nil || len(configs) == 0 || r.Image().Group(string(p.Group)) != nil {
		return err
	}
	return r.ChangeGroupConfigs(string(p.Group),
		func(current map[string]string) (map[string]*string, error) {
			set := map[string]*string{}
			for name, value := range configs {
				if len(current) == 0 {
					set[name] = &value
				}
			}
			return set, nil
		}, false)
}

// AbortTopicRestore also removes the positions that the restore has stored.
func (r topicRestores) AbortTopicRestore(
	ctx context.Context, name string,
) (*metadata.Topic, error) {
	t, err := r.Manager.AbortTopicRestore(ctx, name)
	if t != nil && r.Image().IncomingByID(t.ID) == nil && r.Image().TopicByID(t.ID) == nil {
		// A shard that is not loaded removes them when it loads.
		_ = r.coordinators.Groups.ForgetTopic(t.Name, groups.TopicID(t.ID))
	}
	return t, err
}

// topicRestoreCondition is the name of the condition that topicRestoreReading reports.
const topicRestoreCondition = "topic_restore"

// topicRestoreReading reports the topics whose restore is unfinished. A held topic comes first,
// because its records may be late. It is not a failure: an operator may keep a copy held to read
// it.
func topicRestoreReading(image *metadata.Image) condition.Reading {
	r := condition.Reading{Name: topicRestoreCondition}
	if held := image.Held(); len(held) > 0 {
		r.Level = condition.Near
		r.Summary = "deliveries and retention are held after the restore of " + namesOf(held)
		r.Remedy = "check the restored data, and then run: chronos restore finish --topic " + held[0].Name
		if original := image.TopicByID(held[0].Restore.Source); original != nil {
			r.Remedy += "; or delete it, if it is only a copy of " + original.Name + " to look at"
		}
	} else if incoming := image.Incoming(); len(incoming) > 0 {
		r.Level = condition.Near
		r.Summary = "the restore of " + namesOf(incoming) + " is running, or was interrupted"
		r.Remedy = "repeat the interrupted command, or run: chronos topic restore " + incoming[0].Name +
			" --abort"
	}
	return r
}

func namesOf(topics []*metadata.Topic) string {
	const namedMax = 3
	var names []string
	for _, t := range topics[:min(len(topics), namedMax)] {
		names = append(names, t.Name)
	}
	switch text := strings.Join(names, ", "); {
	case len(topics) == 1:
		return "topic " + text
	case len(topics) > namedMax:
		return fmt.Sprintf("the topics %s and %d more", text, len(topics)-namedMax)
	default:
		return "the topics " + text
	}
}
