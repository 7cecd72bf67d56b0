package jobs

import (
	"testing"
)

func TestRedrivesThatCouldNotBeLoadedAgainAreRefused(t *testing.T) {
	if redrivenCall.Check(&redrivenRequest{}) == nil || redrivesCall.Check(&redrivesRequest{}) == nil {
		t.Error("a request without a topic is accepted")
	}
	if err := redrivenCall.Check(&redrivenRequest{Topic: "letters"}); err != nil {
		t.Error(err)
	}
}
