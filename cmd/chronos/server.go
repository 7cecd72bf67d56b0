package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpserver"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/shares"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/kafkaproto/peer"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

// drainMax is how long requests in work may take after SIGTERM. What is not answered then is given
// up: its client sees a closed connection and tries again elsewhere or later.
const drainMax = 5 * time.Second

// server is what serve has opened so far, in the order of its fields. Only serve's goroutine uses
// it.
type server struct {
	config   config.Config
	logger   *zap.Logger
	clock    clock.Clock // the machine's; what is decided about data goes by replicas.Clock
	boot     string      // the start of the machine, from which on the clock counts
	health   *health.Probes
	registry *prometheus.Registry
	api      *httpapi.API

	web          *httpserver.Server
	peers        *peer.Network // nil on a single node, like broker and mover
	broker       *cluster.Broker
	replicas     *replication.Manager
	stateTopics  struct{ offsets, transactions *stateTopic }
	groups       *groups.Coordinator
	transactions *txn.Coordinator
	memory       *memory.Account // of the two
	mover        *mover
	shares       *shares.Node
	kafka        *kafkaproto.Server
	watcher      *health.Watcher
	refused      struct{ space, handles recent } // for want of them; the watcher's
	stopTicking  func()                          // of the stall timer; nil on a broker
	served       chan error                      // what kafka.Serve returned
}

// newServer returns a server that has nothing open yet.
func newServer(c config.Config, logger *zap.Logger) *server {
	return &server{
		config: c, logger: logger, clock: clock.Real(), boot: process.BootID(),
		health: health.NewProbes(), registry: prometheus.NewRegistry(),
		api: httpapi.New(httpapi.Options{
			AllowRemoteWrites: c.HTTPRemoteWrites, Logger: logger.Named("api"),
		}),
	}
}

// serve opens the floors from the ground up, serves until ctx ends or the listener breaks, and
// closes what it has opened from the top down.
func serve(ctx context.Context, c config.Config, out io.Writer, logger *zap.Logger) (err error) {
	s := newServer(c, logger)
	defer process.StartCeiling(s.clock).Close()
	defer func() { err = errors.Join(err, s.close()) }()
	began := s.clock.Now()
	if err := s.openWeb(); err != nil {
		return err
	}
	if err := s.openPeers(); err != nil {
		return err
	}
	if err := s.openStorage(ctx); errors.Is(err, context.Canceled) {
		return nil // told to stop while it looked for its cluster
	} else if err != nil {
		return err
	}
	if s.broker != nil {
		s.api.OpenEarly(s.replicas)
	}
	s.awaitCluster(ctx)
	s.openShares()
	if s.config.FsyncMode == log.Periodic.String() {
		s.endOrphans(ctx)
	}
	if ctx.Err() != nil { // told to stop during a long recovery
		return nil
	}
	if err := s.openFrontend(); err != nil {
		return err
	}
	s.announce(out, s.clock.Now().Sub(began))
	select {
	case <-ctx.Done():
		logger.Info("stopping: told by a signal")
		return nil
	case err := <-s.served:
		s.served = nil
		return fmt.Errorf("clients can no longer connect to %s: %w", s.kafka.Addr(), err)
	}
}

