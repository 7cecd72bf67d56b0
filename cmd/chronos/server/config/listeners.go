package config

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Off, as Config.KafkaAddr, removes the default listener.
const Off = "off"

var listenerName = regexp.MustCompile(`^[a-z0-9_-]{1,64}$`)

// Listener holds the effective settings of one listener for Kafka clients.
type Listener struct {
	Name       string
	Protocol   api.Protocol
	Addr       string
	Advertised string   // derived from Addr if empty
	Mechanisms []string // empty unless the protocol uses SASL
	// Authenticates is false if the listener's clients are User:ANONYMOUS.
	Authenticates bool
}

// IsDefault reports whether the listener is the one at --kafka-addr.
func (l Listener) IsDefault() bool { return l.Name == metadata.DefaultListener }

// Flag names the setting that holds the listener's address.
func (l Listener) Flag() string {
	if l.IsDefault() {
		return "--kafka-addr"
	}
	return fmt.Sprintf("--listeners (%s)", l.Name)
}

// IsLoopback reports whether the host of addr is "localhost" or a loopback address.
func IsLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return flagvalue.IsLoopback(host)
}

// addressOrOff returns a value for host:port or the word Off.
func addressOrOff(target *string) *flagvalue.Value[string] {
	v := flagvalue.Address(target)
	parse := v.Parse
	v.Parse = func(text string) (string, error) {
		if text == Off {
			return Off, nil
		}
		return parse(text)
	}
	return v
}

// Listeners returns the listeners of a Config that has passed Check. The default listener comes
// first, unless it is off.
func (c *Config) Listeners() []Listener {
	all, _ := c.parseListeners() // Check has validated the lists.
	return all
}

func (c *Config) parseListeners() (all []Listener, _ error) {
	s := &c.Security
	if c.KafkaAddr != Off {
		protocol, err := api.ParseProtocol(s.KafkaProtocol)
		if err != nil {
			return nil, usage.Errorf("--kafka-protocol: %v", err)
		}
		all = []Listener{{
			Name: metadata.DefaultListener, Protocol: protocol, Addr: c.KafkaAddr,
			Advertised: c.AdvertisedAddr,
		}}
	}
	for _, item := range splitList(s.Listeners) {
		l, err := parseListener(item)
		if err != nil {
			return nil, usage.Errorf("--listeners has %q: %v", item, err)
		}
		all = append(all, l)
	}
	for _, item := range splitList(s.AdvertisedListeners) {
		if err := setAdvertised(all, item); err != nil {
			return nil, usage.Errorf("--advertised-listeners has %q: %v", item, err)
		}
	}
	for i, l := range all {
		all[i].Authenticates = l.Protocol.UsesSASL() || l.Protocol == api.SSL && s.ClientCA != ""
		all[i].Mechanisms = s.mechanismsOn(l)
	}
	return all, nil
}

// parseListener parses NAME=PROTOCOL://HOST:PORT. As in Kafka, a listener without a name is named
// after its protocol, and the letter case of a name is ignored.
func parseListener(item string) (l Listener, err error) {
	head, addr, ok := strings.Cut(item, "://")
	if !ok {
		return l, errors.New("want NAME=PROTOCOL://HOST:PORT, such as apps=sasl_ssl://0.0.0.0:9094")
	}
	name, protocol, isNamed := strings.Cut(strings.ToLower(head), "=")
	l.Name = name
	if !isNamed {
		protocol = name
	}
	l.Protocol, err = api.ParseProtocol(strings.ReplaceAll(protocol, "-", "_"))
	switch {
	case err != nil:
		return l, fmt.Errorf("%w, as in apps=sasl_ssl://0.0.0.0:9094", err)
	case l.IsDefault():
		return l, errors.New("set the default listener with --kafka-addr and --kafka-protocol")
	case name == "http":
		return l, errors.New("the audit log uses the name http for --http-addr; choose another name")
	case !listenerName.MatchString(name):
		return l, errors.New("want a name of up to 64 letters, digits, hyphens and underscores")
	}
	err = flagvalue.Address(&l.Addr).Set(addr)
	return l, err
}

// setAdvertised applies NAME=HOST:PORT, or Kafka's NAME://HOST:PORT, to the named listener.
func setAdvertised(all []Listener, item string) error {
	name, addr, _ := strings.Cut(strings.Replace(item, "://", "=", 1), "=")
	i := slices.IndexFunc(all, func(l Listener) bool { return strings.EqualFold(l.Name, name) })
	switch {
	case addr == "" || strings.Contains(addr, "="):
		return errors.New("want NAME=HOST:PORT, such as apps=broker1.example.com:9094")
	case strings.EqualFold(name, metadata.DefaultListener):
		return errors.New("set the address of the default listener with --advertised-addr")
	case i < 0:
		return fmt.Errorf("there is no listener %s; correct the name, or add it to --listeners", name)
	case all[i].Advertised != "":
		return fmt.Errorf("the listener %s is listed twice; remove one entry", name)
	}
	return flagvalue.Advertised(&all[i].Advertised).Set(addr)
}

// checkListeners rejects listeners that are malformed or conflict with each other.
func (c *Config) checkListeners() error {
	all, err := c.parseListeners()
	switch isOff := c.KafkaAddr == Off; {
	case err != nil:
		return err
	case len(all) == 0:
		return usage.Errorf("--kafka-addr off leaves no listener for Kafka clients; add one with " +
			"--listeners, or give --kafka-addr an address")
	case len(all) > topology.ListenersMax:
		return usage.Errorf("there are %d listeners, and the maximum is %d; shorten --listeners",
			len(all), topology.ListenersMax)
	case isOff && c.AdvertisedAddr != "":
		return usage.Errorf("--advertised-addr has no effect with --kafka-addr off; remove it, and " +
			"use --advertised-listeners for the other listeners")
	case isOff && c.Security.KafkaProtocol != api.Plaintext.String():
		return usage.Errorf("--kafka-protocol has no effect with --kafka-addr off; remove it")
	}
	for i, l := range all {
		for _, earlier := range all[:i] {
			err = cmp.Or(err, checkDistinct(earlier, l))
		}
		if c.Cluster.IsEnabled() && hasFreePort(l.Addr) && l.Advertised == "" {
			return usage.Errorf("%s needs a fixed port in a cluster, because other brokers advertise it "+
				"to clients", l.Flag())
		}
	}
	return err
}

func hasFreePort(addr string) bool { return strings.HasSuffix(addr, ":0") }

func checkDistinct(a, b Listener) error {
	switch advertised := cmp.Or(a.Advertised, a.Addr); {
	case a.Name == b.Name:
		return usage.Errorf("--listeners has two listeners named %s; rename one", a.Name)
	case a.Addr == b.Addr && !hasFreePort(a.Addr):
		return usage.Errorf("%s and %s both listen on %s; change one port, or set --kafka-addr off if "+
			"the default listener is not needed", a.Flag(), b.Flag(), a.Addr)
	case advertised == cmp.Or(b.Advertised, b.Addr) && !hasFreePort(advertised):
		return usage.Errorf("the listeners %s and %s both advertise %s; correct --advertised-listeners",
			a.Name, b.Name, advertised)
	}
	return nil
}
