package api

import (
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// denial is the error for an operation that the ACLs do not allow. Its message omits the resource's
// name, which the client may know only by ID or not at all.
type denial struct {
	principal string
	op        acl.Operation
	resource  acl.Resource
}

// deniedKinds has the error code and the wording for each type of resource.
var deniedKinds = map[acl.ResourceType]error{
	acl.Topic:           refuse(kerr.TopicAuthorizationFailed, "topic"),
	acl.Group:           refuse(kerr.GroupAuthorizationFailed, "group"),
	acl.TransactionalID: refuse(kerr.TransactionalIDAuthorizationFailed, "transactional ID"),
	acl.Cluster:         refuse(kerr.ClusterAuthorizationFailed, "cluster"),
}

// Error names the missing permission.
func (d *denial) Error() string {
	return fmt.Sprintf("%s needs the %v permission on the %v", d.principal, d.op, d.Unwrap())
}

// Unwrap returns the refusal that carries the error code.
func (d *denial) Unwrap() error { return deniedKinds[d.resource.Type] }

func isDenial(err error) bool {
	_, ok := errors.AsType[*denial](err)
	return ok
}

// aboutDenied returns the resource of a denial, for the client log.
func aboutDenied(err error) subject {
	d, ok := errors.AsType[*denial](err)
	switch {
	case !ok || d.resource.Type == acl.Cluster:
		return aboutAll
	case d.resource.Type == acl.Group:
		return aboutGroup(d.resource.Name)
	case d.resource.Type == acl.TransactionalID:
		return aboutTransaction(d.resource.Name)
	}
	return aboutTopic(d.resource.Name, [16]byte{})
}

func (s *Service) enforces() bool { return s.o.Authorizer.Mode() == authz.Enforce }

func (c *call) deny(op acl.Operation, resource acl.Resource) error {
	return &denial{c.client.Principal, op, resource}
}

// authorize returns a denial, and writes it to the audit log, unless the client may perform op. It
// does not allocate for an allowed operation.
func (c *call) authorize(op acl.Operation, resource acl.Resource) error {
	if c.s.o.Authorizer.Authorize(c.client, op, resource) {
		return nil
	}
	return c.deny(op, resource)
}

// may is like authorize, but writes nothing to the audit log. It is used to filter responses.
func (c *call) may(op acl.Operation, resource acl.Resource) bool {
	return c.s.o.Authorizer.Visible(c.client, op, resource)
}

func (c *call) mayDescribeTopic(name string) bool { return c.may(acl.Describe, acl.OfTopic(name)) }

// holdsOnCluster reports whether the client has a permission on the cluster that replaces another
// check. It returns the real verdict in audit mode, so that the other check is still logged.
func (c *call) holdsOnCluster(op acl.Operation) bool {
	return c.s.o.Authorizer.Holds(c.client, op, acl.OfCluster())
}

// authorizeCreation checks that the client may create a topic.
func (c *call) authorizeCreation(name string) error {
	if c.holdsOnCluster(acl.Create) {
		return nil
	}
	return c.authorize(acl.Create, acl.OfTopic(name))
}

// authorizedTopic is like findTopic, but requires op on the topic. The denial of a name does not
// reveal whether the topic exists. An unknown ID has no name to check, and is reported as unknown.
func (c *call) authorizedTopic(
	op acl.Operation, image Image, byID bool, name string, id [16]byte,
) (*metadata.Topic, error) {
	topic, err := findTopic(image, byID, name, id)
	if err == nil {
		name = topic.Name
	} else if byID {
		return nil, err
	}
	if denied := c.authorize(op, acl.OfTopic(name)); denied != nil {
		return nil, denied
	}
	return topic, err
}

// authorizedAtCoordinator is like authorizedTopic, but looks the topic up with findAtCoordinator.
func (c *call) authorizedAtCoordinator(
	op acl.Operation, f *topicFinder, byID bool, name string, id [16]byte, last int32,
) (*metadata.Topic, error) {
	if byID {
		topic, err := f.findAtCoordinator(true, "", id, -1)
		if err != nil {
			return nil, err
		}
		name = topic.Name
	}
	if err := c.authorize(op, acl.OfTopic(name)); err != nil {
		return nil, err
	}
	return f.findAtCoordinator(byID, name, id, last)
}

// authorizeMember checks the heartbeat of a member of a consumer group or share group.
func (c *call) authorizeMember(group string, subscribed []string) error {
	if err := c.authorize(acl.Read, acl.OfGroup(group)); err != nil {
		return err
	}
	for _, name := range subscribed {
		if err := c.authorize(acl.Describe, acl.OfTopic(name)); err != nil {
			return fmt.Errorf("%w %q", err, name)
		}
	}
	return nil
}

// authorizeAssignment checks that the client may describe the topics of a member's assignment.
func (c *call) authorizeAssignment(image Image, a assignor.Assignment) error {
	for _, t := range a {
		if _, err := c.authorizedTopic(acl.Describe, image, true, "", t.Topic); isDenial(err) {
			return fmt.Errorf("the group has a topic that cannot be shown: %w", err)
		}
	}
	return nil
}

// authorizeTxnOffsets checks that the client may commit a group's offsets in a transaction.
func (c *call) authorizeTxnOffsets(transactionalID, group string) error {
	if err := c.authorize(acl.Write, acl.OfTransactionalID(transactionalID)); err != nil {
		return err
	}
	return c.authorize(acl.Read, acl.OfGroup(group))
}

// operationsOmitted means that the client did not request authorized operations.
const operationsOmitted = math.MinInt32

// operations returns the authorized-operations field of a resource.
func (c *call) operations(resource acl.Resource) int32 {
	if resource.Type == acl.Cluster && !c.may(acl.Describe, resource) {
		return 0
	}
	return c.s.o.Authorizer.Operations(c.client, resource)
}

// auditChange writes a change to the audit log, unless outcome shows that it was rejected. A change
// can still take effect after a timeout or a disconnect, so those outcomes are logged too.
func (c *call) auditChange(outcome error, op acl.Operation, resource acl.Resource, detail string) {
	switch codeOf(outcome) {
	case 0:
	case kerr.RequestTimedOut.Code, kerr.NetworkException.Code:
		detail += " (outcome unknown)"
	default:
		return
	}
	c.s.o.Authorizer.Changed(c.client, op, resource, detail)
}

// auditTopic audits the creation or deletion of a topic. If only a permission on the cluster allows
// it, the cluster is the resource, so that the line has the deciding rule.
func (c *call) auditTopic(outcome error, op acl.Operation, name, what string, more ...string) {
	resource := acl.OfTopic(name)
	if !c.s.o.Authorizer.Holds(c.client, op, resource) && c.holdsOnCluster(op) {
		resource = acl.OfCluster()
	}
	detail := append([]string{what + ": " + name}, more...)
	c.auditChange(outcome, op, resource, strings.Join(detail, "; "))
}
