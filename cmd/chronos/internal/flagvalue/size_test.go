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

func TestRoundedSize(t *testing.T) {
	for n, want := range map[int64]string{
		0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 9 << 20: "9.0 MiB", 999 << 20: "999 MiB",
		1001 << 20: "1.0 GiB", 1 << 62: "4.0 EiB",
	} {
		if got := RoundedSize(n); got != want {
			t.Errorf("%d is shown as %s, want %s", n, got, want)
		}
	}
}
