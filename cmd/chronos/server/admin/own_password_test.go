package admin

import "testing"

func TestOwnPasswordChangesArePaced(t *testing.T) {
	var p passwordChanges
	if !p.admit("a", 0) || p.admit("a", passwordChangePause-1) || !p.admit("b", 1) || !p.admit("a", passwordChangePause) {
		t.Errorf("the recent changes are %v", p.at)
	}
}
