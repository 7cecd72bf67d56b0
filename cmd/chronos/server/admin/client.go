package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/fair"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const (
	// readWait is how long a read waits for another broker, and changeWait how long a change does.
	readWait, changeWait = 1200 * time.Millisecond, 10 * time.Second
	// clientID is the client ID of all requests, which quotas see.
	clientID = "http"
)

// versions has the version of each API that this package uses. OffsetCommit and OffsetFetch have
// their last versions with topic names.
var versions = map[kmsg.Key]int16{
	kmsg.Metadata: 13, kmsg.CreateTopics: 7, kmsg.DeleteTopics: 6, kmsg.DescribeConfigs: 4,
	kmsg.IncrementalAlterConfigs: 1, kmsg.ListGroups: 5, kmsg.DescribeGroups: 6,
	kmsg.ConsumerGroupDescribe: 1, kmsg.OffsetFetch: 9, kmsg.OffsetCommit: 9,
	kmsg.DescribeACLs: 3, kmsg.CreateACLs: 3, kmsg.DeleteACLs: 3,
	kmsg.DescribeUserSCRAMCredentials: 0, kmsg.AlterUserSCRAMCredentials: 0,
	kmsg.ShareGroupDescribe: 1, kmsg.DescribeShareGroupOffsets: 0, kmsg.AlterShareGroupOffsets: 0,
	kmsg.CreatePartitions: 3,
}

// versionsOnCredit has the last versions that the mutation quota charges, but never refuses.
var versionsOnCredit = map[kmsg.Key]int16{kmsg.CreateTopics: 5, kmsg.CreatePartitions: 2}

// Options configures a Node. Only Authorizer may be nil.
type Options struct {
	Replicas *replication.Manager
	// Kafka runs a request on this broker.
	Kafka      func(context.Context, api.DirectRequest) (kmsg.Response, error)
	Authorizer *authz.Authorizer
	// Coordinator returns the broker that coordinates a group. It creates OffsetsTopic if necessary.
	Coordinator  func(group string) (int32, error)
	OffsetsTopic string
	// AdminUser is the user of the password file, if there is one.
	AdminUser         string
	PasswordMinLength int
	Clock             clock.Clock
}

// Node serves the HTTP clients of one server, and the other brokers. It is safe for concurrent use.
type Node struct {
	o        Options
	broker   *cluster.Broker // nil on a single node
	scanning *fair.Pool      // see scansMax

	passwordChanges passwordChanges
}

// Open returns a Node, and registers its RPC handlers.
func Open(o Options) *Node {
	n := &Node{o: o, broker: o.Replicas.Broker(), scanning: fair.NewPool(scansMax)}
	kafkaMethod.Handle(o.Replicas.Peers(), n.serveKafka)
	surveyMethod.Handle(o.Replicas.Peers(), n.survey)
	scanMethod.Handle(o.Replicas.Peers(), n.scan)
	return n
}

// Client acts for the caller of one HTTP request. Each of its methods needs the permission that
// the method's route has checked.
type Client struct {
	n      *Node
	caller audit.Client
	wait   time.Duration // for another broker
	// isAdmitted is set if the mutation quota is checked once for several steps.
	isAdmitted bool
	mu         struct {
		lockorder.Mutex[lockorder.Leaf]
		unreachable map[int32]bool
	}
}

// As returns the client for one HTTP request.
func (n *Node) As(caller audit.Client) *Client {
	c := &Client{n: n, caller: caller, wait: readWait}
	c.caller.ClientID, c.mu.unreachable = clientID, map[int32]bool{}
	return c
}

func (c *Client) sees(op acl.Operation, r acl.Resource) bool {
	return c.n.o.Authorizer.Visible(c.caller, op, r)
}

// Partial is the part of a response that says which brokers did not contribute to it.
type Partial struct {
	Unreachable []int32 `json:"unreachable,omitempty"`
}

func (c *Client) partial() Partial {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Partial{slices.Sorted(maps.Keys(c.mu.unreachable))}
}

func (c *Client) giveUp(node int32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.unreachable[node] = true
}

// outage returns the reason why a partition has given this client no response.
func (c *Client) outage() string {
	if c.partial().Unreachable != nil {
		return "its leader has not responded"
	}
	return "it has no leader, or its leader is busy or waits for remote storage"
}

