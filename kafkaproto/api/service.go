package api

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/kafkaproto/loglevel"
	"github.com/chronosdb/chronosdb/kafkaproto/quota"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/batchorder"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Options configures a Service. Replicas, Groups, Transactions and Shares are required.
type Options struct {
	Replicas     Replicas
	Groups       Groups
	Transactions Transactions
	Shares       Shares
	// Cluster is nil on a single node.
	Cluster Cluster
	// CreateOffsetsTopic creates __consumer_offsets on a single node, unless it exists. It may be nil.
	CreateOffsetsTopic func() error
	// Listeners are the listeners of this broker. There is at least one.
	Listeners []Listener
	// Stalls reports whether the node's disk is stalled. It may be nil.
	Stalls *vfs.StallTimer
	// AutoCreate lets Metadata requests create unknown topics.
	AutoCreate bool
	// BrokerConfigs are reported by DescribeConfigs in addition to this package's built-in configs.
	BrokerConfigs []BrokerConfig
	Clock         clock.Clock
	Logger        *zap.Logger
	// LogLevels are the configs of the resource BROKER_LOGGER. With nil, the resource is refused.
	LogLevels *loglevel.Levels
	// ClientLog receives every rejected request. nil disables this logging.
	ClientLog *clientlog.Log
	// FetchBytesMax limits the records in a Fetch or ShareFetch response; 0 means the default.
	FetchBytesMax int32
	// FetchSessionSlots limits the number of fetch sessions; 0 means the default.
	FetchSessionSlots int
	// Authorizer checks the permissions of clients. nil allows everything.
	Authorizer *authz.Authorizer
	// Quotas tracks the usage of quotas. The default is a Meter of the service's own.
	Quotas *quota.Meter
	// AdminUser is the name of the user that --admin-password-file defines, or empty.
	AdminUser string
	// Authenticator checks credentials. It is required if a listener uses SASL.
	Authenticator *auth.Authenticator
	// MaxReauth limits the lifetime of a SASL session; 0 means no limit.
	MaxReauth time.Duration
}

// Service handles Kafka requests. It is safe for concurrent use by many connections.
type Service struct {
	o    Options
	log  *zap.Logger
	rows map[int16]row                    // by API key; constant
	list []row                            // in table order; constant
	keys []kmsg.ApiVersionsResponseApiKey // list in ApiVersions form; constant

	sessions  *fetchSessions
	shortages shortages
	quotas    *quota.Meter

	lastReassignments atomic.Pointer[imageReassignments] // a cache; see reassignments
	readvertised      atomic.Pointer[Listener]           // replaces the first listener; see Advertise
}

// FetchSessions returns the stats of the fetch session cache.
func (s *Service) FetchSessions() FetchSessionStats { return s.sessions.stats() }

// NewService returns a Service that uses the lower layers given in o.
func NewService(o Options) (*Service, error) {
	if o.Replicas == nil || o.Groups == nil || o.Transactions == nil || o.Shares == nil {
		return nil, fmt.Errorf("api: Replicas, Groups, Transactions and Shares must all be set")
	}
	if len(o.Listeners) == 0 {
		return nil, fmt.Errorf("api: Listeners is empty")
	}
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	if o.FetchBytesMax <= 0 {
		o.FetchBytesMax = FetchBytesMaxDefault
	}
	if o.FetchSessionSlots <= 0 {
		o.FetchSessionSlots = FetchSessionSlots
	}
	s := &Service{
		o: o, log: o.Logger.Named("api"), list: table(),
		quotas: cmp.Or(o.Quotas, quota.NewMeter(o.Clock)),
	}
	s.sessions = newFetchSessions(o.FetchSessionSlots, fetchSessionPartitionsMax)
	s.rows = make(map[int16]row, len(s.list))
	for _, r := range s.list {
		s.rows[r.key] = r
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey, k.MinVersion, k.MaxVersion = r.key, r.min, r.max
		s.keys = append(s.keys, k)
	}
	return s, nil
}

// Session is the state of one connection. The connection's reader goroutine owns it.
type Session struct {
	// Decode is called before a request is decoded, to reserve the bytes that the decoded form needs
	// in addition to the frame. An error closes the connection. If Decode is nil, nothing is reserved.
	Decode func(frameBytes int, bytes int64) error
	// Client holds the principal, address and listener of the connection.
	Client audit.Client
	// Listener is the index in Options.Listeners of the listener that accepted the connection. It
	// never changes, so replies may read it.
	Listener int

	origin     *Origin
	order      *batchorder.Order
	clientHost string
	login      login
	resets     resetLines
	isDirect   bool // the session has no connection; see Service.Do
	// library and countsFromNoOffset follow from the client software that ApiVersions has named.
	library            batchorder.Client
	countsFromNoOffset bool
	hasHiddenOffsets   atomic.Bool // see noticeHiddenOffsets
	isolation          isolationState
	holder             dispatch.Holder // the share session that the connection has used last
}

// IsWorking reports whether the client holds jobs that closing the connection would take from it.
// Only the goroutine that starts the requests may call it.
func (s *Session) IsWorking() bool { return s.holder.HasKeptLocks() }

// NewSession returns the state for a new connection from clientHost.
func NewSession(clientHost string) *Session {
	addr, _ := netip.ParseAddr(clientHost) // Without an address, only ACLs for all hosts match.
	return &Session{
		Client: audit.Client{Principal: acl.Anonymous, Addr: addr},
		origin: NewOrigin(), order: newOrder(), clientHost: clientHost,
	}
}

