package server

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// flagCase describes a flag with a non-default value and where that value must appear.
type flagCase struct {
	name, value string
	used        string // space-separated field paths, starting at Server
	want        any    // expected value of each field
	shown       string // expected value in DescribeConfigs; empty if the flag is not listed
}

// boundHTTPAddr stands for the address of the HTTP listener, whose port the system chooses.
const boundHTTPAddr = "the bound HTTP address"

func remoteFlagCases(dir string) []flagCase {
	return []flagCase{
		{"remote-storage", dir, "config.Remote.Location", dir, "true"},
		{"remote-delete-delay", "7h", "replicas.o.Remote.DeleteDelay", 7 * time.Hour, ""},
		{"remote-cache-size", "7MiB", "replicas.o.Remote.CacheBytes", 7 << 20, ""},
		{"s3-endpoint", "localhost:1", "config.Remote.S3.Endpoint", "localhost:1", ""},
		{"s3-region", "r", "config.Remote.S3.Region", "r", ""},
		{"s3-addressing", "path", "config.Remote.S3.Addressing", "path", ""},
		{"s3-sse", "aws:kms", "config.Remote.S3.Encryption", "aws:kms", ""},
		{"s3-sse-kms-key", "k", "config.Remote.S3.KMSKey", "k", ""},
	}
}

