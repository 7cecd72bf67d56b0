package flagvalue

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
)

// Brokers returns a value for a list of Kafka addresses. It accepts the forms that Kafka settings
// have: commas or spaces between addresses, listener names such as PLAINTEXT://, and no port.
func Brokers(target *[]string) *Value[[]string] {
	return &Value[[]string]{
		Target: target, Kind: "host:port,...", Parse: parseBrokers,
		Format: func(all []string) string { return strings.Join(all, ",") },
	}
}

func parseBrokers(text string) (all []string, _ error) {
	words := strings.FieldsFunc(text, func(r rune) bool { return r == ',' || Invisible(r) })
	for _, word := range words {
		addr, err := parseBroker(word)
		if err != nil && len(words) > 1 {
			return nil, fmt.Errorf("address %q: %w", word, err)
		} else if err != nil {
			return nil, err
		}
		if !slices.Contains(all, addr) {
			all = append(all, addr)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("want one or more addresses, such as %s", defaults.KafkaAddr)
	}
	return all, nil
}

func parseBroker(text string) (addr string, _ error) {
	if listener, rest, ok := strings.Cut(text, "://"); ok {
		switch name := strings.ToUpper(listener); {
		case name == "HTTP" || name == "HTTPS":
			return "", errors.New("want a Kafka address; the address of the HTTP API belongs in --http")
		case strings.Contains(name, "SSL") || strings.Contains(name, "SASL"):
			return "", errors.New("want host:port without the protocol; TLS and SASL are settings of " +
				"a profile, see chronos profile set --help")
		}
		text = strings.TrimSuffix(rest, "/")
	}
	// A bare number is a port without a host, so it does not get the default port.
	if isBareHost(text) && strings.Trim(text, "0123456789") != "" {
		_, port, _ := net.SplitHostPort(defaults.KafkaAddr)
		text = net.JoinHostPort(strings.Trim(text, "[]"), port)
	}
	err := Address(&addr).Set(text)
	return addr, err
}

// isBareHost reports whether text is a host name or an IP address without a port.
func isBareHost(text string) bool {
	_, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(text, "["), "]"))
	return err == nil || !strings.Contains(text, ":")
}

// HTTPAddress returns a value for the address of a server's HTTP API, written as host:port or as a
// URL without a path. The value keeps the prefix https://, and drops http://.
func HTTPAddress(target *string) *Value[string] {
	v := Address(target)
	v.Parse = func(text string) (addr string, _ error) {
		rest, isTLS := strings.CutPrefix(text, "https://")
		text = strings.TrimSuffix(strings.TrimPrefix(rest, "http://"), "/")
		if Address(&addr).Set(text) != nil {
			return "", fmt.Errorf("want one host:port, such as %s", defaults.HTTPAddr)
		}
		if isTLS {
			addr = "https://" + addr
		}
		return addr, nil
	}
	return v
}

// IsLoopback reports whether a host name or an IP address always stands for this machine.
func IsLoopback(host string) bool {
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}
