package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// UserUsage is what one user holds of a resource that a quota can limit.
type UserUsage struct {
	Quota, Principal string
	Used             int64
	Limit            int64 // 0 if there is none
}

var userFamilies = []family{
	{
		"chronos_user_usage", "Partitions, share sessions or bytes of coordinator memory that a user " +
			"holds, by the quota that limits them.", prometheus.GaugeValue, "quota,principal",
		eachUser(func(u UserUsage) int64 { return u.Used }),
	},
	{
		"chronos_user_limit", "Limit on chronos_user_usage, for the users that have one.",
		prometheus.GaugeValue, "quota,principal", eachUser(func(u UserUsage) int64 { return u.Limit }),
	},
}

// eachUser builds the read function of a family with a sample for each value above 0.
func eachUser(read func(UserUsage) int64) func(Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 {
		out := make(map[string]float64, len(s.Users))
		for _, u := range s.Users {
			if value := read(u); value > 0 {
				out[u.Quota+labelSeparator+strings.ToValidUTF8(u.Principal, "\uFFFD")] = float64(value)
			}
		}
		return out
	}
}
