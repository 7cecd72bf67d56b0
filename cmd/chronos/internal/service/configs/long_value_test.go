package configs

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type respondsWith []kmsg.DescribeConfigsResponseResourceConfig

func (r respondsWith) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{Configs: r}}}, nil
}

func TestTheEntriesOfALongValueAreJoined(t *testing.T) {
	broker := respondsWith{{Name: "a", Value: new("one, ")}, {Name: "a", Value: new("two")}, {Name: "b", Value: new("1")}}
	got, err := Query{Kind: Topic}.Get(t.Context(), broker, "t")
	if err != nil || got["a"].Text != "one, two" || got["b"].Text != "1" {
		t.Errorf("%+v, %v", got, err)
	}
}
