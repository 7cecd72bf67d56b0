package flagvalue

import (
	"errors"
	"fmt"
	"math"
	"net"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// Value is a pflag.Value that parses a setting into Target. The environment and the configuration
// file also go through Set, so an invalid value gets the same error from every source.
type Value[T any] struct {
	Target *T
	Kind   string // the placeholder in --help
	Parse  func(text string) (T, error)
	Format func(value T) string
}

// Set parses text and stores the result, or returns an error that describes the valid values. It
// ignores surrounding spaces, and rejects surrounding quotes.
func (v *Value[T]) Set(text string) error {
	text, err := Bare(text)
	if err != nil {
		return err
	}
	value, err := v.Parse(text)
	if err != nil {
		// Retry in lower case to accept units such as 5S and 100MS.
		small, err2 := v.Parse(strings.ToLower(text))
		if err2 != nil {
			return err
		}
		if HasUnitM(text) {
			return fmt.Errorf("the unit M could be minutes or months; write %s for minutes, or count in "+
				"days (d)", strings.ToLower(text))
		}
		value = small
	}
	*v.Target = value
	return nil
}

// String formats the value in a form that Set accepts.
func (v *Value[T]) String() string {
	if v.Target == nil { // pflag calls String on a zero Value to detect default values.
		return ""
	}
	return v.Format(*v.Target)
}

// Type is the placeholder that --help shows for the value.
func (v *Value[T]) Type() string { return v.Kind }

// Integer returns a value for an integer in [lo, hi].
func Integer(target *int64, lo, hi int64) *Value[int64] {
	return &Value[int64]{
		Target: target, Kind: "n",
		Parse: func(text string) (int64, error) {
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil || n < lo || n > hi {
				return 0, fmt.Errorf("want a whole number from %d to %d", lo, hi)
			}
			return n, nil
		},
		Format: func(n int64) string { return strconv.FormatInt(n, 10) },
	}
}

// ListKind is the --help placeholder of a flag that takes a comma-separated list.
const ListKind = "names"

// Text returns a value for a non-empty string without control characters.
func Text(target *string, kind string) *Value[string] {
	return &Value[string]{
		Target: target, Kind: kind,
		Parse: func(text string) (string, error) {
			if text == "" {
				return "", fmt.Errorf("want a %s, not an empty value", kind)
			}
			return text, noControls(text)
		},
		Format: func(s string) string { return s },
	}
}

// Optional makes v accept the empty string, which selects the default behavior. Service files often
// set a variable to an empty value.
func Optional(v *Value[string]) *Value[string] {
	parse := v.Parse
	v.Parse = func(text string) (string, error) {
		if text == "" {
			return "", nil
		}
		return parse(text)
	}
	return v
}

// Boolean returns a value for true or false. Register it with NoOptDefVal, so that a bare --flag
// means true.
func Boolean(target *bool) *Value[bool] {
	return &Value[bool]{
		Target: target, Kind: "bool",
		Parse: func(text string) (bool, error) {
			switch strings.ToLower(text) {
			case "true", "1", "yes", "on":
				return true, nil
			case "false", "0", "no", "off":
				return false, nil
			default:
				return false, errors.New("want true or false")
			}
		},
		Format: strconv.FormatBool,
	}
}

// OneOf returns a value that accepts one of words, ignoring case. The error for any other input
// lists the words, and points out a near miss.
func OneOf(target *string, words ...string) *Value[string] {
	return &Value[string]{
		Target: target, Kind: strings.Join(words, "|"),
		Parse: func(text string) (string, error) {
			for _, word := range words {
				if usage.FoldName(text) == usage.FoldName(word) {
					return word, nil
				}
			}
			all := strings.Join(words, ", ")
			if word := usage.Nearest(text, words); word != "" {
				return "", fmt.Errorf("did you mean %s? Want one of %s", word, all)
			}
			return "", fmt.Errorf("want one of %s", all)
		},
		Format: func(s string) string { return s },
	}
}

// Duration returns a value for a duration in [lo, hi].
func Duration(target *time.Duration, lo, hi time.Duration) *Value[time.Duration] {
	return &Value[time.Duration]{
		Target: target, Kind: "duration",
		Parse: func(text string) (time.Duration, error) {
			d, err := parseDuration(text)
			if err != nil || d < lo || d > hi {
				return 0, fmt.Errorf("want a duration such as 100ms, 5s or 168h, from %s to %s",
					ShortDuration(lo), ShortDuration(hi))
			}
			return d, nil
		},
		Format: ShortDuration,
	}
}

// ShortDuration formats d without trailing zero units, such as 168h instead of 168h0m0s.
func ShortDuration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// SpanText is like ShortDuration, but formats a whole number of days as days, such as 7d.
func SpanText(d time.Duration) string {
	const day = 24 * time.Hour
	if d >= day && d%day == 0 {
		return strconv.FormatInt(int64(d/day), 10) + "d"
	}
	return ShortDuration(d)
}

// byteUnits are the suffixes of a size, in the order in which FormatSize prefers them. B comes
// after the others, so that MiB is not read as B.
var byteUnits = []struct {
	suffix string
	bytes  int64
}{
	{"TiB", 1 << 40},
	{"GiB", 1 << 30},
	{"MiB", 1 << 20},
	{"KiB", 1 << 10},
	{"TB", 1e12},
	{"GB", 1e9},
	{"MB", 1e6},
	{"KB", 1e3},
	{"B", 1},
	{"", 1},
}

// Size returns a value for a number of bytes in [lo, hi], written with a decimal (MB) or binary
// (MiB) unit.
func Size(target *int64, lo, hi int64) *Value[int64] {
	return &Value[int64]{
		Target: target, Kind: "size",
		Parse: func(text string) (int64, error) {
			n, ok := parseSize(text)
			if !ok {
				return 0, errors.New("want a size such as 512MB or 1GiB")
			}
			if n < lo || n > hi {
				return 0, fmt.Errorf("want a size from %s to %s", FormatSize(lo), FormatSize(hi))
			}
			return n, nil
		},
		Format: FormatSize,
	}
}

// parseSize reads "512MB", "1GiB", "1.5 GB" or a bare number of bytes.
func parseSize(text string) (int64, bool) {
	s := strings.ToLower(strings.TrimSpace(text))
	for _, unit := range byteUnits {
		digits, ok := strings.CutSuffix(s, strings.ToLower(unit.suffix))
		if !ok {
			continue
		}
		digits = strings.TrimSpace(digits)
		if strings.Trim(digits, "0123456789.") != "" {
			return 0, false // ParseFloat would read 1e9, inf and hexadecimal too
		}
		value, err := strconv.ParseFloat(digits, 64)
		if err != nil || value*float64(unit.bytes) >= math.MaxInt64 {
			return 0, false
		}
		return int64(value * float64(unit.bytes)), true
	}
	return 0, false
}

// FormatSize prints a size in the largest unit that divides it, so that parseSize reads it back.
func FormatSize(n int64) string {
	for _, unit := range byteUnits {
		if n >= unit.bytes && n%unit.bytes == 0 {
			return strconv.FormatInt(n/unit.bytes, 10) + unit.suffix
		}
	}
	return strconv.FormatInt(n, 10) + "B"
}

// Address returns a value for host:port. An empty host means every interface, and port 0 means any
// free port.
func Address(target *string) *Value[string] {
	return &Value[string]{
		Target: target, Kind: "host:port",
		Parse: func(text string) (string, error) {
			host, port, err := splitAddress(text)
			if err != nil {
				return "", err
			}
			return net.JoinHostPort(host, strconv.Itoa(port)), nil
		},
		Format: func(s string) string { return s },
	}
}

// Advertised returns a value for an address that clients can dial, which needs a host and a nonzero
// port. An empty value means that the address is derived from the listen address.
func Advertised(target *string) *Value[string] {
	v := Address(target)
	v.Parse = func(text string) (string, error) {
		if text == "" {
			return "", nil
		}
		host, port, err := splitAddress(text)
		if err != nil {
			return "", err
		}
		if host == "" || port == 0 {
			return "", errors.New("want an address that clients can reach, such as broker1.example.com:9092")
		}
		if ip := net.ParseIP(host); ip != nil && ip.IsUnspecified() {
			return "", fmt.Errorf("clients cannot connect to %s; want an address of this machine", host)
		}
		return net.JoinHostPort(host, strconv.Itoa(port)), nil
	}
	return v
}

// splitAddress checks host:port and returns its parts.
func splitAddress(text string) (host string, port int, err error) {
	host, portText, err := net.SplitHostPort(text)
	if err != nil {
		return "", 0, errors.New("want host:port, such as 127.0.0.1:9092")
	}
	port, err = strconv.Atoi(portText)
	if err != nil || port < 0 || port > math.MaxUint16 {
		return "", 0, fmt.Errorf("want a port from 0 to %d after the colon", math.MaxUint16)
	}
	if i := strings.IndexFunc(host, notInHost); i >= 0 {
		return "", 0, fmt.Errorf(
			"%q cannot be in the name of a host; want host:port, such as 127.0.0.1:9092",
			[]rune(host[i:])[0])
	}
	return host, port, nil
}

// notInHost reports whether r is invalid in a host name or IP address. IPv6 addresses use ':' and
// '%'.
func notInHost(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-._:%", r)
}

// RoundedSize formats a size in binary units, with about three digits.
func RoundedSize(n int64) string {
	const units = "KMGTPE"
	if n < 1<<10 {
		return fmt.Sprintf("%d B", n)
	}
	value, unit := float64(n)/(1<<10), 0
	for value >= 1000 && unit < len(units)-1 {
		value, unit = value/(1<<10), unit+1
	}
	if value < 10 {
		return fmt.Sprintf("%.1f %ciB", value, units[unit])
	}
	return fmt.Sprintf("%.0f %ciB", value, units[unit])
}
