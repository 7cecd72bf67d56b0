package metadata

import (
	"errors"
	"testing"
)

func TestUserLimitsNeedAUser(t *testing.T) {
	set := func(value float64, entity map[string]*string) Command {
		return Command{SetQuotas: &SetQuotas{Entity: entity, Set: map[string]*float64{QuotaShareSessions: &value}}}
	}
	user := map[string]*string{QuotaUser: new("a")}
	for _, c := range []Command{
		set(1.5, user), set(1e-9, user), set(0, user), set(1, map[string]*string{QuotaClientID: nil}),
		set(1, map[string]*string{QuotaUser: nil, QuotaClientID: nil}), set(1, map[string]*string{QuotaIP: nil}),
	} {
		if _, _, err := Apply(newImage(), c); !errors.Is(err, ErrInvalidQuota) {
			t.Errorf("%+v: %v", c.SetQuotas, err)
		}
	}
	image, _, _ := Apply(newImage(), set(3, user))
	image, _, _ = Apply(image, set(7, map[string]*string{QuotaUser: nil}))
	for principal, want := range map[string]int64{"User:a": 3, "User:b": 7, "": 0} {
		if got := image.LimitOf(QuotaShareSessions, principal); got != want {
			t.Errorf("%q has the limit %d, want %d", principal, got, want)
		}
	}
}
