package idfilter

import "testing"

func TestRebuildKeepsIDsAddedMeanwhile(t *testing.T) {
	p := Pair{Ready: New(0)}
	p.AddNew([]uint64{Hash("deleted"), Hash("stored")})
	p.Next = New(0)
	p.AddNew([]uint64{Hash("new")})
	p.Next.AddNew([]uint64{Hash("stored"), Hash("stored")})
	if !p.Ready.Has("new") || p.Added() != 3 {
		t.Errorf("the old filter has %d IDs, want all 3", p.Added())
	}
	p.Install()
	if !p.Ready.Has("new") || !p.Ready.Has("stored") || p.Added() != 2 || p.Next != nil {
		t.Errorf("the rebuilt filter has %d IDs, want the stored and the new one", p.Added())
	}
}
