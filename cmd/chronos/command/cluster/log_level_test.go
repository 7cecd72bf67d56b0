package cluster

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// broker050 responds to DescribeConfigs as version 0.5.0 does.
type broker050 struct{}

func (broker050) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{
		ErrorCode:    kerr.InvalidRequest.Code,
		ErrorMessage: new("configs of BROKER_LOGGER resources are not supported by this version"),
	}}}, nil
}

func TestLogLevelOfAnOlderBroker(t *testing.T) {
	_, err := levelChange{level: new("DEBUG")}.apply(t.Context(), broker050{}, "1")
	if !errors.Is(err, errFixedLevel) {
		t.Errorf("the error is %v", err)
	}
}