// flagCases returns a case for each flag of `chronos serve` on a single node.
func flagCases(dir string) []flagCase {
	return append([]flagCase{
		{"data-dir", dir, "replicas.o.DataDir", dir, dir},
		{"kafka-addr", "localhost:0", "config.KafkaAddr", "localhost:0", "PLAINTEXT://localhost:0"},
		{"http-addr", "localhost:0", "config.HTTPAddr", "localhost:0", boundHTTPAddr},
		{"http-allow-remote-writes", "true", "api.o.AllowRemoteWrites", true, ""},
		{"http-allow-remote-reads", "true", "api.o.LocalReads", false, ""},
		{"metrics-addr", "localhost:0", "monitoring.connections.max", 9 + 8, ""},
		{"http-max-worker-connections", "8", "workers.o.PollsMax", 4, ""},
		{"http-max-connections", "9", "web.connections.max", 9 + 8, ""},
		{"advertised-addr", "b.test:1", "kafka.o.Listeners.0.Advertised", "b.test:1", "PLAINTEXT://b.test:1"},
		{"node-id", "7", "replicas.o.NodeID", 7, "7"},
		{"auto-create-topics", "false", "kafka.o.NoAutoCreate", true, "false"},
		{"num-partitions", "3", "replicas.o.NumPartitions", 3, "3"},
		{
			"topic-defaults", "log.retention.hours=7", "replicas.o.TopicDefaults",
			map[string]string{"retention.ms": "25200000"},
			"25200000",
		},
		{"group-initial-rebalance-delay", "2s", "groups.o.InitialRebalanceDelay", 2 * time.Second, "2000"},
		{"max-partitions", "777", "replicas.o.PartitionsMax", 777, ""},
		{"fsync-mode", "every_event", "replicas.o.FsyncMode", log.EveryEvent, "every_event"},
		{"fsync-interval", "70ms", "replicas.o.FsyncInterval", 70 * time.Millisecond, "70"},
		{"segment-size", "3MB", "replicas.o.SegmentBytes", 3_000_000, "3000000"},
		{"journal-size", "96MiB", "replicas.o.JournalBytes", 96 << 20, "100663296"},
		{"retention-check-interval", "7m", "replicas.o.RetentionInterval", 7 * time.Minute, "420000"},
		{"compaction-check-interval", "9s", "replicas.o.CompactionInterval", 9 * time.Second, "9000"},
		{"cache-memory", "40MiB", "replicas.o.CacheBytes", 40 << 20, "41943040"},
		{"compaction-memory", "3MiB", "replicas.o.CompactionMapBytes", 3 << 20, "3145728"},
		{"max-downtime", "30h", "replicas.o.MaxDowntime", 30 * time.Hour, "108000000"},
		{"compaction-bytes-per-second", "5MB", "replicas.o.CompactionBytesPerSecond", 5_000_000, "5000000.0"},
		{"scrub-interval", "30h", "replicas.o.ScrubInterval", 30 * time.Hour, ""},
		{"scrub-bytes-per-second", "3MB", "replicas.o.ScrubBytesPerSecond", 3_000_000, ""},
		{"max-request-bytes", "2MiB", "kafka.o.MaxRequestBytes", 2 << 20, "2097152"},
		{"max-connections", "99", "kafka.o.ConnectionsMax", 99, "99"},
		{"max-connections-per-ip", "9", "kafka.o.PerAddressMax", 9, "9"},
		{"tick-ms", "3", "replicas.o.TickMs", 3, "3"},
		{"wheel-size", "1024", "replicas.o.WheelSize", 1024, "1024"},
		{"max-clock-jump", "11m", "replicas.o.MaxClockJump", 11 * time.Minute, "660000"},
		{"dedup-ttl", "13h", "replicas.o.DedupTTL", 13 * time.Hour, "46800000"},
		{"group-consumer-session-timeout", "50s", "groups.o.Consumer.SessionTimeout", 50 * time.Second, "50000"},
		{"group-consumer-min-session-timeout", "40s", "replicas.o.GroupLimits.SessionTimeoutMinMs", 40_000, "40000"},
		{"group-consumer-max-session-timeout", "70s", "replicas.o.GroupLimits.SessionTimeoutMaxMs", 70_000, "70000"},
		{"group-consumer-heartbeat-interval", "6s", "groups.o.Consumer.HeartbeatInterval", 6 * time.Second, "6000"},
		{"group-consumer-min-heartbeat-interval", "4s", "replicas.o.GroupLimits.HeartbeatIntervalMinMs", 4000, "4000"},
		{"group-consumer-max-heartbeat-interval", "16s", "replicas.o.GroupLimits.HeartbeatIntervalMaxMs", 16_000, "16000"},
		{"group-consumer-max-size", "77", "groups.o.Consumer.MaxSize", 77, "77"},
		{"group-consumer-assignors", "range", "groups.o.Consumer.Assignors", []string{"range"}, "range"},
		{"group-consumer-migration-policy", "disabled", "groups.o.NoUpgrade groups.o.NoDowngrade", true, "disabled"},
		{"coordinator-memory", "5MiB", "memory.limit", 5 << 20, "5242880"},
		{"group-max-size", "55", "groups.o.GroupMaxSize", 55, "55"},
		{"offset-metadata-max-bytes", "99", "groups.o.OffsetMetadataMaxBytes", 99, "99"},
		{"offsets-retention", "60d", "groups.o.OffsetRetention", 1440 * time.Hour, "86400"},
		{"offsets-retention-check-interval", "3m", "groups.o.OffsetRetentionCheck", 3 * time.Minute, "180000"},
		{"group-min-session-timeout", "2s", "groups.o.SessionTimeoutMin", 2 * time.Second, "2000"},
		{"group-max-session-timeout", "2h", "groups.o.SessionTimeoutMax", 2 * time.Hour, "7200000"},
		{"transaction-max-timeout", "3h", "coordinators.Transactions.o.TimeoutMax", 3 * time.Hour, "10800000"},
		{"transaction-check-interval", "4s", "coordinators.Transactions.o.Check", 4 * time.Second, "4000"},
		{"transactional-id-expiration", "40d", "coordinators.Transactions.o.IDRetention", 960 * time.Hour, "3456000000"},
		{"producer-id-expiration", "5h", "replicas.o.ProducerIDExpiration", 5 * time.Hour, "18000000"},
		{"connections-max-idle", "6h", "kafka.o.IdleTimeout", 6 * time.Hour, "21600000"},
		{"fetch-max-bytes", "80MiB", "kafka.o.FetchBytesMax kafka.api.o.FetchBytesMax", 80 << 20, "83886080"},
		{"log-level", "warn", "config.LogLevel", "warn", ""}, // TestLogFlags covers the effect of both log flags
		{"log-format", "console", "config.LogFormat", "console", ""},
	}, shareFlagCases()...)
}