// responsesOf returns the successful responses by broker. It gives up on another broker that is
// down or fails, and does not call that broker again for this client.
func responsesOf[Q, A any](
	ctx context.Context, c *Client, m cluster.Method[Q, A], requests map[int32]*Q,
) map[int32]A {
	peers, failed, responses := c.n.o.Replicas.Peers(), c.partial().Unreachable, map[int32]A{}
	running, _ := peers.Running(cluster.Alive)
	for node := range requests {
		if node != peers.Self() && (!slices.Contains(running, node) || slices.Contains(failed, node)) {
			delete(requests, node)
			c.giveUp(node)
		}
	}
	for _, r := range m.Each(peers, requests).WaitFor(ctx, c.wait) {
		if r.Err == nil {
			responses[r.Node] = r.Response
		} else if r.Node != peers.Self() {
			c.giveUp(r.Node)
		}
	}
	return responses
}

// inParallel runs a sequence of Kafka requests for each broker. The results are in any order.
func inParallel[W, R any](work map[int32]W, f func(node int32, w W) R) []R {
	nodes, results := slices.Collect(maps.Keys(work)), make([]R, len(work))
	task.Each(len(nodes), len(nodes), func(i int) { results[i] = f(nodes[i], work[nodes[i]]) })
	return results
}

// kafkaMethod runs a request at a group's coordinator, which checks the ACLs of the principal.
var kafkaMethod = cluster.Method[kafkaRequest, kafkaResponse]{
	Name: "Kafka request for HTTP", Timeout: changeWait,
	CheckRequest: func(q *kafkaRequest) error {
		if _, ok := versions[kmsg.Key(q.Key)]; !ok {
			return fmt.Errorf("the API with key %d is not one of the HTTP API", q.Key)
		}
		return nil
	},
}

type kafkaRequest struct {
	Principal string   `json:"Principal"`
	Addr      string   `json:"Addr"`
	Listener  string   `json:"Listener"`
	Route     string   `json:"Route"`
	Key       int16    `json:"Key"`
	Version   int16    `json:"Version"`
	Body      []byte   `json:"Body"`
	Groups    []string `json:"Groups,omitempty"` // those of the principal
}

type kafkaResponse struct {
	Body []byte `json:"Body"`
}

func (n *Node) serveKafka(ctx context.Context, q *kafkaRequest) (kafkaResponse, error) {
	addr, _ := netip.ParseAddr(q.Addr) // Without an address, only ACLs for all hosts match.
	caller := audit.Client{
		Principal: q.Principal, Addr: addr, Listener: q.Listener, ClientID: clientID, API: q.Route,
		Groups: acl.NewGroups(q.Groups...),
	}
	response, err := n.o.Kafka(ctx,
		api.DirectRequest{Client: caller, Key: q.Key, Version: q.Version, Body: q.Body})
	if err != nil {
		return kafkaResponse{}, err
	}
	body := response.AppendTo(nil)
	if body == nil {
		return kafkaResponse{}, errors.New("the response has a string of more than 32767 bytes")
	}
	return kafkaResponse{body}, nil
}

// brokerClient sends the caller's Kafka requests to one broker.
type brokerClient struct {
	c    *Client
	node int32
}

func (c *Client) at(node int32) brokerClient { return brokerClient{c, node} }

func (c *Client) local() brokerClient { return c.at(c.n.o.Replicas.NodeID()) }

// Request implements kmsg.Requestor.
func (b brokerClient) Request(ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
	r.SetVersion(versions[kmsg.Key(r.Key())])
	if version, ok := versionsOnCredit[kmsg.Key(r.Key())]; ok && b.c.isAdmitted {
		r.SetVersion(version)
	}
	caller, body := b.c.caller, r.AppendTo([]byte{})
	if body == nil {
		return nil, errorf(Invalid, "a name or value has more than 32767 bytes, which is Kafka's limit")
	}
	if b == b.c.local() {
		response, err := b.c.n.o.Kafka(ctx,
			api.DirectRequest{Client: caller, Key: r.Key(), Version: r.GetVersion(), Body: body})
		switch {
		case errors.Is(err, api.ErrMalformed):
			return nil, errorf(Invalid, "%v", err)
		case err != nil && ctx.Err() == nil:
			return nil, errorf(Unavailable, "%v", err)
		}
		return response, err
	}
	q := &kafkaRequest{
		caller.Principal, caller.Addr.String(), caller.Listener, caller.API, r.Key(), r.GetVersion(),
		body, caller.Groups.Names(),
	}
	encoded, ok := responsesOf(ctx, b.c, kafkaMethod, map[int32]*kafkaRequest{b.node: q})[b.node]
	if !ok {
		return nil, errorf(Unavailable, "broker %d has not responded; try again", b.node)
	}
	response := r.ResponseKind()
	if err := response.ReadFrom(encoded.Body); err != nil {
		return nil, errorf(Unavailable, "broker %d has sent an invalid response: %v", b.node, err)
	}
	return response, nil
}
