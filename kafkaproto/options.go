package kafkaproto

import (
	"fmt"
	"net"
	"strconv"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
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
	// Listener accepts client connections. The server closes it.
	Listener net.Listener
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
	// Advertised is the "host:port" that clients are told to connect to. Empty means the
	// listener's own address.
	Advertised string
	// MaxRequestBytes bounds a Produce request; all others are bounded by OtherRequestBytesMax.
	MaxRequestBytes int
	// NoAutoCreate disables automatic topic creation.
	NoAutoCreate bool
	// BrokerConfigs are additional entries for this broker's DescribeConfigs response.
	BrokerConfigs []api.BrokerConfig
	// ConnectionsMax limits the open connections. At the limit, a new connection evicts the longest
	// idle one. PerAddressMax limits the connections from one non-loopback address; 0 means unlimited.
	ConnectionsMax, PerAddressMax int
	// RequestMemoryBytes and ResponseMemoryBytes limit the total memory of the requests and of the
	// responses in flight.
	RequestMemoryBytes, ResponseMemoryBytes int64
	// IdleTimeout is the time after which an idle connection is closed.
	IdleTimeout time.Duration
	// Clock is the time source.
	Clock clock.Clock
	// Logger records rejected connections and failures.
	Logger *zap.Logger

	// backend replaces the lower layers in tests.
	backend *api.Options
}

// EnsureDefaults fills every zero field with its default.
func (o *Options) EnsureDefaults() {
	setDefault(&o.MaxRequestBytes, MaxRequestBytesDefault)
	setDefault(&o.ConnectionsMax, ConnectionsMaxDefault)
	setDefault(&o.RequestMemoryBytes, RequestMemoryDefault)
	setDefault(&o.ResponseMemoryBytes, ResponseMemoryDefault)
	setDefault(&o.IdleTimeout, idleTimeoutDefault)
	if o.Clock == nil {
		o.Clock = clock.Real()
	}
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	if o.Advertised == "" && o.Listener != nil {
		o.Advertised = o.Listener.Addr().String()
	}
}

// Validate returns an error that names an invalid option and its allowed values.
func (o *Options) Validate() error {
	if o.Listener == nil {
		return fmt.Errorf("kafkaproto: Listener is nil; it must be open")
	}
	if o.backend == nil &&
		(o.Replicas == nil || o.Groups == nil || o.Transactions == nil || o.Shares == nil) {
		return fmt.Errorf("kafkaproto: Replicas, Groups, Transactions and Shares must all be set")
	}
	if o.MaxRequestBytes < api.HeaderBytesMin || o.MaxRequestBytes > maxRequestBytesMax {
		return fmt.Errorf("kafkaproto: max-request-bytes is %d; use 0 for the default of %d, or up to %d",
			o.MaxRequestBytes, MaxRequestBytesDefault, maxRequestBytesMax)
	}
	if o.ResponseMemoryBytes < api.FetchBytesMax {
		return fmt.Errorf("kafkaproto: ResponseMemoryBytes is %d; a single response may need %d",
			o.ResponseMemoryBytes, api.FetchBytesMax)
	}
	for _, f := range []struct {
		name  string
		value int64
	}{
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
	_, _, err := o.advertised()
	return err
}

// maxRequestBytesMax is the upper limit of MaxRequestBytes. It equals Kafka's default
// socket.request.max.bytes.
const maxRequestBytesMax = 100 << 20

// advertised splits the advertised address.
func (o *Options) advertised() (host string, port int32, err error) {
	host, text, err := net.SplitHostPort(o.Advertised)
	if err != nil {
		return "", 0, fmt.Errorf("kafkaproto: advertised address %q is not host:port: %w",
			o.Advertised, err)
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil || n == 0 {
		return "", 0, fmt.Errorf("kafkaproto: advertised address %q has no port from 1 to 65535",
			o.Advertised)
	}
	return host, int32(n), nil
}

// apiOptions returns the options for api.NewService.
func (o *Options) apiOptions() (api.Options, error) {
	host, port, err := o.advertised()
	if err != nil {
		return api.Options{}, err
	}
	a := api.Options{}
	if o.backend != nil {
		a = *o.backend
	} else {
		a.Replicas = api.ReplicasOf(o.Replicas)
		a.Cluster = api.ClusterOf(o.Replicas, o.FindCoordinator, o.AwaitsShards)
		a.Stalls = o.Replicas.StallTimer()
		a.Groups, a.Transactions, a.Shares = o.Groups, o.Transactions, o.Shares
	}
	a.AdvertisedHost, a.AdvertisedPort = host, port
	a.CreateOffsetsTopic = o.CreateOffsetsTopic
	a.AutoCreate = !o.NoAutoCreate
	a.BrokerConfigs = o.BrokerConfigs
	a.Clock, a.Logger = o.Clock, o.Logger
	return a, nil
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}
