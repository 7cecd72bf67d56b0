package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/access"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpserver"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/logqueue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinators"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/kafkaproto/loglevel"
	"github.com/chronosdb/chronosdb/kafkaproto/peer"
	"github.com/chronosdb/chronosdb/kafkaproto/quota"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

// DrainTimeout is how long Close waits for requests in flight. The client of a request that takes
// longer sees a closed connection and retries.
const DrainTimeout = 5 * time.Second

// Options configures a Server. Only Config is required.
type Options struct {
	// Config holds the settings of chronos serve. Begin with config.Default.
	Config config.Config
	// Logger receives the server's log. The default discards it.
	Logger *zap.Logger
	// LogLevels are the levels that filter Logger. If they are set, clients can change them.
	LogLevels *loglevel.Levels
	// LogQueue is the queue before Logger's output, for health and metrics. Close releases it.
	LogQueue *logqueue.Queue
	// Banner receives the start-up text with the server's addresses. The default discards it.
	Banner io.Writer
	// Version identifies the build in the banner and in the log.
	Version string
	// Budgets divides the memory, and is set by FitInto. The default suits 1 GiB or more.
	Budgets process.Budgets

	// Clock drives storage, schedules, coordinators and the cluster. The default is the system clock.
	// Client connections and health checks always use the system clock.
	Clock clock.Clock
	// BootID identifies the machine boot from which Clock counts elapsed time. The default is the
	// operating system's boot ID.
	BootID string
	// FS holds the data directory. The default is the operating system's file system, which health
	// checks query for free disk space in any case.
	FS vfs.FS

	// A listener that is set replaces the corresponding listen address in Config. The server closes
	// the listeners, even if Start fails. PeerListener makes the server a broker of a cluster.
	KafkaListener, HTTPListener, PeerListener net.Listener

	// OnFailure is called at most once, when a write or fsync has failed or the cluster has rejected
	// this broker. The server acknowledges no more writes, so the caller should exit or close it.
	// OnFailure runs on a goroutine of the server and must not wait for Close.
	OnFailure func(error)

	// Tests set these fields.
	tuneStorage func(*replication.Options)
	peerNetwork cluster.Network
}

// Server is a running single node or broker. Its methods are safe for concurrent use.
type Server struct {
	o         Options
	config    *config.Config // points to o.Config
	logger    *zap.Logger
	clock     clock.Clock // for client connections and health checks
	closeOnce func() error
	health    *health.Probes
	registry  *prometheus.Registry
	identity  atomic.Pointer[string] // nil until publishHTTP has run
	dev       *devMode               // nil without Config.Dev

	access       *access.Control
	stopReloads  func() // nil without security settings
	peerTLS      *peer.Certificates
	endpoints    []endpoint
	gate         *httpauth.Gate
	api          *httpapi.API
	web          *httpserver.Server
	monitoring   *httpserver.Server // nil without --metrics-addr
	peers        *peer.Network      // nil on a single node, like broker
	broker       *cluster.Broker
	replicas     *replication.Manager
	quotas       *quota.Meter
	memory       *memory.Account // shared by both coordinators
	coordinators *coordinators.Coordinators
	shares       *jobs.Service
	workers      *pull.Node
	kafka        *kafkaproto.Server
	watcher      *health.Watcher
	overview     *overview.Node
	refused      struct{ space, fds growthTracker } // used only by collectHealth
	backlog      backlogTracker                     // used only by collectHealth
	remoteReads  growthTracker                      // used only by collectHealth
	droppedLines growthTracker                      // used only by collectHealth
	stopTicking  func()                             // stops the stall timer; nil on a broker
	served       chan struct{}                      // closed when kafka.Serve has returned
	serveErr     error                              // set before served is closed
	sparesInodes bool                               // the data is on a real disk, to stay
}

