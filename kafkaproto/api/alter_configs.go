package api

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// AlterConfigs (key 33) replaces all configs of topics or groups.
//
// Behavior:
//   - The configs in the request replace the resource's overrides, and all other configs return to
//     their defaults. A successful response means that the change is durable. It takes effect at
//     the next append or periodic check, or at a member's next heartbeat.
//   - A group need not exist. The server's group.consumer.* and group.share.* settings bound its
//     configs.
//   - The changes to one resource are atomic. A duplicate resource in a request, or a duplicate
//     config in a resource, gets INVALID_REQUEST.
//   - On a broker resource (a broker's ID, or the empty name for all brokers), the replication
//     throttles and topic config defaults such as log.retention.ms can be changed. The defaults
//     apply immediately to topics without an override. All other broker configs get
//     INVALID_REQUEST, like Kafka's read-only configs.
//   - In a cluster, these defaults can only be changed for all brokers together. Unlike in Kafka,
//     any broker accepts the throttles of any other, so they can be set while that one is down.
//   - validate_only reports the result without changing anything.
//
// Version notes:
//   - v2: flexible
func (s *Service) alterConfigs(c *call, r *kmsg.AlterConfigsRequest) (Reply, error) {
	return topicChange{func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrAlterConfigsResponse()
		out.Version = c.Version
		alterations := make([]alteration, len(r.Resources))
		for i := range r.Resources {
			from := &r.Resources[i]
			alterations[i] = alteration{
				resource: configResource{from.ResourceType, from.ResourceName},
				replace:  true, validateOnly: r.ValidateOnly,
			}
			for j := range from.Configs {
				f := &from.Configs[j]
				alterations[i].ops = append(alterations[i].ops, configOp{name: f.Name, value: f.Value})
			}
		}
		for i, err := range s.alterAll(c, alterations) {
			to := kmsg.NewAlterConfigsResponseResource()
			to.ResourceType, to.ResourceName = alterations[i].resource.kind, alterations[i].resource.name
			to.ErrorCode, to.ErrorMessage = c.codeOf(err, alterations[i].resource.subject()), textOf(err)
			out.Resources = append(out.Resources, to)
		}
		return out, nil
	}}, nil
}

// alteration holds the requested config changes for one resource.
type alteration struct {
	resource     configResource
	ops          []configOp
	replace      bool // reset configs that are not in ops to their defaults
	validateOnly bool
}

// changesMetadata is false for log levels, which operators must be able to change without a quorum.
func (a alteration) changesMetadata() bool {
	return a.resource.kind != kmsg.ConfigResourceTypeBrokerLogger
}

// describe returns the changes for the audit log. No config that can be changed is a secret.
func (a alteration) describe() string {
	changes := make([]string, len(a.ops))
	for i, op := range a.ops {
		changes[i] = strings.ToLower(op.op.String()) + " " + op.name
		if op.value != nil {
			changes[i] += "=" + *op.value
		}
	}
	if a.replace {
		changes = append(changes, "delete all other configs")
	}
	if a.resource.kind == kmsg.ConfigResourceTypeBrokerLogger {
		return "log levels: " + strings.Join(changes, "; ")
	}
	return strings.Join(changes, "; ")
}

// configOp is a change to one config. The zero value of op is SET.
type configOp struct {
	name  string
	op    kmsg.IncrementalAlterConfigOp
	value *string
}

// alterAll applies the alterations and returns an error, or nil, for each. A resource that appears
// twice is not changed at all.
func (s *Service) alterAll(c *call, alterations []alteration) []error {
	counts := map[configResource]int{}
	for i := range alterations {
		counts[alterations[i].resource]++
	}
	var stale error
	if slices.ContainsFunc(alterations, alteration.changesMetadata) {
		stale = s.catchUp(c.ctx)
	}
	errs := make([]error, len(alterations))
	for i, a := range alterations {
		if stale != nil && a.changesMetadata() {
			errs[i] = stale
			continue
		}
		if counts[a.resource] > 1 {
			errs[i] = refusef(kerr.InvalidRequest, "Each resource must appear at most once.")
			continue
		}
		errs[i] = s.alterResource(c, a)
		if !a.validateOnly {
			c.auditChange(errs[i], acl.AlterConfigs, a.resource.inACLs(), a.describe())
		}
	}
	return errs
}

