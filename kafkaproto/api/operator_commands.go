package api

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// describedTargetsMax limits the targets in one description. Its memory is outside the request
// budget, and the audit log truncates a long text anyway.
const describedTargetsMax = 500

// describeCommand names the targets of an operatorCommand request for the audit log.
func describeCommand(request kmsg.Request) string {
	var targets []string
	add := func(format string, args ...any) {
		if len(targets) < describedTargetsMax {
			targets = append(targets, fmt.Sprintf(format, args...))
		} else if len(targets) == describedTargetsMax {
			targets = append(targets, "and more")
		}
	}
	switch r := request.(type) {
	case *kmsg.UnregisterBrokerRequest:
		add("broker %d", r.BrokerID)
	case *kmsg.UnregisterControllerRequest:
		add("controller %d", r.ControllerID)
	case *kmsg.AddRaftVoterRequest:
		add("voter %d", r.VoterID)
	case *kmsg.RemoveRaftVoterRequest:
		add("voter %d", r.VoterID)
	case *kmsg.UpdateFeaturesRequest:
		if r.ValidateOnly {
			add("validation only")
		}
		for _, u := range r.FeatureUpdates {
			add("%s=%d", u.Feature, u.MaxVersionLevel)
		}
	case *kmsg.ElectLeadersRequest:
		if r.Topics == nil {
			add("all partitions")
		}
		for _, t := range r.Topics {
			add("%s %v", t.Topic, t.Partitions)
		}
	// The names below are repeated for each entry. They are truncated, because they have not been
	// validated and could otherwise make the text much larger than the request.
	case *kmsg.AlterPartitionAssignmentsRequest:
		for _, t := range r.Topics {
			for _, p := range t.Partitions {
				if p.Replicas == nil {
					add("%.*s-%d cancelled", metadata.MaxTopicNameBytes, t.Topic, p.Partition)
					continue
				}
				add("%.*s-%d to brokers %v", metadata.MaxTopicNameBytes, t.Topic, p.Partition, p.Replicas)
			}
		}
	case *kmsg.AlterReplicaLogDirsRequest:
		for _, dir := range r.Dirs {
			for _, t := range dir.Topics {
				add("%s %v to %.*s", t.Topic, t.Partitions, metadata.MaxTopicNameBytes, dir.Dir)
			}
		}
	}
	return strings.Join(targets, ", ")
}
