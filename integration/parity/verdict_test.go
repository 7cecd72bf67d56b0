package parity

import (
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The fields of responses that are part of every verdict, besides topic IDs, error codes and
// authorized operations.
var (
	valueFields = strings.Fields(`Topic Group GroupID TransactionalID Key User Mechanism Iterations
		ResourceType ResourceName ResourcePatternType Principal Operation PermissionType`)
	nestedFields = strings.Fields(`Topics Partitions Groups Members Coordinators Transactions TransactionStates
		Markers Resources Results ACLs MatchingACLs Entries Dirs CredentialInfos Assignment TopicPartitions`)
)

// ignoredFields are not data, even in a refused item.
var ignoredFields = strings.Fields("Version ErrorMessage AcknowledgeErrorMessage ThrottleMillis Partition Entity")

// unrelatedName matches the internal topic that only Kafka has, and the resources
// that other trials created. Lists omit those items.
var unrelatedName = regexp.MustCompile(`^__share_group_state|^\S*new\d`)

// verdict reduces a response to what authorization decides. An item with an error has "!" and the
// error's name, and "#a" is the ID of topic a. A refused item has "+Field" for each field with data.
func (b *broker) verdict(resp kmsg.Response) string {
	return b.describe(reflect.ValueOf(resp).Elem())
}

func (b *broker) describe(v reflect.Value) string {
	var words, data []string
	refused := false
	for field, value := range v.Fields() {
		value = reflect.Indirect(value)
		switch name := field.Name; {
		case !value.IsValid() || slices.Contains(ignoredFields, name):
		case strings.HasSuffix(name, "AuthorizedOperations"):
			if value.Int() != math.MinInt32 {
				words = append(words, fmt.Sprintf("operations=%#x", value.Int()))
			}
		case value.IsZero():
		case strings.HasSuffix(name, "ErrorCode"):
			code := kerr.TypedErrorForCode(int16(value.Int())).Message
			refused = refused || strings.HasSuffix(code, "AUTHORIZATION_FAILED")
			data = append(data, strings.TrimSuffix(name, "ErrorCode")+"!"+code)
		case name == "TopicID":
			words = append(words, "#"+b.topics[value.Interface().([16]byte)])
		case slices.Contains(valueFields, name), name == "Host" && v.FieldByName("Principal").IsValid():
			words = append(words, fmt.Sprint(value))
		case slices.Contains(nestedFields, name):
			if items := b.describeItems(value); len(items) > 0 {
				data = append(data, "["+strings.Join(items, ", ")+"]")
			}
		case hasData(value):
			data = append(data, "+"+name)
		}
	}
	data = slices.DeleteFunc(data, func(word string) bool { return word[0] == '+' && !refused })
	if words = append(words, data...); len(words) == 0 {
		return "ok"
	}
	return strings.ReplaceAll(strings.Join(words, " "), b.newName(), "new")
}

// describeItems describes the items of a list in a fixed order.
func (b *broker) describeItems(v reflect.Value) (items []string) {
	if v.Kind() == reflect.Struct {
		return []string{b.describe(v)}
	}
	for _, item := range v.Seq2() {
		if item.Kind() == reflect.Struct {
			items = append(items, b.describe(item))
		}
	}
	// Only the results for ACLs are identified by their position.
	if !strings.HasSuffix(v.Type().Elem().Name(), "ACLsResponseResult") {
		slices.Sort(items)
	}
	// The partition counts of the internal topics differ between the servers.
	if strings.HasSuffix(v.Type().Elem().Name(), "Partition") {
		items = slices.Compact(items)
	}
	return slices.DeleteFunc(items, unrelatedName.MatchString)
}

func hasData(v reflect.Value) bool {
	return v.CanInt() && v.Int() > 0 || (v.Kind() == reflect.String || v.Kind() == reflect.Slice) && v.Len() > 0
}

// outcome returns the verdict for an error code.
func outcome(code int16) string {
	if code == 0 {
		return "ok"
	}
	return "!" + kerr.TypedErrorForCode(code).Message
}
