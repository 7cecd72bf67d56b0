package integration

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// A transcript is a file of requests and Kafka's responses to them. The test sends the same
// requests to ChronosDB, whose responses must match field by field. A transcript has these kinds of
// line:
//
//	# a comment on the next lines, or on why a response differs
//	topic orders 2                  creates a topic with 2 partitions
//	a> Heartbeat 4 {"Group":"g"}    sends a request in version 4 on connection a
//	a< {"ErrorCode":"..."}          Kafka's response
//	! {"ErrorCode":"..."}           ChronosDB's response, where it differs
//	until TEXT Heartbeat 4 {...}    repeats a request until its response contains TEXT
//	batch $b1 $p1 $e1 7 3           defines a batch of 3 records from producer $p1, epoch $e1,
//	                                sequence 7; append "in a transaction" to make it transactional
//
// Server-generated values get placeholders that are numbered in order of appearance: $id1 is a
// member ID, $p1 a producer ID and $e1 an epoch. Times and error messages are omitted.
const transcripts = "testdata/kafka-4.4/*.txt"

// If kafkaAddr is set, TestTranscripts records the responses from that broker instead of comparing
// them.
var kafkaAddr = flag.String("kafka.addr", "", "address of a new Kafka to record the transcripts from; "+
	"its group.initial.rebalance.delay.ms and group.consumer.assignment.interval.ms are 0")

// TestTranscripts compares the responses to group and transaction requests with Kafka's.
func TestTranscripts(t *testing.T) {
	harness.Parallel(t)
	files, err := filepath.Glob(transcripts)
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcripts: %v", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			lines := strings.Split(string(text), "\n")
			if *kafkaAddr != "" { // Record sequentially, because the transcripts share one broker.
				record(t, file, lines)
				return
			}
			harness.Parallel(t)
			asKafka := []string{"--transaction-max-timeout=15m"} // The transcripts have Kafka's default.
			p := newReplay(t, harness.Start(t, harness.Options{Args: asKafka}).Addr())
			for i, line := range lines {
				got := p.line(i+1, line)
				if i+1 < len(lines) && strings.HasPrefix(lines[i+1], "! ") {
					head, _, _ := strings.Cut(line, " ")
					line = head + lines[i+1][1:]
				}
				if got != line {
					t.Errorf("line %d\ngot  %s\nwant %s", i+1, got, line)
				}
			}
		})
	}
}

func record(t *testing.T, file string, lines []string) {
	t.Helper()
	p := newReplay(t, *kafkaAddr)
	for i := range lines {
		lines[i] = p.line(i+1, lines[i])
	}
	if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o644); err != nil {
		t.Fatal(err)
	}
}

// replay is the state of one running transcript.
type replay struct {
	t           *testing.T
	addr        string
	conns       map[string]*harness.Conn
	lastRequest map[string]kmsg.Request // the last request by connection
	values      map[string]string       // JSON value of each placeholder
	counts      map[string]int          // number of placeholders of each kind
}

func newReplay(t *testing.T, addr string) *replay {
	return &replay{
		t: t, addr: addr, conns: map[string]*harness.Conn{}, lastRequest: map[string]kmsg.Request{},
		values: map[string]string{}, counts: map[string]int{},
	}
}

// line executes one transcript line and returns it. In a response line, it substitutes the actual
// response.
func (p *replay) line(number int, line string) string {
	p.t.Helper()
	head, rest, _ := strings.Cut(line, " ")
	conn, isRequest := strings.CutSuffix(head, ">")
	switch {
	case head == "", head == "#", head == "!":
	case head == "topic":
		p.topic(strings.Fields(rest))
	case head == "batch":
		p.batch(strings.Fields(rest))
	case head == "until":
		p.until(number, rest)
	case isRequest:
		if err := p.send(conn, rest); err != nil {
			p.t.Fatalf("line %d: %v", number, err)
		}
	case strings.HasSuffix(head, "<"):
		resp, err := p.receive(strings.TrimSuffix(head, "<"))
		if err != nil {
			p.t.Fatalf("line %d: %v", number, err)
		}
		return head + " " + resp
	default:
		p.t.Fatalf("line %d is not a valid transcript line", number)
	}
	return line
}