// alterResource applies all changes to one resource atomically.
func (s *Service) alterResource(c *call, a alteration) error {
	if err := checkOps(a.ops); err != nil {
		return err
	}
	if a.replace && a.resource.kind == kmsg.ConfigResourceTypeBrokerLogger {
		return refusef(kerr.InvalidRequest, "only IncrementalAlterConfigs can change log levels")
	}
	if err := c.authorize(acl.AlterConfigs, a.resource.inACLs()); err != nil {
		return err
	}
	switch a.resource.kind {
	case kmsg.ConfigResourceTypeTopic:
		if a.resource.name == "" { // kafka.server.ControllerConfigurationValidator
			return refusef(kerr.InvalidRequest, "Default topic resources are not allowed.")
		}
		topic, err := findNamedTopic(s.o.Replicas.Image(), a.resource.name)
		if err != nil {
			return err
		}
		return s.o.Replicas.ChangeConfigs(topic.ID, c.guardInputs(a), a.validateOnly)
	case kmsg.ConfigResourceTypeGroupConfig:
		if a.resource.name == "" {
			return refusef(kerr.InvalidRequest, "Default group resources are not allowed.")
		}
		return s.o.Replicas.ChangeGroupConfigs(a.resource.name, c.guardDeadLetters(a), a.validateOnly)
	case kmsg.ConfigResourceTypeBroker:
		return s.alterBroker(a)
	case kmsg.ConfigResourceTypeBrokerLogger:
		return s.alterLoggers(c, a)
	default:
		return refusef(kerr.InvalidRequest,
			"configs of %v resources are not supported by this version", a.resource.kind)
	}
}

// checkOps runs the checks that apply to every resource type (kafka.server.ConfigAdminManager).
func checkOps(ops []configOp) error {
	seen := map[string]bool{}
	var null []string
	for _, op := range ops {
		if seen[op.name] {
			return refusef(kerr.InvalidRequest, "Error due to duplicate config keys")
		}
		seen[op.name] = true
		if op.value == nil && op.op != kmsg.IncrementalAlterConfigOpDelete {
			null = append(null, op.name)
		}
		if op.op < kmsg.IncrementalAlterConfigOpSet || op.op > kmsg.IncrementalAlterConfigOpSubtract {
			return refusef(kerr.InvalidRequest, "Unknown operations type %d", op.op)
		}
	}
	if len(null) > 0 {
		return refusef(kerr.InvalidRequest,
			"Null value not supported for : %s", strings.Join(null, ", "))
	}
	return nil
}

// alterBroker changes the replication throttles and the topic config defaults. Other broker configs
// are command-line flags.
func (s *Service) alterBroker(a alteration) error {
	node, ok := s.brokerNamed(a.resource.name)
	if !ok {
		return refusef(kerr.InvalidRequest, "Unexpected broker id, expected %d, but received %s",
			s.o.Replicas.NodeID(), a.resource.name)
	}
	throttles, defaults := a, a
	throttles.ops, defaults.ops = nil, nil
	for _, op := range a.ops {
		if metadata.IsBrokerConfig(op.name) {
			throttles.ops = append(throttles.ops, op)
		} else {
			defaults.ops = append(defaults.ops, op)
		}
	}
	change := replication.BrokerChange{Node: node, Configs: throttles.change()}
	switch hasDefaults := node == metadata.AllBrokers || s.o.Cluster == nil; {
	case hasDefaults && (len(defaults.ops) > 0 || a.replace):
		if err := defaults.renameToTopicConfigs(); err != nil {
			return err
		}
		change.Defaults = defaults.change()
	case len(defaults.ops) > 0:
		return refusef(kerr.InvalidRequest, "configs cannot be changed for broker %s alone; change the "+
			"cluster-wide defaults (--entity-default), or a flag of chronos serve", a.resource.name)
	}
	return s.o.Replicas.ChangeBroker(change, a.validateOnly)
}

// renameToTopicConfigs rewrites operations on broker configs as operations on the topic configs
// whose defaults they set.
func (a alteration) renameToTopicConfigs() error {
	var readOnly []string
	for i := range a.ops {
		op := &a.ops[i]
		text := orEmpty(op.value)
		def, value, found := metadata.DefaultFor(op.name, text)
		if !found || def.TopicOnly {
			readOnly = append(readOnly, op.name)
			continue
		}
		op.name = def.Name
		if op.value != nil {
			op.value = &value
		}
	}
	if len(readOnly) > 0 {
		return refusef(kerr.InvalidRequest,
			"Cannot update these configs dynamically: %s. Only topic config defaults and replication "+
				"throttles can be changed at run time; other settings are flags of chronos serve",
			strings.Join(readOnly, ", "))
	}
	return checkOps(a.ops) // Two synonyms may resolve to the same config.
}

// change returns a function that computes the updates to a resource's current config overrides.
func (a alteration) change() replication.ConfigChange {
	return func(current map[string]string) (map[string]*string, error) {
		set := map[string]*string{}
		if a.replace {
			for name := range current {
				set[name] = nil
			}
		}
		for _, op := range a.ops {
			value, err := op.apply(current)
			if err != nil {
				return nil, err
			}
			set[op.name] = value
		}
		return set, nil
	}
}
