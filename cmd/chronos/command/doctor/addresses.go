package doctor

import (
	"cmp"
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
)

// addressCondition names the condition or note for an advertised address that does not work here.
const addressCondition = "advertised_address"

// checkAddresses dials the advertised addresses.
func (r *report) checkAddresses(ctx context.Context, client *remote.HTTPClient) {
	if r.Status == health.StatusUnready || r.isIncomplete {
		return
	}
	var silent []int32
	for _, b := range r.Brokers {
		if !b.Responds {
			silent = append(silent, b.Node)
		}
	}
	wrong, isClient := client.WrongAddresses(ctx, r.cluster, silent)
	for _, e := range wrong {
		r.addAddress(e.Summary(), isClient || e.IsWrongAnywhere())
	}
}

func (r *report) addAddress(summary string, isProblem bool) {
	if !isProblem {
		r.Notes = append(r.Notes, health.Note{
			Name: addressCondition, Summary: summary,
			Remedy: "that is expected inside a container; if clients cannot connect either, " +
				remote.AddressRemedy,
		})
		return
	}
	r.add(overview.Condition{
		Name: addressCondition, Level: condition.Failing, Summary: summary, Remedy: remote.AddressRemedy,
	})
	slices.SortStableFunc(r.Conditions, func(a, b health.Condition) int {
		return cmp.Compare(b.Level, a.Level)
	})
}
