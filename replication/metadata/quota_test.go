package metadata

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

func setQuotas(entity map[string]*string, set map[string]*float64) Command {
	return Command{SetQuotas: &SetQuotas{Entity: entity, Set: set}}
}

var everyClient = map[string]*string{QuotaClientID: nil}

func TestQuotas(t *testing.T) {
	m := applyAll(t, newImage(),
		setQuotas(everyClient, map[string]*float64{QuotaProduced: new(1000.0), QuotaRequestPercentage: new(50.5)}),
		setQuotas(map[string]*string{QuotaClientID: new("a"), QuotaUser: new("u")},
			map[string]*float64{QuotaFetched: new(7.0)}))
	before := m
	m = applyAll(t, m,
		setQuotas(everyClient, map[string]*float64{QuotaProduced: nil, QuotaRequestPercentage: new(60.0), "gone": nil}),
		setQuotas(map[string]*string{QuotaClientID: new("a"), QuotaUser: new("u")},
			map[string]*float64{QuotaFetched: nil}))
	all := QuotaEntity{ClientID: QuotaPart{Given: true}}
	if got := m.Quotas(); len(got) != 1 || !maps.Equal(got[all], Quotas{QuotaRequestPercentage: 60}) {
		t.Errorf("the quotas are %v", got)
	}
	if got := before.Quotas(); len(got) != 2 ||
		!maps.Equal(got[all], Quotas{QuotaProduced: 1000, QuotaRequestPercentage: 50.5}) {
		t.Errorf("a change reached an older image: %v", got)
	}
}

func TestQuotasAreRefused(t *testing.T) {
	full := newImage()
	for i := range quotaEntitiesMax {
		full.quotas[QuotaEntity{ClientID: QuotaPart{true, fmt.Sprint(i)}}] = Quotas{QuotaRequestPercentage: 1}
	}
	one := func(name string, value float64) map[string]*float64 { return map[string]*float64{name: &value} }
	address := map[string]*string{QuotaIP: new("127.0.0.1")}
	for _, c := range []struct {
		m      *Image
		entity map[string]*string
		set    map[string]*float64
		want   string
	}{
		{newImage(), nil, one(QuotaRequestPercentage, 1), "Invalid empty client quota entity"},
		{
			newImage(),
			map[string]*string{"group": nil},
			one(QuotaRequestPercentage, 1),
			"Unhandled client quota entity type: group",
		},
		{newImage(), map[string]*string{QuotaUser: new("")}, one(QuotaRequestPercentage, 1), "Empty user not supported"},
		{
			newImage(), map[string]*string{QuotaIP: nil, QuotaUser: nil}, one(QuotaRequestPercentage, 1), "Invalid quota entity",
		},
		{newImage(), map[string]*string{QuotaIP: new("localhost")}, one(QuotaConnections, 1), "not a valid IP"},
		{
			newImage(),
			map[string]*string{QuotaUser: new(strings.Repeat("u", 1001))},
			one(QuotaRequestPercentage, 1),
			"not 1001",
		},
		{newImage(), everyClient, one("rate", 1), "Invalid configuration key rate"},
		{newImage(), everyClient, one(QuotaConnections, 1), "Invalid configuration key connection_creation_rate"},
		{newImage(), address, one(QuotaRequestPercentage, 1), "Invalid configuration key request_percentage"},
		{newImage(), everyClient, one(QuotaProduced, 0), "must be greater than 0"},
		{newImage(), everyClient, one(QuotaProduced, math.NaN()), "must be greater than 0"},
		{newImage(), everyClient, one(QuotaProduced, 1e19), "too large"},
		{newImage(), everyClient, one(QuotaProduced, 1.5), "cannot be a fractional value"},
		{newImage(), everyClient, one(QuotaMutations, 0.5), ""},
		{newImage(), address, one(QuotaConnections, 5), ""},
		{full, everyClient, one(QuotaRequestPercentage, 1), "10000 entities have quotas already"},
		{full, map[string]*string{QuotaClientID: new("7")}, one(QuotaRequestPercentage, 2), ""},
	} {
		next, _, err := Apply(c.m, setQuotas(c.entity, c.set))
		switch {
		case c.want == "" && err != nil:
			t.Errorf("%v: %v", c.set, err)
		case c.want != "" && (!errors.Is(err, ErrInvalidQuota) || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%v: %v, want %q", c.set, err, c.want)
		case c.want != "" && next != c.m:
			t.Errorf("%v: a refused command changed the image", c.set)
		}
	}
}

// TestQuotasSurviveRestarts restarts once from the command log and once from a snapshot.
func TestQuotasSurviveRestarts(t *testing.T) {
	fs := vfs.NewCrash(1)
	s := openStore(t, fs)
	for _, entity := range []map[string]*string{everyClient, {QuotaUser: nil, QuotaClientID: new("b")}} {
		if _, err := s.Propose(setQuotas(entity, map[string]*float64{QuotaRequestPercentage: new(0.1)})); err != nil {
			t.Fatal(err)
		}
	}
	want := s.Image().Quotas()
	for _, snapshots := range []bool{false, true} {
		for range SnapshotEvery {
			if !snapshots {
				break
			}
			if _, err := s.Propose(Command{AllocateProducerIDs: &AllocateProducerIDs{Count: 1}}); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s = openStore(t, fs)
		if got := s.Image().Quotas(); len(want) != 2 || !maps.EqualFunc(got, want, maps.Equal[Quotas, Quotas]) {
			t.Fatalf("after a restart (snapshot %v) there are %v, want %v", snapshots, got, want)
		}
	}
}