// newServer applies the defaults and returns a server that has nothing open yet.
func newServer(o Options) *Server {
	sparesInodes := o.FS == nil && !o.Config.Dev
	o.Clock, o.FS = cmp.Or(o.Clock, clock.Real()), cmp.Or(o.FS, vfs.OS())
	o.BootID, o.Banner = cmp.Or(o.BootID, process.BootID()), cmp.Or(o.Banner, io.Discard)
	logger := cmp.Or(o.Logger, zap.NewNop())
	s := &Server{
		o: o, logger: logger, clock: clock.Real(),
		health: health.NewProbes(), registry: prometheus.NewRegistry(),
		quotas: quota.NewMeter(clock.Real()), sparesInodes: sparesInodes,
	}
	s.config, s.closeOnce = &s.o.Config, sync.OnceValue(s.close)
	if s.config.Dev {
		s.enableDev()
	}
	for addr, listener := range s.givenListeners() {
		*addr = listener.Addr().String()
	}
	return s
}

// givenListeners returns the listeners in Options, keyed by the setting that each one replaces.
func (s *Server) givenListeners() map[*string]net.Listener {
	all := map[*string]net.Listener{
		&s.config.KafkaAddr: s.o.KafkaListener, &s.config.HTTPAddr: s.o.HTTPListener,
		&s.config.Cluster.PeerAddr: s.o.PeerListener,
	}
	maps.DeleteFunc(all, func(_ *string, l net.Listener) bool { return l == nil })
	return all
}

// listen returns the given listener, or listens on addr if there is none.
func listen(given net.Listener, addr string) (net.Listener, error) {
	if given != nil {
		return given, nil
	}
	return net.Listen("tcp", addr)
}

