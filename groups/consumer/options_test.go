package consumer

import (
	"errors"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// Members can choose only the configured assignors, of which the first is the default.
func TestConfiguredAssignors(t *testing.T) {
	all, one := Options{}, Options{Assignors: []string{assignor.NameRange}}
	for _, o := range []*Options{&all, &one} {
		o.EnsureDefaults()
		if err := o.Validate(); err != nil {
			t.Fatal(err)
		}
	}
	if got := NewGroup("g", &all).Describe().Assignor; got != assignor.NameUniform {
		t.Errorf("the default is %s", got)
	}
	if got := NewGroup("g", &one).Describe().Assignor; got != assignor.NameRange {
		t.Errorf("with one, the default is %s", got)
	}
	r := HeartbeatRequest{MemberID: "m", MemberEpoch: 1, Assignor: new(assignor.NameUniform)}
	if err := r.Validate(&all); err != nil {
		t.Error(err)
	}
	err := r.Validate(&one)
	if !errors.Is(err, ErrUnsupportedAssignor) || !strings.HasSuffix(err.Error(), "Supported assignors: range.") {
		t.Errorf("a disallowed assignor returned %v", err)
	}
	one.Assignors = []string{"none"}
	if err := one.Validate(); err == nil {
		t.Error("an assignor that does not exist is accepted")
	}
}
