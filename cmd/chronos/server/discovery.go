package server

import (
	"net/http"
	"strconv"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpserver"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/ingest"
	"github.com/chronosdb/chronosdb/groups/coordinators"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// publishHTTP lets commands find the HTTP API through the Kafka protocol. It makes the API report
// the server's identity, and returns the broker config that holds the API's address.
func (s *Server) publishHTTP() api.BrokerConfig {
	identity := httpapi.Identity(s.replicas.ClusterID(), strconv.Itoa(int(s.replicas.NodeID())))
	s.identity.Store(&identity)
	addr, isHTTPS := s.web.Addr().String(), s.config.Security.UsesHTTPS()
	if isHTTPS {
		addr = "https://" + addr
	}
	return api.BrokerConfig{
		Name: httpapi.ListenerConfig, Type: metadata.ConfigString, Value: addr,
		Set: s.config.HTTPAddr != defaults.HTTPAddr || isHTTPS,
		Doc: "The address on which the HTTP API listens (--http-addr).",
	}
}

// openBackends returns the backends of the HTTP API. It registers RPC handlers, so it must run
// before the broker serves.
func (s *Server) openBackends() httpapi.Backends {
	b := httpapi.Backends{
		Schedules: s.replicas, Shares: s.shares, Overviews: s.overview, Workers: s.workers,
		Runs:    s.shares,
		Backups: s.replicas.Cuts(), Restores: topicRestores{s.replicas, s.coordinators},
		ProduceQuota: s.quotaOf(metadata.QuotaProduced), FetchQuota: s.quotaOf(metadata.QuotaFetched),
		MutationQuota: s.quotaOf(metadata.QuotaMutations), FetchBurst: s.fetchBurst,
		MayDownload: s.mayDownload,
	}
	if s.broker != nil {
		b.Operations = s.operations()
	}
	b.Records = ingest.Open(ingest.Options{
		Replicas: s.replicas, CreatesTopics: s.config.AutoCreateTopics, Clock: s.clock,
		Logger: s.logger.Named("api"), SampleKeys: s.shares.SampleKeys,
	})
	b.Admin = admin.Open(admin.Options{
		Replicas: s.replicas, Kafka: s.kafka.Do, Authorizer: s.access.Authorizer, Clock: s.clock,
		OffsetsTopic:      coordinators.OffsetsTopic,
		AdminUser:         s.config.Security.AdminUser(),
		PasswordMinLength: int(s.config.Security.PasswordMinLength),
		Coordinator:       func(group string) (int32, error) { return s.coordinators.Find(group, false) },
	})
	return b
}

// serveAPI serves a request of the HTTP API, and adds the server's identity to the response.
func (s *Server) serveAPI(w http.ResponseWriter, r *http.Request) {
	if identity := s.identity.Load(); identity != nil {
		w.Header().Set(httpapi.IdentityHeader, *identity)
		if s.replicas.IsIsolated() { // A balancer of TCP connections can move only new ones.
			w.Header().Set("Connection", "close")
		}
	}
	s.api.ServeHTTP(w, r)
}

// openWorkers prepares to serve the workers that pull jobs over HTTP.
func (s *Server) openWorkers() {
	connections := httpserver.WorkersFor(s.config.HTTPWorkers)
	s.workers = pull.New(pull.Options{
		Backend: s.shares.PullBackend(), Clock: s.clock, PollsMax: httpserver.PollsFor(connections),
		HasUsers: s.config.HasLogins(),
		PollsOf: func(principal string) int64 {
			return s.replicas.LimitOf(metadata.QuotaShareSessions, principal)
		},
	})
}
