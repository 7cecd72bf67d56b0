package kafkaproto

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/audit"
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/kafkaproto/loglevel"
	"github.com/chronosdb/chronosdb/kafkaproto/quota"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
)

// Defaults of Options.
const (
	// MaxRequestBytesDefault is Kafka's default socket.request.max.bytes. Clients rely on it: a
	// producer for many partitions fills requests up to this size, and retries a rejected one forever.
	MaxRequestBytesDefault = maxRequestBytesMax
	// ConnectionsMaxDefault is more than the clients of a two-core server are expected to open.
	ConnectionsMaxDefault = 20_000
	// RequestMemoryDefault is divided among the pools of requestBudget. A request that is larger than
	// its pool is still served, as an overdraft.
	RequestMemoryDefault  = 208 << 20
	ResponseMemoryDefault = 256 << 20
)

// Options configure a Server. Zero values mean the defaults.
type Options struct {
	// Listeners accept client connections. They share the memory budgets and the connection limits.
	Listeners []Listener
	// TLS holds the certificates. It is required if a listener uses TLS.
	TLS *certs.Store
	// Authenticator checks credentials. It is required unless all listeners are plaintext.
	Authenticator *auth.Authenticator
	// Authorizer checks permissions. nil allows everything.
	Authorizer *authz.Authorizer
	// Quotas tracks the usage of quotas. The default is a Meter of the server's own.
	Quotas *quota.Meter
	// Audit records failed logins. It may be nil.
	Audit *audit.Log
	// MaxReauth limits the lifetime of a SASL session; 0 means no limit.
	MaxReauth time.Duration
	// AdminUser is api.Options.AdminUser.
	AdminUser string
	// Replicas, Groups, Transactions and Shares are the lower layers that serve the requests.
	Replicas     *replication.Manager
	Groups       *groups.Coordinator
	Transactions *txn.Coordinator
	Shares       api.Shares
	// FindCoordinator and AwaitsShards are needed in a cluster.
	FindCoordinator api.FindCoordinator
	AwaitsShards    api.AwaitsShards
	// CreateOffsetsTopic is api.Options.CreateOffsetsTopic.
	CreateOffsetsTopic func() error
	// MaxRequestBytes bounds a Produce request. A group request is also bounded by
	// GroupRequestBytesMax, and all others only by OtherRequestBytesMax.
	MaxRequestBytes int
	// FetchBytesMax is api.Options.FetchBytesMax.
	FetchBytesMax int32
	// NoAutoCreate disables automatic topic creation.
	NoAutoCreate bool
	// BrokerConfigs are additional entries for this broker's DescribeConfigs response.
	BrokerConfigs []api.BrokerConfig
	// ConnectionsMax limits the open connections. At the limit, a new connection evicts the longest
	// idle one. PerAddressMax limits the connections from one non-loopback address; 0 means unlimited.
	ConnectionsMax, PerAddressMax int
	// RequestMemoryBytes and ResponseMemoryBytes limit the total memory of the requests and of the
	// responses in flight. Less memory delays requests and shortens fetches, but refuses nothing.
	RequestMemoryBytes, ResponseMemoryBytes int64
	// IdleTimeout is the time after which an idle connection is closed.
	IdleTimeout time.Duration
	// Clock is the time source.
	Clock clock.Clock
	// Logger records rejected connections and failures.
	Logger *zap.Logger
	// LogLevels is api.Options.LogLevels.
	LogLevels *loglevel.Levels

	// backend replaces the lower layers in tests.
	backend *api.Options
}

// EnsureDefaults fills every zero field with its default.
func (o *Options) EnsureDefaults() {
	o.MaxRequestBytes = cmp.Or(o.MaxRequestBytes, MaxRequestBytesDefault)
	o.FetchBytesMax = cmp.Or(o.FetchBytesMax, api.FetchBytesMaxDefault)
	o.ConnectionsMax = cmp.Or(o.ConnectionsMax, ConnectionsMaxDefault)
	o.RequestMemoryBytes = cmp.Or(o.RequestMemoryBytes, RequestMemoryDefault)
	o.ResponseMemoryBytes = cmp.Or(o.ResponseMemoryBytes, ResponseMemoryDefault)
	o.IdleTimeout = cmp.Or(o.IdleTimeout, IdleTimeoutDefault)
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	o.Listeners = slices.Clone(o.Listeners)
	for i := range o.Listeners {
		o.Listeners[i].ensureDefaults()
	}
}

