package progressbar

import "testing"

func TestStatusLineFitsTheTerminal(t *testing.T) {
	for _, c := range []struct {
		share   float64
		columns int
		want    string
	}{
		{0.5, 27, "|████████        | 3s left"},
		{7, 80, "|████████████████| 3s left"},
		{0.5, 26, "3s left"},
		{-1, 80, "3s left"},
		{0.5, 3, "3s"},
	} {
		if got := statusLine(c.share, "3s left", c.columns); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
