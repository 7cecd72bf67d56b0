package integration

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestMeasuredCoordinatorMemoryIsLimited has a client create ever more group state. The client must get
// errors at the memory limit, and the process must stay near that limit, also after a restart.
// Another client's group must keep working.
func TestMeasuredCoordinatorMemoryIsLimited(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("reads the resident memory from /proc, which only Linux has")
	}
	const (
		limit      = 16 << 20
		partitions = 200
		metadata   = 4096
		requests   = 150 // commits of 0.8 MB each, and as many joins of 0.9 MB
		// allowed is the limit plus the working memory that such requests need.
		allowed = limit + 160<<20
	)
	s := harness.Start(t, harness.Options{Args: []string{fmt.Sprint("--coordinator-memory=", limit)}})
	topic := createTopic(t, s.Addr(), partitions)
	victim, greedy := dial(t, s.Addr()), dial(t, s.Addr())
	mustCommitOffsets(t, victim, "victim", topic, 1, "")

	refused := 0
	for i := range requests {
		code := commitOffsets(t, greedy, fmt.Sprint("greedy-", i), topic, partitions,
			strings.Repeat("m", metadata))
		if code != 0 && code != kerr.InvalidCommitOffsetSize.Code {
			t.Fatalf("commit %d returned %v", i, kerr.ErrorForCode(code))
		}
		if code != 0 {
			refused++
		}
	}
	for i := range requests {
		joinAndDisconnect(t, s.Addr(), fmt.Sprint("joined-", i))
		// Without a round trip, a busy server reads many joins at once, and the check would measure their frames.
		mustCommitOffsets(t, victim, "victim", topic, 1, "")
	}
	if refused < requests/2 {
		t.Errorf("%d of %d commits are refused", refused, requests)
	}
	check := func(when string) {
		t.Helper()
		mustCommitOffsets(t, victim, "victim", topic, 1, "again")
		used, err := harness.Resident(s.Process().Pid())
		if err != nil {
			t.Fatal(err)
		}
		kept, err := s.Metrics().Sum("chronos_coordinator_memory_bytes")
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s: resident %d MB, groups %d MB", when, used>>20, int64(kept)>>20)
		if used > allowed || kept > limit {
			t.Errorf("%s the process takes %d bytes and its groups %.0f, allowed are %d and %d",
				when, used, kept, allowed, limit)
		}
	}
	check("after the greedy clients")
	if logs := s.Logs(); !strings.Contains(logs, "limit reached") {
		t.Errorf("the log does not mention the limit:\n%s", logs)
	}
	s.Restart()
	victim = dial(t, s.Addr())
	loading := kerr.CoordinatorLoadInProgress.Code
	for commitOffsets(t, victim, "victim", topic, 1, "") == loading {
		<-time.After(10 * time.Millisecond)
	}
	check("after a restart")
}

// commitOffsets commits an offset with metadata for the given number of partitions, and returns the
// last partition's error code.
func commitOffsets(
	t *testing.T, c *harness.Conn, group, topic string, partitions int, metadata string,
) (code int16) {
	t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.SetVersion(8)
	req.Group = group
	rt := kmsg.NewOffsetCommitRequestTopic()
	rt.Topic = topic
	for p := range partitions {
		rp := kmsg.NewOffsetCommitRequestTopicPartition()
		rp.Partition, rp.Offset, rp.Metadata = int32(p), 1, &metadata
		rt.Partitions = append(rt.Partitions, rp)
	}
	req.Topics = append(req.Topics, rt)
	resp, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions {
		code = p.ErrorCode
	}
	return code
}

func mustCommitOffsets(
	t *testing.T, c *harness.Conn, group, topic string, partitions int, metadata string,
) {
	t.Helper()
	if code := commitOffsets(t, c, group, topic, partitions, metadata); code != 0 {
		t.Fatalf("commit of group %s returned %v", group, kerr.ErrorForCode(code))
	}
}

// joinAndDisconnect sends a JoinGroup with a large subscription and disconnects without reading the
// response.
func joinAndDisconnect(t *testing.T, addr, group string) {
	t.Helper()
	c := dial(t, addr)
	req := kmsg.NewPtrJoinGroupRequest()
	req.SetVersion(0)
	req.Group, req.ProtocolType, req.SessionTimeoutMillis = group, "consumer", 1_800_000
	p := kmsg.NewJoinGroupRequestProtocol()
	p.Name, p.Metadata = "range", make([]byte, 900_000)
	req.Protocols = append(req.Protocols, p)
	if err := c.Send(req); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
}
