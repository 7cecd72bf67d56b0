package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// access declares how an API is authorized. Every row of the API table has one. It covers the
// checks that refuse a whole request. The handler checks the request's individual topics, groups
// and other items.
type access struct {
	// check returns a *denial if the handler must not run.
	check func(c *call, r kmsg.Request) error
	// isStrict means that check is enforced in audit mode too.
	isStrict bool
	// isCommand means that each allowed request is written to the audit log.
	isCommand bool
}

func admitAll(*call, kmsg.Request) error { return nil }

var (
	// unrestricted is for APIs that need no permission.
	unrestricted = access{check: admitAll}
	// perItem is for APIs whose handler makes all checks.
	perItem = access{check: admitAll}

	// operatorCommand is for requests that operate on the cluster's brokers and replicas.
	operatorCommand = access{check: onCluster(acl.Alter).check, isCommand: true}

	// securityChange is for changes of users and ACLs. If audit mode allowed them, any client could
	// give itself permissions that outlast audit mode.
	securityChange = access{isStrict: true, check: func(c *call, _ kmsg.Request) error {
		if c.s.o.Authorizer.Require(c.client, acl.Alter, acl.OfCluster()) {
			return nil
		}
		return c.deny(acl.Alter, acl.OfCluster())
	}}
)

func onCluster(op acl.Operation) access {
	return access{check: func(c *call, _ kmsg.Request) error {
		return c.authorize(op, acl.OfCluster())
	}}
}

func onGroup(op acl.Operation) access {
	return access{check: func(c *call, r kmsg.Request) error {
		return c.authorize(op, acl.OfGroup(groupOf(r)))
	}}
}

// checkedBy adapts a check that takes a concrete request type.
func checkedBy[R kmsg.Request](check func(c *call, r R) error) access {
	return access{check: func(c *call, r kmsg.Request) error {
		typed, ok := r.(R)
		invariant.Check(ok, "the API table passes a request to the check of another API")
		return check(c, typed)
	}}
}

// groupOf returns the group of a request whose row uses onGroup.
func groupOf(request kmsg.Request) string {
	switch r := request.(type) {
	case *kmsg.OffsetCommitRequest:
		return r.Group
	case *kmsg.OffsetDeleteRequest:
		return r.Group
	case *kmsg.JoinGroupRequest:
		return r.Group
	case *kmsg.SyncGroupRequest:
		return r.Group
	case *kmsg.HeartbeatRequest:
		return r.Group
	case *kmsg.LeaveGroupRequest:
		return r.Group
	case *kmsg.AlterShareGroupOffsetsRequest:
		return r.GroupID
	case *kmsg.DeleteShareGroupOffsetsRequest:
		return r.GroupID
	case *kmsg.ShareFetchRequest:
		return orEmpty(r.GroupID)
	case *kmsg.ShareAcknowledgeRequest:
		return orEmpty(r.GroupID)
	}
	invariant.Check(false, "groupOf has no case for %T", request)
	return ""
}

// dispatch authorizes a request and runs the first stage of its handler.
func (s *Service) dispatch(r row, c *call, request kmsg.Request) (Reply, error) {
	if err := r.access.check(c, request); err != nil {
		return deferredReply(func(*Waiter) (kmsg.Response, error) {
			return deniedResponse(c, request, err), nil
		}), nil
	}
	if r.access.isCommand {
		c.auditChange(nil, acl.Alter, acl.OfCluster(), "requested: "+describeCommand(request))
	}
	reply, err := r.handle(s, c, request)
	if !s.enforces() && !r.access.isStrict {
		return reply, err
	}
	switch deferred := reply.(type) {
	case deferredReply:
		reply = r.access.recheck(c, request, deferred)
	case topicChange:
		reply = topicChange{r.access.recheck(c, request, deferred.deferredReply)}
	}
	return reply, err
}

// recheck repeats the check when a deferred reply runs. The reply may have waited for minutes
// behind a parked fetch, and must not use a permission that was revoked in that time.
func (a access) recheck(c *call, request kmsg.Request, reply deferredReply) deferredReply {
	return func(w *Waiter) (kmsg.Response, error) {
		if err := a.check(c, request); err != nil {
			return deniedResponse(c, request, err), nil
		}
		return reply(w)
	}
}