// topic creates a topic. It defines placeholders for the topic's ID, a subscription to it and an
// assignment of all its partitions.
func (p *replay) topic(fields []string) {
	p.t.Helper()
	partitions, err := strconv.Atoi(fields[1])
	if err != nil {
		p.t.Fatal(err)
	}
	ctx, admin := testContext(p.t), kadm.NewClient(newClient(p.t, p.addr))
	made, err := admin.CreateTopic(ctx, int32(partitions), 1, nil, fields[0])
	if err != nil {
		p.t.Fatal(err)
	}
	for listed := false; !listed; {
		all, err := admin.ListTopics(ctx, fields[0])
		if err != nil {
			p.t.Fatal(err)
		}
		listed = all[fields[0]].Err == nil
	}
	id, err := json.Marshal([16]byte(made.ID))
	if err != nil {
		p.t.Fatal(err)
	}
	p.values["$"+fields[0]+".id"] = string(id)
	s := kmsg.NewConsumerMemberMetadata()
	s.Topics = []string{fields[0]}
	p.values["$"+fields[0]+".subscription"] = quoted(s.AppendTo(nil))
	a, all := kmsg.NewConsumerMemberAssignment(), kmsg.NewConsumerMemberAssignmentTopic()
	all.Topic = fields[0]
	for i := range int32(partitions) {
		all.Partitions = append(all.Partitions, i)
	}
	a.Topics = append(a.Topics, all)
	p.values["$"+fields[0]+".assignment"] = quoted(a.AppendTo(nil))
}

// quoted encodes bytes as a JSON string in base64.
func quoted(raw []byte) string {
	return strconv.Quote(base64.StdEncoding.EncodeToString(raw))
}

// batch encodes a record batch and defines its placeholder.
func (p *replay) batch(fields []string) {
	p.t.Helper()
	numbers := make([]int64, 4)
	for i, field := range fields[1:5] {
		var err error
		numbers[i], err = strconv.ParseInt(cmp.Or(p.values[field], field), 10, 64)
		if err != nil {
			p.t.Fatal(err)
		}
	}
	b := harness.Batch{
		ProducerID: numbers[0], Epoch: int16(numbers[1]), Sequence: int32(numbers[2]),
		Timestamp: time.Now().UnixMilli(), Records: make([]kmsg.Record, numbers[3]),
	}
	if len(fields) > 5 {
		b.Attributes = transactionalBit
	}
	p.values[fields[0]] = quoted(encode(p.t, b))
}

// transactionalBit marks the batches of transactions.
const transactionalBit = 1 << 4

// placeholderPattern matches a quoted placeholder in a request.
var placeholderPattern = regexp.MustCompile(`"\$[^"]+"`)

func (p *replay) send(conn, text string) error {
	fields := strings.SplitN(text, " ", 3)
	version, err := strconv.Atoi(fields[1])
	if err != nil {
		return err
	}
	key := int16(0)
	for kmsg.NameForKey(key) != fields[0] {
		key++
		if key > kmsg.MaxKey {
			return fmt.Errorf("there is no request %s", fields[0])
		}
	}
	r := kmsg.RequestForKey(key)
	r.(interface{ Default() }).Default()
	body := placeholderPattern.ReplaceAllStringFunc(fields[2], func(name string) string {
		return cmp.Or(p.values[strings.Trim(name, `"`)], name)
	})
	decoder := json.NewDecoder(strings.NewReader(body))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(r); err != nil {
		return fmt.Errorf("%s: %w", body, err)
	}
	r.SetVersion(int16(version))
	if p.conns[conn] == nil {
		p.conns[conn] = dial(p.t, p.addr)
	}
	p.lastRequest[conn] = r
	return p.conns[conn].Send(r)
}

// until repeats a request until its response contains a text. Transcripts use it to wait for the
// effect of requests on other connections.
func (p *replay) until(number int, text string) {
	p.t.Helper()
	want, request, _ := strings.Cut(text, " ")
	values, made := maps.Clone(p.values), maps.Clone(p.counts)
	defer func() { p.values, p.counts = values, made }() // Discard placeholders assigned while polling.
	for ctx, got := testContext(p.t), ""; !strings.Contains(got, want); {
		err := errors.Join(ctx.Err(), p.send("", request))
		if err == nil {
			got, err = p.receive("")
		}
		if err != nil {
			p.t.Fatalf("line %d: %v", number, err)
		}
	}
}

// retriableCodes matches the responses after which a client retries.
var retriableCodes = regexp.MustCompile(`COORDINATOR_LOAD_IN_PROGRESS|COORDINATOR_NOT_AVAILABLE|` +
	`NOT_COORDINATOR|CONCURRENT_TRANSACTIONS|NOT_LEADER_FOR_PARTITION`)

func (p *replay) receive(conn string) (string, error) {
	for ctx := testContext(p.t); ; {
		r, err := p.conns[conn].Receive()
		if err != nil {
			return "", err
		}
		text, err := p.format(r)
		if err != nil || !retriableCodes.MatchString(text) || ctx.Err() != nil {
			return text, err
		}
		if err := p.conns[conn].Send(p.lastRequest[conn]); err != nil {
			return "", err
		}
	}
}