// Validate returns an error that names an invalid option and its allowed values.
func (o *Options) Validate() error {
	if len(o.Listeners) == 0 {
		return fmt.Errorf("kafkaproto: Listeners is empty; at least one must be open")
	}
	for i, l := range o.Listeners {
		if err := l.validate(o); err != nil {
			return err
		}
		if slices.ContainsFunc(o.Listeners[:i], func(e Listener) bool { return e.Name == l.Name }) {
			return fmt.Errorf("kafkaproto: two listeners are named %q; rename one", l.Name)
		}
	}
	if o.MaxReauth < 0 {
		return fmt.Errorf("kafkaproto: MaxReauth is %v; use 0 or a positive value", o.MaxReauth)
	}
	if o.backend == nil &&
		(o.Replicas == nil || o.Groups == nil || o.Transactions == nil || o.Shares == nil) {
		return fmt.Errorf("kafkaproto: Replicas, Groups, Transactions and Shares must all be set")
	}
	if o.MaxRequestBytes < api.HeaderBytesMin || o.MaxRequestBytes > maxRequestBytesMax {
		return fmt.Errorf("kafkaproto: max-request-bytes is %d; use 0 for the default of %d, or up to %d",
			o.MaxRequestBytes, MaxRequestBytesDefault, maxRequestBytesMax)
	}
	if o.ResponseMemoryBytes < api.FetchChunkBytes {
		return fmt.Errorf("kafkaproto: ResponseMemoryBytes is %d; use at least %d",
			o.ResponseMemoryBytes, api.FetchChunkBytes)
	}
	for _, f := range []struct {
		name  string
		value int64
	}{
		{"FetchBytesMax", int64(o.FetchBytesMax)},
		{"ConnectionsMax", int64(o.ConnectionsMax)},
		{"PerAddressMax", int64(o.PerAddressMax) + 1},
		{"RequestMemoryBytes", o.RequestMemoryBytes},
		{"IdleTimeout", int64(o.IdleTimeout)},
	} {
		if f.value <= 0 {
			return fmt.Errorf("kafkaproto: %s is %d; use 0 for the default or a positive value",
				f.name, f.value)
		}
	}
	return nil
}

// maxRequestBytesMax is the upper limit of MaxRequestBytes. It equals Kafka's default
// socket.request.max.bytes.
const maxRequestBytesMax = 100 << 20

// apiOptions returns the options for api.NewService.
func (o *Options) apiOptions() (api.Options, error) {
	a := api.Options{}
	if o.backend != nil {
		a = *o.backend
	} else {
		a.Replicas = api.ReplicasOf(o.Replicas)
		a.Cluster = api.ClusterOf(o.Replicas, o.FindCoordinator, o.AwaitsShards)
		a.Stalls = o.Replicas.StallTimer()
		a.Groups, a.Transactions, a.Shares = o.Groups, o.Transactions, o.Shares
	}
	for _, l := range o.Listeners {
		described, err := l.describe()
		if err != nil {
			return api.Options{}, err
		}
		a.Listeners = append(a.Listeners, described)
	}
	a.Authenticator, a.MaxReauth = o.Authenticator, o.MaxReauth
	a.Authorizer, a.AdminUser, a.Quotas = o.Authorizer, o.AdminUser, o.Quotas
	a.CreateOffsetsTopic = o.CreateOffsetsTopic
	a.AutoCreate = !o.NoAutoCreate
	a.BrokerConfigs, a.FetchBytesMax = slices.Clone(o.BrokerConfigs), o.FetchBytesMax
	for i := range a.BrokerConfigs {
		if c := &a.BrokerConfigs[i]; c.Name == "max.connections" {
			c.Value = strconv.Itoa(o.ConnectionsMax) // fitFDLimit may have lowered it.
		}
	}
	a.Clock, a.Logger, a.LogLevels = o.Clock, o.Logger, o.LogLevels
	return a, nil
}