// shareFlagCases returns the cases for the share group flags.
func shareFlagCases() []flagCase {
	const prefixes = "replicas.o.ShareLimits.DeadLetterPrefix shares.o.Limits.DeadLetterPrefix"
	all := []flagCase{
		{"group-share-max-size", "33", "config.Share.MaxSize", 33, "33"}, // see also integration.TestShareLimits
		{"group-share-max-share-sessions", "44", "shares.o.SessionsMax", 44, "44"},
		{"errors-deadletterqueue-topic-name-prefix", "dead-", prefixes, "dead-", "dead-"},
		{"errors-deadletterqueue-auto-create-topics", "true", "shares.o.CreatesTopics", true, "true"},
	}
	for _, n := range []struct {
		number     metadata.ShareNumber
		stem, unit string
		values     [3]int // default, minimum and maximum
	}{
		{metadata.ShareSessionTimeout, "session-timeout", "ms", [3]int{51_000, 41_000, 71_000}},
		{metadata.ShareHeartbeatInterval, "heartbeat-interval", "ms", [3]int{7000, 3000, 17_000}},
		{metadata.ShareLockDuration, "record-lock-duration", "ms", [3]int{20_000, 2000, 90_000}},
		{metadata.ShareDeliveryLimit, "delivery-count-limit", "", [3]int{6, 1, 12}},
		{metadata.ShareRecordLocks, "partition-max-record-locks", "", [3]int{500, 50, 5000}},
	} {
		for i, value := range n.values {
			field := fmt.Sprintf("Limits.Numbers.%d.%s", n.number, []string{"Default", "Min", "Max"}[i])
			all = append(all, flagCase{
				"group-share-" + []string{"", "min-", "max-"}[i] + n.stem, fmt.Sprint(value, n.unit),
				"replicas.o.Share" + field + " shares.o." + field, value, fmt.Sprint(value),
			})
		}
	}
	return all
}

// brokerFlagCases holds the cases for the cluster flags.
var brokerFlagCases = []flagCase{
	{"peer-addr", "localhost:0", "config.Cluster.PeerAddr", "localhost:0", ""},
	{"advertised-peer-addr", "b.test:2", "broker.o.PeerAddr", "b.test:2", ""},
	{"peers", "7@b.test:2", "broker.o.Peers", map[int32]string{7: "b.test:2"}, ""},
	{"join", "a.test:2", "broker.o.Join", []string{"a.test:2"}, ""},
	{"rack", "north", "broker.o.Rack", "north", ""},
	{"weight", "7", "broker.o.Weight", 7, ""},
	{"peer-allow-plaintext", "true", "peers.o.AllowPlaintext", true, ""},
	{"accept-loss", "true", "broker.o.AcceptLoss", true, ""},
}

// TestEveryFlagOfABrokerIsUsed checks that the cluster flags reach the broker. It opens no storage,
// so the broker sends no join requests.
func TestEveryFlagOfABrokerIsUsed(t *testing.T) {
	c, flags := config.Default(), pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(flags)
	for _, tc := range brokerFlagCases {
		if err := flags.Set(tc.name, tc.value); err != nil {
			t.Fatal(err)
		}
	}
	s := newServer(Options{Config: c})
	if err := s.openPeers(); err != nil {
		t.Fatal(err)
	}
	defer s.peers.Close()
	for _, tc := range brokerFlagCases {
		if got := fieldOf(s, tc.used); !isValue(got, tc.want) {
			t.Errorf("--%s=%s: %s is %v, want %v", tc.name, tc.value, tc.used, got, tc.want)
		}
	}
}

