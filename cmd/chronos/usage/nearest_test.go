package usage

import "testing"

func TestNearest(t *testing.T) {
	names := []string{"data-dir", "fsync-mode", "fsync-interval", "http-addr", "kafka-addr"}
	for got, want := range map[string]string{
		"datadir": "data-dir", "DATA_DIR": "data-dir", "fsync": "fsync-mode", "interval": "fsync-interval",
		"htp-addr": "http-addr", "kafka": "kafka-addr",
	} {
		if name := Nearest(got, names); name != want {
			t.Errorf("Nearest(%q) = %q, want %q", got, name, want)
		}
	}
}

func TestOnlyNearMissesAreSuggested(t *testing.T) {
	names := []string{"in", "at", "from", "output", "due-from", "http", "help", "group", "move", "committed"}
	for got, want := range map[string]string{
		"hepl": "help", "form": "from", "grop": "group", "comittd": "committed", "commit": "committed", "IN": "in",
		"topic": "", "count": "", "dry-run": "", "version": "", "backup": "", "remove": "", "id": "", "put": "", "": "",
	} {
		if name := Nearest(got, names); name != want {
			t.Errorf("Nearest(%q) = %q, want %q", got, name, want)
		}
	}
	if name := Nearest("max", []string{"max-size", "max-age", "max-count", "group-max-size"}); name != "" {
		t.Errorf("a word of many names suggests %q", name)
	}
}