// Start recovers the data directory and returns once the server accepts clients. A broker first
// waits for a quorum, so the brokers of a cluster must be started concurrently.
//
// ctx applies only to the start. If it is cancelled, Start closes what it has opened and returns
// context.Canceled, or the error from closing if there is one.
func Start(ctx context.Context, o Options) (*Server, error) {
	s := newServer(o)
	if err := s.open(ctx); errors.Is(err, context.Canceled) {
		return nil, cmp.Or(s.Close(), context.Canceled)
	} else if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// KafkaAddr returns the address of the server's first listener for Kafka clients.
func (s *Server) KafkaAddr() net.Addr { return s.kafka.Addr() }

// HTTPAddr returns the address of /health, /metrics and /v1.
func (s *Server) HTTPAddr() net.Addr { return s.web.Addr() }

// IsReady reports whether /health/ready passes. It does not block.
func (s *Server) IsReady() bool { return s.health.IsReady() }

// AwaitCoordinators waits up to a minute for groups and transactions to load, and reports whether
// they have. Until then, their requests fail with an error that Kafka clients retry.
func (s *Server) AwaitCoordinators(ctx context.Context) bool {
	return s.coordinators.AwaitLoaded(ctx)
}

// Done is closed when the server stops accepting Kafka clients, either during Close or because the
// listener has failed. Close returns the listener's error.
func (s *Server) Done() <-chan struct{} { return s.served }

// Close drains requests for up to DrainTimeout and shuts the server down. Further calls return the
// same result.
func (s *Server) Close() error { return s.closeOnce() }

// open starts the components in dependency order.
func (s *Server) open(ctx context.Context) error {
	if err := s.config.Check(); err != nil {
		return err
	}
	began := s.clock.Now()
	s.warnOfMemory()
	if err := s.createDevDir(); err != nil {
		return err
	}
	if err := s.openAccess(); err != nil {
		return err
	}
	if err := s.openWeb(); err != nil {
		return err
	}
	if err := s.openPeers(); err != nil {
		return err
	}
	if err := s.openStorage(ctx); err != nil {
		return err
	}
	if s.broker != nil {
		s.gate.JoinCluster(s.broker)
		s.api.OpenEarly(s.replicas)
	}
	if err := s.awaitCluster(ctx); err != nil {
		return err
	}
	s.gate.UseClusterID(s.replicas.ClusterID())
	s.openShares()
	if s.config.FsyncMode == log.Periodic.String() {
		s.coordinators.AbortOrphans(ctx)
	}
	if ctx.Err() != nil { // cancelled during a long recovery
		return ctx.Err()
	}
	if err := s.openFrontend(); err != nil {
		return err
	}
	s.announce(s.clock.Now().Sub(began))
	return nil
}

// openAccess loads the certificates and the admin password, and starts to reload them. It runs
// before any port is opened.
func (s *Server) openAccess() (err error) {
	s.peerTLS, err = s.config.Cluster.LoadTLS(s.clock.Now())
	if err != nil {
		return err
	}
	s.peerTLS.KeepHost(hostOf(s.config.AdvertisedPeerAddr()))
	s.access, err = access.Open(access.Options{
		Config: s.config, PeerCAs: s.peerTLS.Authorities, PeerChain: s.peerTLS.Chain,
		TLSHosts: tlsHostsOf(s.config), Clock: s.clock, Logger: s.logger,
	})
	if err == nil && s.config.UsesSecurity() {
		s.peerTLS.ExcludeClients(s.access.TLS)
		s.stopReloads = s.repeat(access.ReloadInterval, s.access.Reload)
	}
	return err
}

// repeat calls job after each interval, until stop is called.
func (s *Server) repeat(interval time.Duration, job func()) (stop func()) {
	tasks, timer := task.NewGroup(), s.clock.NewTimer(interval)
	// stop ends this goroutine and waits for it.
	tasks.Go(func() {
		defer timer.Stop()
		for {
			select {
			case <-tasks.Done():
				return
			case <-timer.C():
				job()
				timer.Reset(interval)
			}
		}
	})
	return tasks.Stop
}

// openWeb starts the HTTP server. It runs before storage is opened, so that /health can report the
// progress of recovery.
func (s *Server) openWeb() error {
	s.registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	listener, err := listen(s.o.HTTPListener, s.config.HTTPAddr)
	if err != nil {
		// A second server on the same data directory fails on the port before it reaches the directory
		// lock. Report the lock, which is the more useful error.
		if held := s.checkDataDirLock(); held != nil {
			return held
		}
		return fmt.Errorf("%w; choose another address with --http-addr", err)
	}
	s.gate = s.access.NewGate()
	api := httpapi.Options{
		Gate: s.gate, AllowRemoteWrites: s.config.HTTPRemoteWrites, Logger: s.logger.Named("api"),
		ClientLog:  clientlog.New(s.logger.Named("clients"), clock.Real()),
		LocalReads: !s.config.AllowsRemoteReads(listener.Addr()),
	}
	if s.config.Dev {
		api.DevClock, api.DevAdvertise = s, s.advertise
	}
	s.api = httpapi.New(api)
	web := httpserver.Options{
		Gate: s.gate, TLS: s.access.HTTPS(), Certificates: s.access.TLS,
		Health: s.health, Metrics: s.registry, API: http.HandlerFunc(s.serveAPI),
		ConnectionsMax: httpserver.ConnectionsFor(s.config.HTTPConnections) +
			httpserver.WorkersFor(s.config.HTTPWorkers),
		Logger: s.logger.Named("http"),
	}
	s.web = httpserver.Start(listener, web)
	return s.openMonitoring(web)
}

// checkDataDirLock returns an error that names the process that has locked the data directory. It
// returns nil if the directory is not locked or the process cannot be identified.
func (s *Server) checkDataDirLock() error {
	dir := s.config.DataDir
	if _, err := s.o.FS.Stat(filepath.Join(dir, "LOCK")); err != nil {
		return nil // There is no lock file, and this check must not create one.
	}
	lock, err := vfs.LockDir(s.o.FS, dir, vfs.Holder{Pid: os.Getpid(), Started: s.clock.Now()})
	if errors.As(err, new(*vfs.HeldError)) {
		return s.dataDirError(err)
	}
	if err == nil {
		_ = lock.Close()
	}
	return nil
}

func (s *Server) dataDirError(err error) error {
	if vfs.IsNoSpace(err) {
		err = process.ExplainInodes(s.config.DataDir, err)
	}
	return fmt.Errorf("data directory %s: %w", s.config.DataDir, adviseOwner(err, s.config.DataDir))
}

// openStorage recovers the data directory and opens the coordinators.
func (s *Server) openStorage(ctx context.Context) error {
	s.health.NotReady("recovering")
	if s.broker != nil {
		s.health.NotReady("recovering, or looking for the cluster")
	}
	mode, err := log.ParseMode(s.config.FsyncMode)
	if err != nil {
		return err
	}
	o := replication.Options{
		ServesQueues:             true,
		Broker:                   s.broker,
		DataDir:                  s.config.DataDir,
		AcceptLoss:               s.config.Cluster.AcceptLoss,
		NodeID:                   int32(s.config.NodeID),
		FS:                       s.o.FS,
		Clock:                    s.o.Clock,
		FsyncMode:                mode,
		FsyncInterval:            s.config.FsyncInterval,
		SegmentBytes:             s.config.SegmentBytes,
		JournalBytes:             s.config.JournalBytes,
		DiskReserve:              replication.DiskReserveAuto,
		TickMs:                   int(s.config.TickMs),
		WheelSize:                int(s.config.WheelSize),
		MaxClockJump:             s.config.MaxClockJump,
		MaxDowntime:              s.config.MaxDowntime,
		BootID:                   s.o.BootID,
		DedupTTL:                 s.config.DedupTTL,
		ProducerIDExpiration:     s.config.Producers.IDExpiration,
		TopicDefaults:            s.config.TopicConfigs(),
		NumPartitions:            int32(s.config.NumPartitions),
		PartitionsMax:            int(s.config.MaxPartitions),
		IsSuperUser:              s.access.Authorizer.IsSuperUser,
		ChargeRun:                s.quotas.ChargeRun,
		GroupLimits:              s.config.Consumer.Limits(),
		ShareLimits:              s.config.Share.Limits(),
		RetentionInterval:        s.config.RetentionCheck,
		CacheBytes:               s.config.CacheMemory,
		CacheRoom:                process.CacheRoom(),
		CompactionInterval:       s.config.CompactionCheck,
		CompactionMapBytes:       s.config.CompactionMemory,
		CompactionBytesPerSecond: s.config.CompactionRate,

		ScrubInterval:       s.config.ScrubInterval,
		ScrubBytesPerSecond: s.config.ScrubRate,
		Remote:              s.config.RemoteOptions(),

		Logger:         s.logger.Named("replication"),
		OnFailure:      s.storageFailed,
		OnOpenProgress: s.recovering,
	}
	s.budgetStorage(&o)
	if s.o.tuneStorage != nil {
		s.o.tuneStorage(&o)
	}
	if s.sparesInodes {
		process.ReleaseSpareInodes(o.DataDir)
	}
	s.replicas, err = replication.OpenContext(ctx, o)
	if err != nil {
		return s.dataDirError(err)
	}
	if s.sparesInodes {
		process.KeepSpareInodes(o.DataDir)
	}
	return s.openCoordinators()
}

// openCoordinators starts to load groups and transactions. Clients get a retriable error until
// loading has finished.
func (s *Server) openCoordinators() (err error) {
	s.health.NotReady("recovering: consumer groups and transactions")
	s.memory = memory.NewAccount(s.config.Groups.Memory, s.logger.Named("groups"))
	s.memory.LimitUsers(s.memoryLimitOf)
	o := s.config.GroupOptions()
	o.ConsumerOf, o.ShareOf, o.Memory = s.consumerOptions, s.shareOptions, s.memory
	s.coordinators, err = coordinators.Open(s.replicas, o, s.config.TransactionOptions(), s.o.Clock,
		s.logger)
	return err
}

// consumerOptions returns the settings of a consumer group, or nil if the group has no config
// overrides.
func (s *Server) consumerOptions(groupID string) *consumer.Options {
	if s.replicas.Image().Group(groupID) == nil {
		return nil
	}
	return s.config.Consumer.OptionsOf(s.replicas.GroupConfig(groupID))
}

// shareOptions returns the membership settings of a share group.
func (s *Server) shareOptions(groupID string) share.Options {
	limits, image := s.config.Share.Limits(), s.replicas.Image()
	return queues.OptionsOf(image.ShareConfig(groupID), &limits, int(s.config.Share.MaxSize))
}

// openShares starts to serve share groups. On a broker it must run after Coordinators.JoinCluster,
// which AwaitsShards depends on.
func (s *Server) openShares() {
	s.shares = jobs.New(queues.Open(queues.Options{
		Replicas: s.replicas, Groups: s.coordinators.Groups, OffsetsTopic: coordinators.OffsetsTopic,
		Coordinator:  func(group string) (int32, error) { return s.coordinators.Find(group, false) },
		AwaitsShards: func() bool { return s.coordinators.AwaitsShards(false) },
		Limits:       s.config.Share.Limits(), SessionsMax: int(s.config.Share.MaxSessions),
		CreatesTopics: s.config.Share.CreateDeadLetters, Logger: s.logger.Named("shares"),
		DedupTTL: s.config.DedupTTL, ChargeLetters: s.chargeLetters,
		MayRead: s.access.Authorizer.MayAlwaysRead,
	}))
}

// recovering publishes the progress of recovery on /health.
func (s *Server) recovering(p replication.OpenProgress) {
	s.health.NotReady("recovering: " + p.String())
}

// storageFailed adds the data directory and the remedy to a fatal error, and reports it.
func (s *Server) storageFailed(err error) {
	s.health.NotReady("failed: " + err.Error())
	switch {
	case s.dev != nil:
		err = errors.Join(err, s.removeDevDir()) // OnFailure may end the process.
	case errors.Is(err, vfs.ErrRemoved):
		err = fmt.Errorf("%w; stop that program, and put the files back or restore a backup: "+
			"a single node starts empty in an empty directory, and a broker copies from the others", err)
	case !errors.Is(err, cluster.ErrRefused):
		err = fmt.Errorf("%w; check the disk, then start again: acknowledged writes will be recovered",
			err)
	}
	if s.o.OnFailure != nil {
		s.o.OnFailure(s.dataDirError(err))
	}
}

// openFrontend starts the Kafka listeners. It runs last, so that during a long recovery clients get
// a refused connection and retry instead of waiting for a response.
func (s *Server) openFrontend() error {
	s.openWorkers()
	if err := s.access.UseMetadata(s.replicas.Image); err != nil {
		return err
	}
	listeners, err := s.listenForClients()
	if err != nil {
		return err
	}
	s.kafka, err = kafkaproto.NewServer(kafkaproto.Options{
		Listeners:          listeners,
		TLS:                s.access.TLS,
		Authenticator:      s.access.Authenticator,
		Authorizer:         s.access.Authorizer,
		Audit:              s.access.Audit,
		Quotas:             s.quotas,
		AdminUser:          s.config.Security.AdminUser(),
		MaxReauth:          s.config.Security.MaxReauth,
		Replicas:           s.replicas,
		Groups:             s.coordinators.Groups,
		Transactions:       s.coordinators.Transactions,
		Shares:             s.shares,
		CreateOffsetsTopic: s.coordinators.CreateOffsetsTopic,
		FindCoordinator:    s.coordinators.Find,
		AwaitsShards:       s.coordinators.AwaitsShards,
		MaxRequestBytes:    int(s.config.MaxRequestBytes),
		FetchBytesMax:      int32(s.config.FetchBytes),
		IdleTimeout:        s.config.MaxIdle,
		ConnectionsMax:     int(s.config.MaxConnections),
		PerAddressMax:      int(s.config.MaxPerAddress),
		NoAutoCreate:       !s.config.AutoCreateTopics,
		BrokerConfigs:      append(s.config.BrokerConfigs(), s.publishHTTP()),
		Clock:              s.clock,
		Logger:             s.logger,
		LogLevels:          s.o.LogLevels,

		RequestMemoryBytes: s.o.Budgets.Requests, ResponseMemoryBytes: s.o.Budgets.Responses,
	})
	if err != nil {
		closeListeners(listeners)
		return err
	}
	if s.broker == nil {
		s.stopTicking = s.repeat(stallTick, func() { s.replicas.StallTimer().Tick(stallTick) })
	}
	s.watcher = s.startWatcher()
	s.openOverview()
	s.registry.MustRegister(newExporter(s))
	s.served = make(chan struct{})
	// close stops this goroutine through Drain and waits for it.
	go func() {
		defer close(s.served)
		if err := s.kafka.Serve(); err != nil {
			s.serveErr = fmt.Errorf("clients can no longer connect: %w", err)
		}
	}()
	backends := s.openBackends()
	if s.broker != nil {
		s.broker.Serve()
	}
	s.api.Open(backends)
	s.health.UnreadyWhile(s.unready)
	s.health.IsolatedWhile(s.isolation)
	s.health.OutOfSyncWhile(s.outOfSync)
	s.health.Ready(s.watcher)
	return nil
}

// announce prints the banner and logs that the server is serving.
func (s *Server) announce(took time.Duration) {
	b := banner{
		config: s.config, kafka: s.endpoints, web: s.web.Addr(), tls: s.access.TLS, version: s.o.Version,
		monitoring: s.monitoring,
	}
	b.print(s.o.Banner)
	s.logger.Info("serving",
		zap.String("version", s.o.Version), zap.String("data_dir", s.config.DataDir),
		zap.String("kafka_addr", s.KafkaAddr().String()), zap.String("http_addr", b.web.String()),
		zap.String("advertised_addr", s.endpoints[0].advertised()),
		zap.String("cluster_id", s.replicas.ClusterID()),
		zap.String("fsync_mode", s.config.FsyncMode), zap.Duration("took", took))
	for _, warning := range b.warnings() {
		s.logger.Warn(warning)
	}
}

// close closes the open components in reverse dependency order, so that none is used after it has
// been closed.
func (s *Server) close() error {
	s.health.NotReady("draining")
	s.o.LogQueue.Release()
	if s.workers != nil {
		s.workers.Close()
	}
	if s.api != nil {
		s.api.Close()
	}
	if s.dev != nil {
		s.dev.stop(errStopped)
	}
	if s.shares != nil {
		s.shares.PrepareShutdown()
	}
	if s.broker != nil && s.broker.Leave(context.Background()) && s.kafka != nil {
		s.kafka.Linger(context.Background())
	}
	if s.watcher != nil {
		s.overview.Close()
		s.watcher.Close()
	}
	if s.stopTicking != nil {
		s.stopTicking()
	}
	var errs []error
	if s.kafka != nil {
		ctx, cancel := context.WithTimeout(context.Background(), DrainTimeout)
		if err := s.kafka.Drain(ctx); err != nil {
			s.logger.Warn("drain timeout: some requests got no response before shutdown", zap.Error(err))
		}
		cancel()
		<-s.served
		errs = append(errs, s.serveErr)
	}
	if s.shares != nil {
		s.shares.Close()
	}
	if s.coordinators != nil {
		errs = append(errs, s.coordinators.Close())
	}
	if s.replicas != nil {
		errs = append(errs, s.replicas.Close())
	}
	if s.peers != nil {
		s.peers.Close()
	}
	if s.monitoring != nil {
		s.monitoring.Close()
	}
	if s.web != nil {
		s.web.Close()
	}
	if s.stopReloads != nil {
		s.stopReloads()
	}
	if s.access != nil {
		s.access.Close()
	}
	for _, listener := range s.givenListeners() {
		_ = listener.Close() // It is still open only if the start failed before using it.
	}
	err := errors.Join(append(errs, s.removeDevDir())...)
	if err == nil && s.kafka != nil {
		s.logger.Info("stopped")
	}
	return err
}
