package httpapi

import (
	"cmp"
	"errors"
	"math"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// This file reads the requests for topics, records, consumer groups, users and ACLs. Package admin
// serves them, except for the check of ACLs.

const groupsPrefix, usersPrefix = "/v1/groups/", "/v1/users/"

var (
	pageQuery    = []string{"limit", "cursor"}
	searchQuery  = []string{"search", "limit", "cursor"}
	recordStarts = []string{"from", "last", "offset", "time", "cursor"}
	recordsQuery = append([]string{"partition", "limit"}, recordStarts...)

	adminKinds = map[admin.Kind]problemKind{
		admin.Invalid: kindInvalid, admin.Denied: kindForbidden, admin.Refused: kindRefused,
		admin.Throttled: kindThrottled, admin.Unavailable: kindUnavailable,
		admin.HasMembers: kindHasMembers, admin.UnknownTopic: kindUnknown,
		admin.UnknownGroup: kindUnknownGroup, admin.UnknownRecord: kindUnknownRecord,
		admin.UnknownUser: kindUnknownUser,
	}
)

// viaAdmin adapts a handler that needs the caller's admin.Client.
func viaAdmin(handle func(*call, *admin.Client) (any, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		c.isAudited = true // Kafka's handlers audit their changes, including uncertain ones.
		if c.Admin == nil {
			return nil, problemf(kindUnavailable, "the server does not serve the Kafka APIs")
		}
		response, err := handle(c, c.Admin.As(c.caller.Client))
		if failure, ok := errors.AsType[*admin.Error](err); ok && failure.Kind == admin.Denied {
			return nil, c.caller.Deny("not authorized: " + failure.Error())
		} else if ok && failure.Kind == admin.Throttled && c.request.URL.Path != OwnPasswordPath {
			return nil, cmp.Or(c.checkMutationQuota(), err) // Kafka's message names no quota.
		}
		return response, err
	}
}

// onNewTopic reads the body into c.newTopic, and checks it as Kafka's CreateTopics does.
func onNewTopic(c *call) error {
	if err := readBody(c.request, &c.newTopic); err != nil {
		return err
	}
	if c.newTopic.Topic == "" {
		return invalidf("topic is required")
	}
	return c.requireOnTopicOrCluster(c.newTopic.Topic, acl.Create)
}

func onDeletedTopic(c *call) error { return c.requireOnTopicOrCluster(c.topicInPath(), acl.Delete) }

func (c *call) requireOnTopicOrCluster(topic string, op acl.Operation) error {
	if c.authorizer().Holds(c.caller.Client, op, acl.OfCluster()) {
		return nil
	}
	return c.require(acl.OfTopic(topic), op)
}

func (c *call) topicInPath() string { return c.request.PathValue("topic") }

// number parses an optional parameter that must lie in a range.
func (q query) number(name string, least, most int64) (*int64, error) {
	text, err := q.text(name, false)
	if text == nil {
		return nil, err
	}
	n, err := strconv.ParseInt(*text, 10, 64)
	if err != nil || n < least || n > most {
		return nil, invalidf("%s is %.40q; want a whole number from %d to %d", name, *text, least, most)
	}
	return &n, nil
}

// paged calls list with the parameters that select a page.
func paged[P any](c *call, list func(admin.Query) (P, error)) (any, error) {
	values := url.Values(c.query)
	q := admin.Query{Search: values.Get("search"), Limit: limitDefault, Cursor: values.Get("cursor")}
	if limit, err := c.query.number("limit", 1, limitMax); err != nil {
		return nil, err
	} else if limit != nil {
		q.Limit = int(*limit)
	}
	return list(q)
}

// withBody calls change with the request's body.
func withBody[B, R any](c *call, change func(B) (R, error)) (any, error) {
	var body B
	if err := readBody(c.request, &body); err != nil {
		return nil, err
	}
	return change(body)
}

func listTopics(c *call, a *admin.Client) (any, error) {
	withInternal := false
	if values := url.Values(c.query); values.Has("internal") {
		var err error
		if withInternal, err = strconv.ParseBool(values.Get("internal")); err != nil {
			return nil, invalidf("internal is %.40q; want true or false", values.Get("internal"))
		}
	}
	return paged(c,
		func(q admin.Query) (admin.TopicPage, error) { return a.Topics(c.ctx, q, withInternal) })
}

func createTopic(c *call, a *admin.Client) (any, error) { return a.CreateTopic(c.ctx, c.newTopic) }

func showConfigs(c *call, a *admin.Client) (any, error) { return a.Configs(c.ctx, c.topicInPath()) }

func changeConfigs(c *call, a *admin.Client) (any, error) {
	return withBody(c, func(change admin.ConfigChange) (admin.TopicConfigs, error) {
		return a.ChangeConfigs(c.ctx, c.topicInPath(), change)
	})
}

func listRecords(c *call, a *admin.Client) (any, error) {
	q, err := c.query.records()
	if err != nil {
		return nil, err
	}
	return a.Records(c.ctx, c.topicInPath(), q)
}

// records parses the parameters in recordsQuery.
func (q query) records() (admin.RecordQuery, error) {
	values := url.Values(q)
	var starts []string
	for _, name := range recordStarts {
		if values.Has(name) {
			starts = append(starts, name)
		}
	}
	index, indexErr := q.number("partition", 0, math.MaxInt32)
	limit, limitErr := q.number("limit", 1, admin.RecordsMax)
	last, lastErr := q.number("last", 1, admin.RecordsMax)
	offset, offsetErr := q.number("offset", 0, math.MaxInt64)
	_, cursorErr := q.text("cursor", false)
	text, err := q.text("time", false)
	r := admin.RecordQuery{
		Limit: int(*cmp.Or(last, limit, new(int64(limitDefault)))), IsLast: last != nil,
		Offset: (*batch.Offset)(offset), Time: (*clock.UnixMs)(timeParam(text, "time", &err)),
		Cursor: values.Get("cursor"),
	}
	switch err = cmp.Or(indexErr, limitErr, lastErr, offsetErr, cursorErr, err); {
	case err != nil:
		return r, err
	case len(starts) > 1:
		return r, invalidf("%s and %s are mutually exclusive; give one", starts[0], starts[1])
	case values.Has("from") && !strings.EqualFold(values.Get("from"), "earliest"):
		return r, invalidf("from is %.40q; want earliest, or use last, offset or time",
			values.Get("from"))
	case offset != nil && index == nil:
		return r, invalidf("offset requires partition; give both")
	case index != nil:
		r.Partition = new(int32(*index))
	}
	return r, nil
}

func showRecord(c *call, a *admin.Client) (any, error) {
	index, err := c.partitionInPath()
	if err != nil {
		return nil, err
	}
	text := c.request.PathValue("offset")
	offset, err := strconv.ParseInt(text, 10, 64)
	if err != nil || offset < 0 {
		return nil, invalidf("invalid offset %.40q; offsets count from 0", text)
	}
	return a.Record(c.ctx, c.topicInPath(), index, batch.Offset(offset))
}

func listGroups(c *call, a *admin.Client) (any, error) {
	return paged(c, func(q admin.Query) (admin.GroupPage, error) { return a.Groups(c.ctx, q) })
}

func describeGroup(c *call, a *admin.Client) (any, error) {
	return paged(c,
		func(q admin.Query) (admin.ConsumerGroup, error) { return a.Group(c.ctx, c.group(), q) })
}

func resetGroup(c *call, a *admin.Client) (any, error) {
	c.isAudited = false // OffsetCommit leaves the line to this route.
	return c.reset(func(body *resetBody, r queues.Reset) (ShareMoves, error) {
		selection := *body
		selection.Confirmation = Confirmation{}
		b, err := c.bind(body.Confirmation, "", selection)
		if err != nil {
			return ShareMoves{}, err
		}
		return a.Reset(c.ctx, c.group(), r,
			func(plan *ShareMoves) error { return b.bindMoves(plan, r.DryRun) })
	}, "consumer group reset")
}

// bindMoves gives the plan of a dry run its token, and that of a confirmed reset its shown offsets.
func (b *binding) bindMoves(plan *ShareMoves, isDryRun bool) error {
	var before []any
	for _, m := range plan.Moves {
		before = append(before, m.Topic, m.Partition, m.From)
	}
	switch from := fingerprint(before...); {
	case isDryRun:
		for _, m := range plan.Moves {
			b.Offsets = append(b.Offsets, batch.Offset(m.To))
		}
		b.From = from
		_, plan.Preview = b.next("")
	case !b.isConfirmed:
	case from != b.From || len(b.Offsets) != len(plan.Moves):
		return stalef("the group's offsets have changed since the preview")
	default:
		for i, to := range b.Offsets {
			plan.Moves[i].To = int64(max(to, 0))
		}
	}
	return nil
}

func listUsers(c *call, a *admin.Client) (any, error) {
	return paged(c, func(q admin.Query) (admin.UserPage, error) { return a.Users(c.ctx, q) })
}

func saveUser(c *call, a *admin.Client) (any, error) {
	var body admin.Password
	switch err := readBody(c.request, &body); {
	case err == nil:
		return a.SaveUser(c.ctx, body)
	case problemOf(err).Status == kindInvalid.status: // Its message may quote the password.
		return nil, invalidf("the body must be a JSON object with two strings, user and password")
	default:
		return nil, err
	}
}

func deleteUser(c *call, a *admin.Client) (any, error) {
	name, _ := url.PathUnescape(c.request.PathValue("user")) // See keepGroupEscaped.
	return a.DeleteUser(c.ctx, name)
}

func listACLs(c *call, a *admin.Client) (any, error) {
	return paged(c, func(q admin.Query) (admin.ACLPage, error) { return a.ACLs(c.ctx, q) })
}

func createACLs(c *call, a *admin.Client) (any, error) {
	return withBody(c,
		func(all admin.ACLs) (admin.CreatedACLs, error) { return a.CreateACLs(c.ctx, all) })
}

func deleteACLs(c *call, a *admin.Client) (any, error) {
	return withBody(c,
		func(all admin.ACLs) (admin.DeletedACLs, error) { return a.DeleteACLs(c.ctx, all) })
}

// Verdict is the response of GET /v1/acls/check.
type Verdict struct {
	Allowed bool   `json:"allowed"`
	Reason  string `json:"reason"` // the deciding ACL, or why none decides
}

var verdictQuery = []string{
	"principal", "member_of", "host", "operation", "resource_type", "resource",
}

// explainACLs reports whether a principal may perform an operation, and why.
func explainACLs(c *call) (any, error) {
	q := url.Values(c.query)
	client := audit.Client{Principal: q.Get("principal"), Addr: c.caller.Addr}
	if kind, name, _ := strings.Cut(client.Principal, ":"); kind == "" || name == "" {
		return nil, invalidf("principal is %.100q; want a type and a name, as in User:alice",
			client.Principal)
	}
	groups := strings.Split(q.Get("member_of"), "\n") // A name may contain commas.
	for i, name := range groups {
		groups[i] = strings.TrimPrefix(name, acl.GroupPrefix)
	}
	client.Groups = acl.NewGroups(groups...)
	if q.Has("host") {
		addr, err := netip.ParseAddr(q.Get("host"))
		if err != nil {
			return nil, invalidf("host is %.60q; want an IP address", q.Get("host"))
		}
		client.Addr = addr.Unmap().WithZone("")
	}
	op, err := admin.ParseEnum("operation", q.Get("operation"), acl.Read, acl.IdempotentWrite)
	if err != nil {
		return nil, err
	}
	r := acl.Resource{Name: q.Get("resource")}
	r.Type, err = admin.ParseEnum("resource_type", q.Get("resource_type"), acl.Topic,
		acl.TransactionalID)
	switch {
	case err != nil:
		return nil, err
	case r.Type == acl.Cluster && r.Name != "" && r != acl.OfCluster():
		return nil, invalidf("resource is %.100q; leave it out for the cluster", r.Name)
	case r.Type == acl.Cluster:
		r = acl.OfCluster()
	case r.Name == "":
		return nil, invalidf("resource is required")
	}
	allowed, reason := c.authorizer().Explain(client, op, r)
	return Verdict{allowed, reason}, nil
}
