package httpapi

import (
	"strings"
	"testing"
)

func TestEveryRouteDeclaresItsCheck(t *testing.T) {
	d := loadSpec(t)
	for _, r := range routes {
		if r.check == nil {
			t.Errorf("%s %s has no check; see check.go", r.method, r.path)
		}
		if at(d.root, "paths", r.path, strings.ToLower(r.method), "x-permission") == nil {
			t.Errorf("%s %s has no x-permission in openapi.yaml", r.method, r.path)
		}
		if r.mutates == (r.method == "GET" || r.path == "/v1/schedules/preview" || r.path == runsPath+"/wait") {
			t.Errorf("%s %s: exactly the routes that change state must set mutates", r.method, r.path)
		}
	}
}

// Patterns returns the method and path of each route.
func Patterns() (all []string) {
	for _, r := range routes {
		all = append(all, r.method+" "+r.path)
	}
	return all
}
