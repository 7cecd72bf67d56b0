package jobs

import (
	"testing"
)

func TestRedrivesThatCouldNotBeLoadedAgainAreRefused(t *testing.T) {
	if redrivesCall.Check(&redrivesRequest{}) == nil {
		t.Error("a request without a topic is accepted")
	}
	if err := redrivesCall.Check(&redrivesRequest{Topic: "letters"}); err != nil {
		t.Error(err)
	}
}