// openWeb comes first, so that /health can say that the server is recovering.
func (s *server) openWeb() error {
	s.registry.MustRegister(collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	listener, err := net.Listen("tcp", s.config.HTTPAddr)
	if err != nil {
		// A second start on the same data directory meets the first one's port before its lock; the
		// lock is the better answer.
		if held := s.heldBy(); held != nil {
			return held
		}
		return fmt.Errorf("%w; choose another address with --http-addr", err)
	}
	s.web = httpserver.Start(listener, httpserver.Options{
		Health: s.health, Metrics: s.registry, API: s.api, Logger: s.logger.Named("http"),
		ConnectionsMax: httpserver.ConnectionsFor(s.config.HTTPConnections),
	})
	return nil
}

// heldBy says which process has locked the data directory; nil when none has or none can be named.
func (s *server) heldBy() error {
	dir := s.config.DataDir
	if _, err := os.Stat(filepath.Join(dir, "LOCK")); err != nil {
		return nil // nothing to ask, and nothing to create either
	}
	lock, err := vfs.LockDir(vfs.OS(), dir, vfs.Holder{Pid: os.Getpid(), Started: s.clock.Now()})
	var held *vfs.HeldError
	if errors.As(err, &held) {
		return s.dataDirError(err)
	}
	if err == nil {
		_ = lock.Close()
	}
	return nil
}

func (s *server) dataDirError(err error) error {
	return fmt.Errorf("data directory %s: %w", s.config.DataDir, err)
}

// openStorage recovers the data directory and the groups in it.
func (s *server) openStorage(ctx context.Context) error {
	if s.health.NotReady("recovering"); s.broker != nil {
		s.health.NotReady("recovering, or looking for the cluster")
	}
	mode, err := log.ParseMode(s.config.FsyncMode)
	if err != nil {
		return err
	}
	s.replicas, err = replication.OpenContext(ctx, replication.Options{
		Broker:                   s.broker,
		DataDir:                  s.config.DataDir,
		NodeID:                   int32(s.config.NodeID),
		FS:                       vfs.OS(),
		Clock:                    s.clock,
		FsyncMode:                mode,
		FsyncInterval:            s.config.FsyncInterval,
		SegmentBytes:             s.config.SegmentBytes,
		JournalBytes:             s.config.JournalBytes,
		TickMs:                   int(s.config.TickMs),
		WheelSize:                int(s.config.WheelSize),
		MaxClockJump:             s.config.MaxClockJump,
		MaxDowntime:              s.config.MaxDowntime,
		BootID:                   s.boot,
		DedupTTL:                 s.config.DedupTTL,
		TopicDefaults:            s.config.TopicConfigs(),
		NumPartitions:            int32(s.config.NumPartitions),
		PartitionsMax:            int(s.config.MaxPartitions),
		GroupLimits:              s.config.Consumer.Limits(),
		ShareLimits:              s.config.Share.Limits(),
		RetentionInterval:        s.config.RetentionCheck,
		CompactionInterval:       s.config.CompactionCheck,
		CompactionMapBytes:       s.config.CompactionMemory,
		CompactionBytesPerSecond: s.config.CompactionRate,

		ScrubInterval:       s.config.ScrubInterval,
		ScrubBytesPerSecond: s.config.ScrubRate,

		Logger:         s.logger.Named("replication"),
		OnFailure:      s.storageFailed,
		OnOpenProgress: s.recovering,
	})
	if err != nil {
		return s.dataDirError(err)
	}
	return s.openCoordinators()
}

// openCoordinators begins to load groups and transactions; until that is done, clients are told to
// come back.
func (s *server) openCoordinators() (err error) {
	s.health.NotReady("recovering: consumer groups and transactions")
	offsets := newOffsetsTopic(s.replicas, s.logger)
	transactions := newTransactionsTopic(s.replicas, s.logger)
	s.stateTopics.offsets, s.stateTopics.transactions = offsets, transactions
	s.memory = memory.NewAccount(s.config.Groups.Memory, s.logger.Named("groups"))
	s.groups, err = groups.Open(groups.Options{
		Partitions: offsets.partitions(),
		OpenLog:    func(p int32) (coordinator.Log, error) { return offsetsLog{offsets.open(p)}, nil },
		Moves:      s.broker != nil,
		Topics:     newConsumable(s.replicas).now,
		Consumer:   s.config.Consumer.Options(),
		ConsumerOf: s.consumerOptions,
		ShareOf:    s.shareOptions,

		GroupMaxSize:           int(s.config.Groups.MaxSize),
		InitialRebalanceDelay:  s.config.Groups.InitialRebalanceDelay(),
		OffsetMetadataMaxBytes: int(s.config.Groups.OffsetText),

		NoUpgrade:   !s.config.Consumer.MayMigrate("upgrade"),
		NoDowngrade: !s.config.Consumer.MayMigrate("downgrade"),
		Memory:      s.memory,
		Clock:       s.replicas.Clock(),
		Logger:      s.logger,
	})
	if err != nil {
		return err
	}
	var ends txn.Markers = markers{s.replicas, s.groups}
	if s.broker != nil {
		ends = clusterMarkers{s}
	}
	s.transactions, err = txn.Open(txn.Options{
		Moves: s.broker != nil, EnterElsewhere: s.enterElsewhere,
		Partitions:    transactions.partitions(),
		OpenLog:       func(p int32) (coordinator.Log, error) { return transactions.open(p), nil },
		Markers:       ends,
		NewProducerID: s.replicas.NextProducerID,
		GroupPartition: func(groupID string) txn.TopicPartition {
			return txn.TopicPartition{Topic: offsetsTopicName, Partition: s.groups.PartitionFor(groupID)}
		},
		Memory: s.memory,
		Clock:  s.replicas.Clock(),
		Logger: s.logger,
	})
	return err
}

// consumerOptions are the settings of a group that something is configured for, else nil.
func (s *server) consumerOptions(groupID string) *consumer.Options {
	if s.replicas.Image().Group(groupID) == nil {
		return nil
	}
	return s.config.Consumer.OptionsOf(s.replicas.GroupConfig(groupID))
}

// shareOptions are the settings of a share group's membership.
func (s *server) shareOptions(groupID string) share.Options {
	limits := s.config.Share.Limits()
	return shares.OptionsOf(s.replicas.Image().ShareConfig(groupID), &limits,
		int(s.config.Share.MaxSize))
}

// openShares comes after the mover, which it asks what is on its way.
func (s *server) openShares() {
	s.shares = shares.Open(shares.Options{
		Replicas: s.replicas, Groups: s.groups, OffsetsTopic: offsetsTopicName,
		Coordinator:  func(group string) (int32, error) { return s.findCoordinator(group, false) },
		AwaitsShards: func() bool { return s.awaitsShards(false) },
		Limits:       s.config.Share.Limits(), SessionsMax: int(s.config.Share.MaxSessions),
		CreatesTopics: s.config.Share.CreateDeadLetters, Logger: s.logger.Named("shares"),
	})
}

// recovering lets /health say how far a long recovery is.
func (s *server) recovering(p replication.OpenProgress) {
	s.health.NotReady("recovering: " + p.String())
}

// storageFailed ends the process at once. After a failed write or fsync nobody knows what is on
// disk, so nothing may be acknowledged any more, and an orderly way out would only write more.
func (s *server) storageFailed(err error) {
	if !errors.Is(err, cluster.ErrRefused) {
		err = fmt.Errorf("%w; check the disk, then start again: what was acknowledged is recovered", err)
	}
	fmt.Fprintf(os.Stderr, "chronos: %s\n", usage.OneLine(s.dataDirError(err)))
	os.Exit(exitFailed)
}

// openFrontend listens last: until then a client is refused and tries again, which beats waiting
// for an answer that may take a recovery.
func (s *server) openFrontend() error {
	listener, err := net.Listen("tcp", s.config.KafkaAddr)
	if err != nil {
		return fmt.Errorf("%w; choose another address with --kafka-addr", err)
	}
	s.kafka, err = kafkaproto.NewServer(kafkaproto.Options{
		Listener:           listener,
		Replicas:           s.replicas,
		Groups:             s.groups,
		Transactions:       s.transactions,
		Shares:             s.shares,
		CreateOffsetsTopic: s.stateTopics.offsets.create,
		FindCoordinator:    s.findCoordinator,
		AwaitsShards:       s.awaitsShards,
		Advertised:         advertisedFor(s.config.AdvertisedAddr, s.config.KafkaAddr, listener.Addr()),
		MaxRequestBytes:    int(s.config.MaxRequestBytes),
		ConnectionsMax:     int(s.config.MaxConnections),
		PerAddressMax:      int(s.config.MaxPerAddress),
		NoAutoCreate:       !s.config.AutoCreateTopics,
		BrokerConfigs:      s.config.BrokerConfigs(),
		Clock:              s.clock,
		Logger:             s.logger,
	})
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	if s.broker == nil {
		s.stopTicking = s.tickStallTimer()
	}
	s.watcher = s.startWatcher()
	s.registry.MustRegister(newExporter(s))
	s.served = make(chan error, 1)
	// close stops it through Drain and waits for what it sends.
	go func() { s.served <- s.kafka.Serve() }()
	if s.broker != nil {
		s.broker.Serve()
	}
	s.api.Open(s.replicas, s.shares)
	s.health.UnreadyWhile(s.unready)
	s.health.Serves(s.watcher)
	return nil
}

// announce tells the person at the terminal, and the log, that the server serves.
func (s *server) announce(out io.Writer, took time.Duration) {
	b := banner{
		kafka: s.kafka.Addr(), web: s.web.Addr(), dataDir: s.config.DataDir,
		remoteWrites: s.config.HTTPRemoteWrites,
		advertised:   advertisedFor(s.config.AdvertisedAddr, s.config.KafkaAddr, s.kafka.Addr()),
	}
	b.print(out)
	s.logger.Info("serving",
		zap.String("version", versionText()), zap.String("data_dir", s.config.DataDir),
		zap.String("kafka_addr", b.kafka.String()), zap.String("http_addr", b.web.String()),
		zap.String("advertised_addr", b.advertised), zap.String("cluster_id", s.replicas.ClusterID()),
		zap.String("fsync_mode", s.config.FsyncMode), zap.Duration("took", took))
	for _, warning := range b.warnings() {
		s.logger.Warn(warning)
	}
}

// close closes what is open, from the top down, so that nothing is used after it has gone.
func (s *server) close() error {
	s.health.NotReady("draining")
	s.api.Close()
	if s.shares != nil {
		s.shares.PrepareShutdown()
	}
	if s.broker != nil {
		s.broker.Leave(context.Background())
	}
	if s.watcher != nil {
		s.watcher.Close()
	}
	if s.stopTicking != nil {
		s.stopTicking()
	}
	var errs []error
	if s.kafka != nil {
		ctx, cancel := context.WithTimeout(context.Background(), drainMax)
		if err := s.kafka.Drain(ctx); err != nil {
			s.logger.Warn("not every request could be answered", zap.Error(err))
		}
		cancel()
		if s.served != nil {
			errs = append(errs, <-s.served)
		}
	}
	if s.shares != nil {
		s.shares.Close()
	}
	if s.mover != nil {
		s.mover.stop()
	}
	if s.transactions != nil {
		errs = append(errs, s.transactions.Close())
	}
	if s.groups != nil {
		errs = append(errs, s.groups.Close())
	}
	if s.replicas != nil {
		errs = append(errs, s.replicas.Close())
	}
	if s.peers != nil {
		s.peers.Close()
	}
	if s.web != nil {
		s.web.Close()
	}
	err := errors.Join(errs...)
	if err == nil && s.kafka != nil {
		s.logger.Info("stopped")
	}
	return err
}
