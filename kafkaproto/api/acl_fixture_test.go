package api_test

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const alice, bob, root = "User:alice", "User:bob", "User:root"

// aclFixture is a fixture with an authorizer and the topic "t". Its client is alice, and root is a
// super user.
type aclFixture struct {
	*fixture
	id         [16]byte
	authorizer *authz.Authorizer
	acls       atomic.Pointer[acl.Set]
	spy        *coordinatorSpy
	seen       *observer.ObservedLogs
	closeLogs  func()
}

func newACLFixture(t *testing.T, mode authz.Mode, changes ...func(*api.Options)) *aclFixture {
	t.Helper()
	core, seen := observer.New(zap.InfoLevel)
	auditLog, err := audit.Open(audit.Options{Logger: zap.New(core), Clock: clock.Real()})
	if err != nil {
		t.Fatal(err)
	}
	clientLog := clientlog.New(zap.New(core), clock.Real())
	b := &aclFixture{seen: seen, closeLogs: sync.OnceFunc(func() {
		clientLog.Close()
		auditLog.Close()
	})}
	t.Cleanup(b.closeLogs)
	b.grant()
	b.authorizer = authz.New(authz.Options{
		Mode: mode, SuperUsers: []string{root, "Group:roots"}, Audit: auditLog,
		ACLs: func() acl.Set { return *b.acls.Load() },
	})
	b.fixture = newFixture(t, append(changes, func(o *api.Options) {
		b.spy = &coordinatorSpy{Groups: o.Groups, Shares: o.Shares}
		o.Authorizer, o.ClientLog, o.Groups, o.Shares = b.authorizer, clientLog, b.spy, b.spy
	})...)
	b.id = b.as(root).topic("t", 2)
	b.groups.Topic = b.id
	return b.as(alice)
}

func (b *aclFixture) as(principal string) *aclFixture {
	b.session.Client.Principal = principal
	return b
}

// grant replaces all ACLs with rules for alice, such as "Read topic t" or "deny Alter cluster". A rule
// that ends in " for Group:x" is for that principal instead.
func (b *aclFixture) grant(texts ...string) {
	var rules []acl.Rule
	for _, text := range texts {
		rules = append(rules, ruleForAlice(text))
	}
	b.acls.Store(new(acl.NewSet(rules...)))
}

func ruleForAlice(text string) acl.Rule {
	r := acl.Rule{Pattern: acl.Literal, Principal: alice, Host: "*", Permission: acl.Allow}
	if rest, principal, ok := strings.Cut(text, " for "); ok {
		text, r.Principal = rest, principal
	}
	text, denies := strings.CutPrefix(text, "deny ")
	if denies {
		r.Permission = acl.Deny
	}
	words := append(strings.Fields(text), acl.OfCluster().Name)
	for op := acl.All; op <= acl.IdempotentWrite; op++ {
		if op.String() == words[0] {
			r.Operation = op
		}
	}
	r.Name, r.Type = words[2], map[string]acl.ResourceType{
		"topic": acl.Topic, "group": acl.Group, "txn": acl.TransactionalID, "cluster": acl.Cluster,
	}[words[1]]
	if r.Operation == 0 || r.Type == 0 {
		panic("invalid rule: " + text)
	}
	return r
}

var (
	topicDenied   = kerr.TopicAuthorizationFailed.Code
	groupDenied   = kerr.GroupAuthorizationFailed.Code
	txnDenied     = kerr.TransactionalIDAuthorizationFailed.Code
	clusterDenied = kerr.ClusterAuthorizationFailed.Code
	deniedCodes   = map[acl.ResourceType]int16{
		acl.Topic: topicDenied, acl.Group: groupDenied, acl.TransactionalID: txnDenied, acl.Cluster: clusterDenied,
	}
)

// errorCodes returns the error codes of a response that are not 0.
func errorCodes(r kmsg.Response) []int16 {
	return slices.DeleteFunc(codesIn(reflect.ValueOf(r)), func(code int16) bool { return code == 0 })
}

// expect sends a request and compares the error codes of the response that are not 0.
func (b *aclFixture) expect(r kmsg.Request, want ...int16) kmsg.Response {
	b.t.Helper()
	out := b.do(r)
	if got := errorCodes(out); !slices.Equal(got, want) {
		b.t.Fatalf("%T: codes %v, want %v in %s", r, got, want, asJSON(out))
	}
	return out
}

func asJSON(v ...any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return string(text)
}

