package parity

import (
	"crypto/sha256"
	"encoding"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.yaml.in/yaml/v3"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const transactionalAttribute = 1 << 4

// request builds a step's request in the step's version that is closest to the given one.
func (b *broker) request(t *testing.T, s step, version int16) kmsg.Request {
	body := strings.NewReplacer("$new", b.newName(), "$producer", strconv.FormatInt(b.producerID, 10),
		"$session", strconv.Itoa(int(b.fetchSession))).Replace(s.body)
	var fields map[string]any
	check(t, yaml.Unmarshal([]byte(body), &fields))
	req := kmsg.RequestForKey(s.key)
	b.fill(t, reflect.ValueOf(req).Elem(), fields)
	req.SetVersion(min(max(version, s.oldest), s.newest))
	return req
}

// fill sets a part of a request to a value decoded from YAML.
func (b *broker) fill(t *testing.T, v reflect.Value, value any) {
	text, isText := value.(string)
	enum, isEnum := v.Addr().Interface().(encoding.TextUnmarshaler)
	switch kind := v.Kind(); {
	case isEnum && isText:
		check(t, enum.UnmarshalText([]byte(text)))
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		b.fill(t, v.Elem(), value)
	case kind == reflect.Struct && isText:
		b.fillStruct(t, v, map[string]any{"Topic": text})
	case kind == reflect.Struct:
		b.fillStruct(t, v, value.(map[string]any))
	case kind == reflect.Array:
		v.Set(reflect.ValueOf(b.topicID(text)))
	case kind == reflect.Slice && isText:
		v.SetBytes(b.bytes(t, text))
	case kind == reflect.Slice:
		items := value.([]any)
		v.Set(reflect.MakeSlice(v.Type(), len(items), len(items)))
		for i, item := range items {
			b.fill(t, v.Index(i), item)
		}
	default:
		v.Set(reflect.ValueOf(value).Convert(v.Type()))
	}
}

func (b *broker) fillStruct(t *testing.T, v reflect.Value, fields map[string]any) {
	v.Addr().Interface().(interface{ Default() }).Default()
	if timeout := v.FieldByName("TimeoutMillis"); timeout.IsValid() {
		timeout.SetInt(testenv.Patience.Milliseconds())
	}
	if partitions := v.FieldByName("Partitions"); partitions.IsValid() {
		partitions.Set(reflect.MakeSlice(partitions.Type(), 1, 1))
		if first := partitions.Index(0); first.Kind() == reflect.Struct {
			b.fillStruct(t, first, nil)
		}
	}
	for name, value := range b.defaults(v.Interface()) {
		b.fill(t, v.FieldByName(name), value)
	}
	for name, value := range fields {
		if !v.FieldByName(name).IsValid() {
			t.Fatalf("%s has no field %s", v.Type(), name)
		}
		b.fill(t, v.FieldByName(name), value)
	}
	// If the name is not nullable, the version decides whether the name or the ID is sent.
	if name, id := v.FieldByName("Topic"), v.FieldByName("TopicID"); name.Kind() == reflect.String && id.IsValid() {
		b.fill(t, id, name.String())
	}
}

// defaults returns the fields of a valid ACL, filter or credential, so that a scenario has to state
// only the field that it is about.
func (b *broker) defaults(item any) map[string]any {
	switch item.(type) {
	case kmsg.CreateACLsRequestCreation:
		return map[string]any{
			"ResourceType": "topic", "ResourceName": "t-" + b.newName(), "Principal": "User:" + b.newName(),
			"Host": "*", "Operation": "read", "PermissionType": "allow",
		}
	case kmsg.DescribeACLsRequest, kmsg.DeleteACLsRequestFilter:
		return map[string]any{
			"ResourceType": "any", "ResourcePatternType": "any", "Operation": "any", "PermissionType": "any",
		}
	case kmsg.AlterUserSCRAMCredentialsRequestUpsertion:
		return map[string]any{
			"Name": b.newName(), "Mechanism": 1, "Iterations": iterations,
			"Salt": "salt-of-a-new-user", "SaltedPassword": strings.Repeat("k", sha256.Size),
		}
	case kmsg.AlterUserSCRAMCredentialsRequestDeletion:
		return map[string]any{"Name": b.newName(), "Mechanism": 1}
	}
	return nil
}

// topicID returns the ID of a topic. It invents an ID for a topic that does not exist.
func (b *broker) topicID(name string) [16]byte {
	for id, topic := range b.topics {
		if topic == name {
			return id
		}
	}
	sum := sha256.Sum256([]byte(name))
	b.topics[[16]byte(sum[:])] = name
	return [16]byte(sum[:])
}

// bytes returns the record batch that text stands for, or else the text itself.
func (b *broker) bytes(t *testing.T, text string) []byte {
	batch := harness.PlainBatch(time.Now().UnixMilli(), harness.Record("value"))
	switch text {
	case "$batch":
	case "$transactional":
		batch.Attributes = transactionalAttribute
		fallthrough
	case "$idempotent":
		batch.ProducerID, batch.Epoch, batch.Sequence = b.producerID, 0, 0
	default:
		return []byte(text)
	}
	raw, err := batch.Encode()
	check(t, err)
	return raw
}
