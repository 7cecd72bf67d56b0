package topology

import (
	"encoding/json"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestHeartbeatsAbbreviateBrokers(t *testing.T) {
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	for range 200 {
		const ids = 40
		first := []int32{0, math.MaxInt32 - ids + 1}[rng.IntN(2)]
		var heard []int32
		for i := range int32(ids) {
			if rng.IntN(4) > 0 {
				heard = append(heard, first+i)
			}
		}
		var sent, received Heartbeat
		sent.SetReachable(heard)
		body, _ := json.Marshal(&sent)
		if err := json.Unmarshal(body, &received); err != nil {
			t.Fatal(err)
		}
		for i := range int32(ids) {
			if received.Reaches(first+i) != slices.Contains(heard, first+i) {
				t.Fatalf("%s is wrong about broker %d of %v", body, first+i, heard)
			}
		}
	}
}

func TestOnlyRemovedBrokersAreForgotten(t *testing.T) {
	image := clusterAt(t, metadata.FeatureLevel, 3)
	all := Heartbeats{2: {}, 3: {}, 7: {Version: image.Version()}, 8: {Version: image.Version() + 1}, 9: {aliveUntil: 1}}
	all.ForgetRemoved(image, forgetTicks)
	if got := slices.Sorted(maps.Keys(all)); !slices.Equal(got, []int32{2, 3, 8, 9}) {
		t.Errorf("the statuses of %v are kept", got)
	}
}