// Drain waits until the batches of the connection's earlier requests are appended or rejected.
func (s *Session) Drain() { s.origin.Drain() }

// call is the context of one request: its header and its connection.
type call struct {
	s       *Service
	ctx     context.Context // cancelled when the connection closes
	session *Session
	// client is a copy of Session.Client, because replies run on the writer goroutine.
	client audit.Client
	Header
}

// Response is the possibly incomplete response to one request: a Reply and the data for the
// response header. The zero value sends nothing.
type Response struct {
	Header
	reply Reply
	// tagged is true if the response header ends with a tagged field section.
	tagged bool
	// headerless is true for a SASL message that follows SaslHandshake version 0.
	headerless bool
	// throttle is the throttle time that the request incurred.
	throttle time.Duration
}

// Silent reports whether no response is to be sent, as for a produce request with acks=0.
func (a Response) Silent() bool { return a.reply == nil }

// Ready reports whether AppendTo would return without blocking.
func (a Response) Ready() bool { return a.reply.Ready() }

// Held returns how many bytes of request memory the response retains until it is written. A
// negative value means the whole frame and everything decoded from it.
func (a Response) Held() int64 {
	if a.reply == nil {
		return 0
	}
	return a.reply.Held()
}

// ChangesTopics reports whether AppendTo may create, alter or delete topics. If so, the connection
// must not start its next request until AppendTo returns, because that request may depend on the
// change.
func (a Response) ChangesTopics() bool {
	_, ok := a.reply.(topicChange)
	return ok
}

// AppendTo waits for the response and appends it to dst, without the length prefix.
func (a Response) AppendTo(w *Waiter, dst []byte) ([]byte, error) {
	if a.headerless {
		return a.reply.AppendBody(w, dst)
	}
	c := uint32(a.CorrelationID)
	dst = append(dst, byte(c>>24), byte(c>>16), byte(c>>8), byte(c))
	if a.tagged {
		dst = append(dst, 0)
	}
	w.Throttle(a.throttle)
	return a.reply.AppendBody(w, dst)
}

// Start decodes a request and runs its first stage (see the package comment). frame excludes the
// length prefix and has at least HeaderBytesMin bytes. ctx is the connection's context. The caller
// may reuse frame once Start returns, unless the response's Held is negative.
//
// After an error, the caller must respond to the earlier requests and then close the connection.
// Start returns ErrMalformed for an undecodable request, and ErrRefused for an unsupported API or
// version or a failed produce request with acks=0. It returns a LoginError if the client must
// authenticate first. After a response, the caller must check Session.LoginError.
func (s *Service) Start(ctx context.Context, session *Session, frame []byte) (Response, error) {
	if session.ExpectsBareToken() {
		return s.startBareToken(ctx, session, frame)
	}
	h := parsePrefix(frame)
	if err := s.checkLogin(session, h.Key); err != nil {
		if session.login.exchange == nil { // Otherwise the frame may be a password without a header.
			_, _ = h.parseRest(frame, false)
		}
		return Response{Header: h}, err
	}
	r, known := s.rows[h.Key]
	if known && h.Key == apiVersionsKey && (h.Version < 0 || h.Version > r.max) {
		// The body of an unknown ApiVersions version cannot be decoded, but KIP-511 requires a response.
		return Response{Header: h, reply: ready{Response: s.unsupportedApiVersions()}}, nil
	}
	if !known || h.Version < r.servedFrom() || h.Version > r.max {
		_, _ = h.parseRest(frame, false) // The client ID is at the same position in every request.
		return Response{Header: h}, fmt.Errorf("%w: %s version %d", ErrRefused, nameOf(h.Key), h.Version)
	}
	request := kmsg.RequestForKey(h.Key)
	request.SetVersion(h.Version)
	body, err := h.parseRest(frame, request.IsFlexible())
	if err == nil {
		err = r.decode(request, body, session, len(frame))
	}
	if err == nil {
		err = s.checkIsolation(session, request)
	}
	if err != nil {
		return Response{Header: h}, err
	}
	c := &call{s: s, ctx: ctx, session: session, client: session.Client, Header: h}
	c.client.ClientID, c.client.API = h.ClientID, r.name
	if !mayPipeline(request) {
		session.Drain()
	}
	reply, err := s.dispatch(r, c, request)
	if err != nil {
		return Response{Header: h}, fmt.Errorf("%s version %d: %w", r.name, h.Version, err)
	}
	return Response{
		Header: h,
		reply:  reply,
		// A response is flexible in the same versions as its request. The ApiVersions header is the
		// exception, because clients must parse it before they know the supported versions (KIP-511).
		tagged: h.Key != apiVersionsKey && request.IsFlexible(),
	}, nil
}

// decode checks the body of a request and reads it into request, which has its version.
func (r *row) decode(request kmsg.Request, body []byte, session *Session, frameBytes int) error {
	version := request.GetVersion()
	bytes, err := r.checkShape(version, request.IsFlexible(), body)
	if err == nil && session.Decode != nil {
		err = session.Decode(frameBytes, bytes)
	}
	if err != nil {
		return fmt.Errorf("%s version %d: %w", r.name, version, err)
	}
	if err := request.ReadFrom(body); err != nil {
		return malformed("%s version %d: %v", r.name, version, err)
	}
	dedupRequest(request)
	return nil
}

func nameOf(key int16) string {
	if name := kmsg.NameForKey(key); name != "" && name != "Unknown" {
		return name
	}
	return fmt.Sprintf("API key %d", key)
}