// TestEveryFlagIsUsed checks that each flag's value reaches its component and appears in
// DescribeConfigs. The values come from a configuration file, which also covers --config.
func TestEveryFlagIsUsed(t *testing.T) {
	all, file := append(flagCases(t.TempDir()), remoteFlagCases(t.TempDir())...), ""
	const ofTLS = "see TestBrokersWithCertificatesTalkTLS"
	rows := map[string]string{
		"config": "the file", "peer-cert": ofTLS, "peer-key": ofTLS, "peer-ca": ofTLS, "peer-password-file": ofTLS,
		"peer-crl": ofTLS, "peer-names": ofTLS,
	}
	rows["dev"] = "see package chronostest"
	for _, tc := range slices.Concat(brokerFlagCases, consoleFlagCases, securityFlagCases) {
		rows[tc.name] = tc.value
	}
	for _, tc := range all {
		rows[tc.name] = tc.value
		file += fmt.Sprintf("%s: %q\n", tc.name, tc.value)
	}
	c := config.Default()
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(flags)
	flags.VisitAll(func(f *pflag.Flag) {
		if value, ok := rows[f.Name]; !f.Hidden && (!ok || value == f.DefValue) {
			t.Errorf("--%s needs an entry in flagCases, with a value other than its default %q", f.Name, f.DefValue)
		}
	})
	path := filepath.Join(t.TempDir(), "c.yaml")
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(flags.Set("config", path), config.ApplySources(flags, nil)); err != nil {
		t.Fatal(err)
	}
	s := newServer(Options{Config: c})
	t.Cleanup(func() {
		if err := s.close(); err != nil {
			t.Error(err)
		}
	})
	if err := s.open(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, tc := range all {
		for path := range strings.FieldsSeq(tc.used) {
			if got := fieldOf(s, path); !isValue(got, tc.want) {
				t.Errorf("--%s=%s: %s is %v, want %v", tc.name, tc.value, path, got, tc.want)
			}
		}
	}
	shown := brokerConfigsOf(t, s)
	for _, tc := range all {
		if tc.shown == boundHTTPAddr {
			tc.shown = s.web.Addr().String()
		}
		found := false
		for _, one := range shown {
			if !regexp.MustCompile(`\(--` + tc.name + `[,)]`).MatchString(*one.Documentation) {
				continue
			}
			found = true
			if one.Value == nil || *one.Value != tc.shown || one.Source != kmsg.ConfigSourceStaticBrokerConfig {
				t.Errorf("--%s=%s is shown as %+v, want the static broker config %q", tc.name, tc.value, one, tc.shown)
			}
		}
		if found != (tc.shown != "") {
			t.Errorf("DescribeConfigs shows --%s: %v", tc.name, found)
		}
	}
}

// fieldOf follows a path of field names and indexes, through pointers and into unexported fields of
// other packages.
func fieldOf(s *Server, path string) reflect.Value {
	v := reflect.ValueOf(s)
	path = strings.Replace(path, "groups.", "coordinators.Groups.", 1)
	for name := range strings.SplitSeq(path, ".") {
		if v.Kind() == reflect.Pointer {
			v = v.Elem()
		}
		if i, err := strconv.Atoi(name); err == nil {
			v = v.Index(i)
		} else if v = v.FieldByName(name); !v.IsValid() {
			break
		}
	}
	return v
}

// isValue reports whether a field equals want, which may have a different integer type.
func isValue(field reflect.Value, want any) bool {
	if w := reflect.ValueOf(want); field.IsValid() && field.CanInt() && w.CanInt() {
		return field.Int() == w.Int()
	}
	return fmt.Sprint(field) == fmt.Sprint(want)
}

// brokerConfigsOf returns the server's broker configs. It connects to the listen address, not the
// advertised address.
func brokerConfigsOf(t *testing.T, s *Server) []kmsg.DescribeConfigsResponseResourceConfig {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(s.kafka.Addr().String()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	r := kmsg.NewPtrDescribeConfigsRequest()
	r.IncludeDocumentation = true
	r.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(s.config.NodeID)},
	}
	out, err := r.RequestWith(t.Context(), client.SeedBrokers()[0])
	if err != nil || out.Resources[0].ErrorCode != 0 {
		t.Fatalf("%+v, %v", out, err)
	}
	return out.Resources[0].Configs
}
