package quota

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func alice(id string) Client { return ClientOf("User:alice", id) }

// An explicit name takes precedence over a default, and a user over a client ID.
func TestQuotaPrecedence(t *testing.T) {
	user, id, byDefault := named("alice"), named("a"), named("")
	owners := []metadata.QuotaEntity{ // in order of precedence
		{User: user, ClientID: id},
		{User: user, ClientID: byDefault},
		{User: user},
		{User: byDefault, ClientID: id},
		{User: byDefault, ClientID: byDefault},
		{User: byDefault},
		{ClientID: id},
		{ClientID: byDefault},
	}
	limits := Limits{
		{User: named("somebody else")}: {metadata.QuotaRequestPercentage: 1},
		{ClientID: named("b")}:         {metadata.QuotaRequestPercentage: 1},
	}
	if _, rate := resolveClient(limits, metadata.QuotaRequestPercentage, alice("a")); rate != 0 {
		t.Errorf("client a got rate %v from another entity's quota", rate)
	}
	for i := len(owners) - 1; i >= 0; i-- {
		limits[owners[i]] = metadata.Quotas{metadata.QuotaRequestPercentage: float64(10 + i)}
		owner, rate := resolveClient(limits, metadata.QuotaRequestPercentage, alice("a"))
		if rate != float64(10+i) {
			t.Errorf("with %+v client a has rate %v, want %d", owners[i], rate, 10+i)
		}
		// A user quota without a client ID is shared by all clients of the user.
		if shared := owners[i].User.Given && !owners[i].ClientID.Given; shared != (owner.client == "") {
			t.Errorf("with %+v the entity is %+v", owners[i], owner)
		}
		if _, rate := resolveClient(limits, metadata.QuotaProduced, alice("a")); rate != 0 {
			t.Errorf("another quota is %v", rate)
		}
	}
}

// A client that uses random amounts and obeys its throttle times achieves the configured rate, and
// never exceeds it by more than the burst.
func TestClientsGetTheirRate(t *testing.T) {
	for seed := range seeds.First(200) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 1))
			rate := float64(1 + rng.IntN(1000))
			limits := Limits{{ClientID: named("")}: {metadata.QuotaProduced: rate}}
			b, now, taken, largest, idle := NewRegistry(), time.Duration(0), 0.0, 0.0, time.Duration(0)
			for range 300 {
				amount := rate * 5 * rng.Float64()
				taken, largest = taken+amount, max(largest, amount)
				wait := b.Record(limits, metadata.QuotaProduced, alice("a"), amount, now)
				b.Record(limits, metadata.QuotaProduced, alice("b"), 1e12, now) // must not affect client a
				now += wait
				if allowed := rate*(now+burst).Seconds() + 1; taken > allowed {
					t.Fatalf("used %v in %v at a rate of %v per second", taken, now, rate)
				}
				if wait == 0 {
					pause := time.Duration(rng.IntN(2)) * time.Duration(rng.IntN(int(3*time.Second)))
					now, idle = now+pause, idle+pause
				}
			}
			if least := rate * (now - idle).Seconds(); taken < least-1 {
				t.Errorf("used only %v in %v of throttling at a rate of %v per second", taken, now-idle, rate)
			}
		})
	}
}

// A full registry removes empty buckets to make room, and keeps the others.
func TestFullRegistry(t *testing.T) {
	limits := Limits{{ClientID: named("")}: {metadata.QuotaProduced: 1}}
	b := NewRegistry()
	for i := range bucketsMax {
		amount := 20.0
		if i%2 == 0 {
			amount = 1
		}
		b.Record(limits, metadata.QuotaProduced, alice(fmt.Sprint(i)), amount, 0)
	}
	if wait := b.Record(limits, metadata.QuotaProduced, alice("new"), 100, time.Millisecond); wait != 0 {
		t.Errorf("a new client is throttled for %v while the registry is full", wait)
	}
	if wait := b.Record(limits, metadata.QuotaProduced, alice("new"), 100, 2*time.Second); wait != 90*time.Second {
		t.Errorf("a new client is throttled for %v, want 90s", wait)
	}
	if wait := b.Record(limits, metadata.QuotaProduced, alice("1"), 0, 2*time.Second); wait != 8*time.Second {
		t.Errorf("an existing client is throttled for %v, want 8s", wait)
	}
}

func TestWaitsAreBounded(t *testing.T) {
	owner := metadata.QuotaEntity{ClientID: named("")}
	limits := Limits{owner: {metadata.QuotaProduced: 1e-300, metadata.QuotaRequestPercentage: 1}}
	b := NewRegistry()
	if wait := b.Record(limits, metadata.QuotaProduced, alice("a"), 1e300, 0); wait != waitMax {
		t.Errorf("the wait is %v, want %v", wait, waitMax)
	}
	if wait := b.Record(limits, metadata.QuotaRequestPercentage, alice("a"), 1e6, 0); wait != workWaitMax {
		t.Errorf("the wait for processor time is %v, want %v", wait, workWaitMax)
	}
}
