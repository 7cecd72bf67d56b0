package flagvalue

import "testing"

func TestSizes(t *testing.T) {
	for text, want := range map[string]int64{
		"512MB": 512e6, "512MiB": 512 << 20, "1GiB": 1 << 30, "1.5 GB": 1.5e9, "2tib": 2 << 40, "7": 7,
		"8b": 8, "64 KiB": 64 << 10,
	} {
		if got, ok := parseSize(text); !ok || got != want {
			t.Errorf("parseSize(%q) = %d, %v, want %d", text, got, ok, want)
		}
		if got, ok := parseSize(FormatSize(want)); !ok || got != want {
			t.Errorf("FormatSize(%d) = %q reads as %d", want, FormatSize(want), got)
		}
	}
	for _, text := range []string{"", "MB", "-1", "1e3", "inf", "1XB", "1 2", "0x10", "9999999999TB", "1..2"} {
		if got, ok := parseSize(text); ok {
			t.Errorf("parseSize(%q) = %d, want a failure", text, got)
		}
	}
}
