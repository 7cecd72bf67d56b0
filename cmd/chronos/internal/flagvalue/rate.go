package flagvalue

import (
	"errors"
	"strings"
)

// RateMin is the lowest rate limit in bytes per second. A lower number has probably lost its unit.
const RateMin = 1000

// ErrRateInBits is the error for a rate such as 50Mbps.
var ErrRateInBits = errors.New("want bytes per second, such as 50MB/s, and not bits")

// ParseRate reads bytes per second, such as 50MiB, 50M or 50MB/s.
func ParseRate(text string) (int64, error) {
	size, err := Bare(text)
	if err != nil {
		return 0, err
	}
	if strings.HasSuffix(size, "bps") || strings.Contains(strings.ToLower(size), "bit") {
		return 0, ErrRateInBits
	}
	size = strings.ToLower(size)
	for _, perSecond := range []string{"/s", "/sec", "/second", "ps"} {
		size = strings.TrimSuffix(size, perSecond)
	}
	if strings.TrimRight(size, "kmgi") != size { // 50M and 50Mi
		size += "b"
	}
	bytes, ok := parseSize(size)
	if !ok {
		return 0, errors.New("want bytes per second, such as 50MiB or 50MB/s")
	}
	return bytes, nil
}

// RateLimit returns a value for a limit in bytes per second. It stores 0 for no limit.
func RateLimit(target *int64) *Value[int64] {
	return &Value[int64]{
		Target: target, Kind: "rate",
		Parse: func(text string) (int64, error) {
			switch strings.ToLower(text) {
			case "off", "none", "unlimited":
				return 0, nil
			}
			bytes, err := ParseRate(text)
			if err == nil && bytes < RateMin && strings.ContainsAny(text, "123456789") {
				return 0, errors.New("the rate is below 1KB/s; add a unit as in 50MiB, or use unlimited")
			}
			return bytes, err
		},
		Format: func(bytes int64) string {
			if bytes == 0 {
				return "unlimited"
			}
			return FormatSize(bytes) + "/s"
		},
	}
}
