package httpapi

import (
	"errors"
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// check authorizes a request. It runs before the request takes a slot or sees a backend, so a
// refusal delays nobody, and does not reveal whether a topic or group exists.
type check func(*call) error

// anyone is the check of a route that needs no permission.
func anyone(*call) error { return nil }

// onCluster requires an operation on the cluster.
func onCluster(op acl.Operation) check {
	return func(c *call) error { return c.require(acl.OfCluster(), op) }
}

// onTopic requires all of the operations on the topic in the path.
func onTopic(ops ...acl.Operation) check {
	return func(c *call) error { return c.require(acl.OfTopic(c.request.PathValue("topic")), ops...) }
}

// onGroup requires an operation on the group in the path. The handler checks the group's topics.
func onGroup(op acl.Operation) check {
	return func(c *call) error { return c.require(acl.OfGroup(c.group()), op) }
}

// onQueriedTopics requires an operation on the topic in the query. Without a topic, it restricts
// the request to the topics on which the caller has that operation.
func onQueriedTopics(op acl.Operation) check {
	return func(c *call) error {
		topic, err := c.topicQuery()
		if err != nil {
			return err
		}
		if topic != "" {
			return c.require(acl.OfTopic(topic), op)
		}
		return c.restrict(acl.Topic, op)
	}
}

// onListedGroups restricts a list of groups as Kafka's ListGroups does.
func onListedGroups(c *call) error {
	if c.authorizer().Holds(c.caller.Client, acl.Describe, acl.OfCluster()) {
		return nil
	}
	return c.restrict(acl.Group, acl.Describe)
}

// changesRecords lists the operations that a cancel or move needs. Read is included because filters
// and responses reveal records.
var changesRecords = []acl.Operation{acl.Write, acl.Read}

func onBulkCancel(c *call) error { return c.checkBulk(&c.bulk.cancelBody) }

func onBulkMove(c *call) error { return c.checkBulk(&c.bulk) }

// checkBulk reads the body of a bulk command into all or part of c.bulk, and checks its topic. It
// requires a topic, so that a forgotten filter does not affect every record on the server.
func (c *call) checkBulk(into any) error {
	if err := readBody(c.request, into); err != nil {
		return err
	}
	if c.bulk.Topic == "" {
		return invalidf("topic is required")
	}
	return c.require(acl.OfTopic(c.bulk.Topic), changesRecords...)
}

func (c *call) authorizer() *authz.Authorizer { return c.api.o.Gate.Authorizer() }

type permission struct {
	operation acl.Operation
	resource  acl.Resource
}

// require checks operations on a resource that the request has named.
func (c *call) require(r acl.Resource, ops ...acl.Operation) error {
	c.operation, c.resource = ops[0], r
	for _, op := range ops {
		if err := c.authorize(r, op); err != nil {
			return err
		}
		c.granted = append(c.granted, permission{op, r})
	}
	return nil
}

// authorize is like require, for a permission that the audit line of a change should not name.
func (c *call) authorize(r acl.Resource, op acl.Operation) error {
	if c.authorizer().Authorize(c.caller.Client, op, r) {
		return nil
	}
	return c.caller.Deny(fmt.Sprintf("not authorized: the request needs %s on %s", op, nameOf(r)))
}

func nameOf(r acl.Resource) string {
	if r.Type == acl.Cluster {
		return "the cluster"
	}
	return fmt.Sprintf("%s %.249q", strings.ToLower(r.Type.String()), r.Name)
}

// sees is the check for a part of a response that may be left out. It writes no audit line.
func (c *call) sees(op acl.Operation, r acl.Resource) bool {
	return c.authorizer().Visible(c.caller.Client, op, r)
}

// mayUseTopic is a shares.TopicCheck.
func (c *call) mayUseTopic(op acl.Operation, topic string) bool {
	return c.authorizer().Authorize(c.caller.Client, op, acl.OfTopic(topic))
}

// seesTopic is a shares.TopicCheck for the parts of a response that may be left out.
func (c *call) seesTopic(op acl.Operation, topic string) bool {
	return c.sees(op, acl.OfTopic(topic))
}

// refusalOf converts the failure of a shares.TopicCheck, and returns other errors unchanged.
func (c *call) refusalOf(err error) error {
	if errors.Is(err, queues.ErrNotAuthorized) {
		return c.caller.Deny(err.Error())
	}
	return err
}

// restrict sets c.allows, unless the caller sees everything whatever the ACLs are. Such a request
// needs no list of topics.
//
// It refuses an anonymous caller who may see nothing. An operator who has forgotten to authenticate
// would otherwise read that no record is pending.
func (c *call) restrict(t acl.ResourceType, op acl.Operation) error {
	a := c.authorizer()
	if a.Mode() == authz.Enforce && !a.IsExempt(c.caller.Client) {
		c.allows = func(name string) bool { return c.sees(op, acl.Resource{Type: t, Name: name}) }
	}
	if c.caller.IsAnonymous() && !a.HoldsSome(c.caller.Client, op, t) {
		return c.require(acl.Resource{Type: t, Name: acl.Wildcard}, op)
	}
	return nil
}
