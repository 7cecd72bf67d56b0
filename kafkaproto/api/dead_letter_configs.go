package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// guardDeadLetters returns the change of a group's configs, with the checks for its dead-letter
// topic. The server copies the group's records to that topic on behalf of whoever configures it, so
// that client must be allowed to copy them itself.
//
// The checks run inside the change, where they see the configs that it applies to. Otherwise a
// concurrent request could name another topic between the check and the change.
func (c *call) guardDeadLetters(a alteration) replication.ConfigChange {
	change, authorizer := a.change(), c.s.o.Authorizer
	if authorizer.Mode() == authz.Off || authorizer.IsExempt(c.client) ||
		!slices.ContainsFunc(a.ops, func(op configOp) bool {
			return op.name == metadata.ConfigDeadLetterTopic || op.name == metadata.ConfigDeadLetterCopy
		}) {
		return change
	}
	// The change runs under a lock, so the group's coordinator is asked first.
	sources, lookupErr := c.s.o.Shares.SourceTopics(c.ctx, a.resource.name)
	image := c.s.o.Replicas.Image()
	return func(current map[string]string) (map[string]*string, error) {
		set, err := change(current)
		target := deadLetterTarget(current, set)
		if err != nil || target == "" {
			return set, err
		}
		if err := c.authorizeDeadLetters(image, target, sources); err != nil {
			return nil, err
		}
		if lookupErr != nil && c.s.enforces() {
			return nil, refuse(kerr.CoordinatorNotAvailable, "the group's coordinator is unavailable, so "+
				"the permissions on the group's topics cannot be checked; try again")
		}
		return set, nil
	}
}

// deadLetterTarget returns the dead-letter topic that set names or switches record copies on for.
// It returns "" if set does neither.
func deadLetterTarget(current map[string]string, set map[string]*string) string {
	if name, ok := set[metadata.ConfigDeadLetterTopic]; ok {
		return strings.TrimSpace(orEmpty(name))
	}
	// Copies are the default, so deleting the config switches them on too.
	copies, ok := set[metadata.ConfigDeadLetterCopy]
	if !ok || strings.EqualFold(strings.TrimSpace(orEmpty(copies)), "false") {
		return ""
	}
	return strings.TrimSpace(current[metadata.ConfigDeadLetterTopic])
}

func (c *call) authorizeDeadLetters(image Image, target string, sources []string) error {
	err := c.authorize(acl.Write, acl.OfTopic(target))
	if err == nil && c.s.o.Shares.CreatesDeadLetterTopics() && image.Topic(target) == nil {
		err = c.authorizeCreation(target)
	}
	if err != nil {
		return fmt.Errorf("the dead-letter topic cannot be used: %w", err)
	}
	for _, name := range sources {
		if err := c.authorize(acl.Read, acl.OfTopic(name)); err != nil {
			return fmt.Errorf("dead letters would copy records from a topic of the group: %w", err)
		}
	}
	return nil
}
