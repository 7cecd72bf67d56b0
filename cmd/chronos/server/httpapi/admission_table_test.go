package httpapi

import "testing"

func TestEveryRouteWithRecordsDeclaresItsQuota(t *testing.T) {
	for _, r := range routes {
		isRead := r.quota == fetched || r.quota == polled
		if r.quota != backedUp && r.reveals != isRead || r.class == produces && r.quota != produced {
			t.Errorf("%s %s has the wrong quota; see metering", r.method, r.path)
		}
	}
}

// MeteredPatterns returns the routes that transfer records.
func MeteredPatterns() (all []string) {
	for _, r := range routes {
		if r.quota != noRecords {
			all = append(all, r.method+" "+r.path)
		}
	}
	return all
}