// request returns a valid request that refers only to the topic "t", the group "g" and the
// transactional ID "x". Version -1 selects the newest version.
func (b *aclFixture) request(key kmsg.Key, version int16) kmsg.Request {
	if version < 0 {
		version = key.Request().MaxVersion()
	}
	request := populated(b.t, key.Int16(), version, b.id)
	switch r := request.(type) {
	case *kmsg.FindCoordinatorRequest:
		r.CoordinatorKeys = r.CoordinatorKeys[:1]
	case *kmsg.DescribeConfigsRequest:
		r.Resources = r.Resources[:1]
	case *kmsg.InitProducerIDRequest:
		r.TransactionalID = new("x")
	case *kmsg.ShareFetchRequest:
		r.GroupID, r.MaxWaitMillis = new("g"), 0
	case *kmsg.ShareAcknowledgeRequest:
		r.GroupID = new("g")
	case *kmsg.DescribeShareGroupOffsetsRequest:
		r.Groups = r.Groups[:1]
	case *kmsg.AlterShareGroupOffsetsRequest:
		r.GroupID = "g"
	case *kmsg.CreateACLsRequest:
		c := &r.Creations[0]
		c.ResourceType, c.ResourcePatternType = kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral
		c.Operation, c.PermissionType = kmsg.ACLOperationRead, kmsg.ACLPermissionTypeAllow
	case *kmsg.AlterUserSCRAMCredentialsRequest:
		r.Upsertions[0].SaltedPassword = make([]byte, 32)
	}
	return request
}

// state returns everything that a request can change in the fakes.
func (b *aclFixture) state() string {
	image, g, x := b.replicas.Image(), b.groups, b.txns
	all := []any{
		asJSON(image.Topics(), image.Groups()), image.Defaults(), image.Quotas(), image.ACLs().Len(), image.Users(),
		b.spy.changes, g.Joins(), g.Syncs(), g.TxnCommits(), g.ConsumerHeartbeats(), g.Forgotten(),
		x.Inits(), x.Adds(), x.Entered(), x.Ends(), x.Markers(),
	}
	for _, commit := range g.Commits() {
		for _, topic := range commit.Topics {
			all = append(all, topic)
		}
	}
	for _, topic := range image.Topics() {
		for i := range topic.Partitions {
			p := b.replicas.Of(topic.Name, int32(i))
			all = append(all, p.LogStart(), p.HighWatermark(), p.Reads())
		}
	}
	return fmt.Sprint(all...)
}

// hasLogged closes the audit log and the client log, and reports whether a line has all the texts.
func (b *aclFixture) hasLogged(texts ...string) bool {
	b.closeLogs()
	return slices.ContainsFunc(b.seen.All(), func(e observer.LoggedEntry) bool {
		line := asJSON(e.Message, e.ContextMap())
		return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(line, text) })
	})
}

// coordinatorSpy counts the changes that the fakes do not record.
type coordinatorSpy struct {
	api.Groups
	api.Shares
	changes int
	mayRead func(string) bool // of the last share heartbeat
	begun   *dispatch.Request
}

func (s *coordinatorSpy) Begin(r *dispatch.Request) (*dispatch.Call, error) {
	s.changes, s.begun = s.changes+1, r
	return s.Shares.Begin(r)
}

// DescribeShares adds a member to which the group's topic is assigned.
func (s *coordinatorSpy) DescribeShares(id string) (share.Description, error) {
	d, err := s.Groups.DescribeShares(id)
	for _, p := range d.Partitions {
		d.Members = append(d.Members, share.MemberDescription{
			MemberID: "m", Assignment: assignor.Assignment{{Topic: p.Partition.Topic, Partitions: []int32{0}}},
		})
	}
	return d, err
}

func (s *coordinatorSpy) Heartbeat(r groups.HeartbeatRequest) error {
	s.changes++
	return s.Groups.Heartbeat(r)
}

func (s *coordinatorSpy) Leave(r groups.LeaveRequest, reply func(groups.LeaveResponse)) {
	s.changes++
	s.Groups.Leave(r, reply)
}

func (s *coordinatorSpy) DeleteGroup(id string, reply func(error)) {
	s.changes++
	s.Groups.DeleteGroup(id, reply)
}

func (s *coordinatorSpy) DeleteOffsets(r groups.DeleteOffsetsRequest, reply func(groups.CommitResponse)) {
	s.changes += len(r.Topics)
	s.Groups.DeleteOffsets(r, reply)
}

func (s *coordinatorSpy) ShareHeartbeat(id string, r share.HeartbeatRequest, reply func(share.HeartbeatResponse)) {
	s.changes++
	s.mayRead = r.MayRead
	s.Groups.ShareHeartbeat(id, r, reply)
}

func (s *coordinatorSpy) ResetSharesAs(user, id string, starts []groups.ShareStart, reply func(error)) {
	s.changes++
	s.Groups.ResetSharesAs(user, id, starts, reply)
}

func (s *coordinatorSpy) RemoveShares(id string, topics []assignor.TopicID, reply func(error)) {
	s.changes += len(topics)
	s.Groups.RemoveShares(id, topics, reply)
}
