package config

import "testing"

// TestBytesPerSecondAsJavaWritesIt checks the format that the Javadoc of Double.toString specifies.
func TestBytesPerSecondAsJavaWritesIt(t *testing.T) {
	for n, want := range map[int64]string{
		0: "1.7976931348623157E308", 1: "1.0", 3 << 20: "3145728.0", 9_999_999: "9999999.0",
		10_000_000: "1.0E7", 16 << 20: "1.6777216E7", 1 << 30: "1.073741824E9", 123_456_789: "1.23456789E8",
	} {
		if got := bytesPerSecond(n); got != want {
			t.Errorf("%d is %q, want %q", n, got, want)
		}
	}
}
