package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// Metadata must not name the frozen broker as the controller, because a client would then wait for
// its own timeout of ten seconds.
func TestATopicIsCreatedWhileTheControllerIsFrozen(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3)
	frozen := c.Controller()
	c.Broker(frozen).Pause()
	defer c.Broker(frozen).Resume()
	admin, ctx := kadm.NewClient(newClient(t, c.Broker(frozen%3+1).Addr())), testContext(t)
	if m, err := admin.BrokerMetadata(ctx); err != nil || m.Controller == frozen {
		t.Fatalf("the controller is %d, which is frozen: %v", m.Controller, err)
	}
	if _, err := admin.CreateTopic(ctx, 1, 3, nil, "t"); err != nil {
		t.Fatal(err)
	}
}

// franz-go refreshes its metadata only until its partitions have leaders, and keeps a coordinator
// for as long as the last response lists it.
func TestAClientLeavesAFrozenCoordinatorWithItsLeaders(t *testing.T) {
	harness.Parallel(t)
	c, ctx := harness.StartCluster(t, 3), testContext(t)
	client := newClient(t, c.Broker(1).Addr())
	admin := kadm.NewClient(client)
	if _, err := admin.CreateTopic(ctx, 12, 3, nil, "t"); err != nil {
		t.Fatal(err)
	}
	c.Coordinator(harness.GroupCoordinator, "g") // This creates the topic of the offsets.
	c.AwaitPreferred()
	commit := func() {
		t.Helper()
		var offsets kadm.Offsets
		offsets.AddOffset("t", 0, 0, -1)
		if err := admin.CommitAllOffsets(ctx, "g", offsets); err != nil {
			t.Fatal(err)
		}
	}
	commit()
	frozen := c.Coordinator(harness.GroupCoordinator, "g")
	c.Broker(frozen).Pause()
	defer c.Broker(frozen).Resume()
	if err := harness.Eventually(testenv.Patience, func() error {
		short, cancel := context.WithTimeout(ctx, 2*time.Second) // It may ask the frozen broker.
		defer cancel()
		m, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}).
			RequestWith(short, client)
		if err == nil && slices.ContainsFunc(m.Topics[0].Partitions,
			func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader == frozen || p.Leader < 0 }) {
			return errors.New("a partition has no new leader")
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	commit()
}

func TestCertificatesAreReportedAndReloaded(t *testing.T) {
	harness.Parallel(t)
	args, renewed := certificateArgs(t), certificateArgs(t) // Both expire in an hour.
	s := harness.StartCluster(t, 2, args...).Broker(1)
	await := func(what func() string, text string) {
		t.Helper()
		if err := harness.Eventually(testenv.Patience, func() error {
			if got := what(); !strings.Contains(got, text) {
				return fmt.Errorf("no %q in:\n%s", text, got)
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
	}
	health := func() string { _, text := s.Health(); return text }
	replace := func(arg int) {
		text, err := os.ReadFile(renewed[arg])
		if err := errors.Join(err, os.WriteFile(args[arg], text, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	await(health, "peer_certificate")
	end, err := s.Metrics().Sum("chronos_peer_certificate_expiry_timestamp_seconds")
	if left := time.Until(time.Unix(int64(end), 0)); err != nil || left <= 0 || left > time.Hour {
		t.Errorf("the metric gives the certificate %v: %v", left, err)
	}
	replace(1)
	await(health, "--peer-key is not the key")
	replace(3)
	await(s.Logs, "certificates were reloaded")
}

// All responses for the new broker go to the broker that owns the address, so the new broker must
// detect the conflict itself.
func TestANewBrokerWithTheAdvertisedPeerAddressOfAnotherIsRefused(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 2)
	addr, err := harness.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	s := harness.Prepare(t, harness.Options{
		Args: harness.BrokerArgs(3, addr, "--join", c.PeerAddrs[0], "--advertised-peer-addr", c.PeerAddrs[1]),
	})
	s.Spawn()
	if code, _ := s.AwaitExit(testenv.Patience); code == 0 ||
		!strings.Contains(s.Logs(), "broker 2 already advertises the peer address") {
		t.Errorf("it exits with %d:\n%s", code, s.Logs())
	}
}
