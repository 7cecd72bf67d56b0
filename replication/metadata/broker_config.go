package metadata

import (
	"fmt"
	"maps"
	"math"
	"strconv"
)

// This file has the dynamic broker configs that are not defaults of topic configs: Kafka's
// replication throttles. Each can be set for one broker, and as the default of all brokers.

// Names of the broker configs.
const (
	ConfigReceiveRate = "follower.replication.throttled.rate"
	ConfigSendRate    = "leader.replication.throttled.rate"
	ConfigLogDirsRate = "replica.alter.log.dirs.io.max.bytes.per.second"
)

const (
	// AllBrokers is the node ID under which the cluster-wide defaults are stored.
	AllBrokers int32 = -1
	// NoRateLimit is Kafka's value for a rate without a limit.
	NoRateLimit int64 = math.MaxInt64
)

// BrokerConfigDefs is the table of broker configs, ordered by name.
var BrokerConfigDefs = []ConfigDef{
	{
		Name: ConfigReceiveRate, Type: ConfigLong, check: atLeast(0),
		Doc: "The bytes per second at which a broker receives copies of replicas, in addition to " +
			"what clients write to them. If it is not set, copies yield to client writes.",
	},
	{
		Name: ConfigSendRate, Type: ConfigLong, check: atLeast(0),
		Doc: "The bytes per second at which a broker sends copies of replicas, in addition to " +
			"what clients write to them. If it is not set, copies yield to client writes.",
	},
	{
		Name: ConfigLogDirsRate, Type: ConfigLong, check: atLeast(0),
		Doc: "The bytes per second at which replicas move between the log directories of a broker. " +
			"Accepted without effect: a broker has one data directory.",
	},
}

// IsBrokerConfig reports whether BrokerConfigDefs has the name.
func IsBrokerConfig(name string) bool {
	_, ok := lookup(BrokerConfigDefs, name)
	return ok
}

// SetBrokerConfigs changes individual configs of a broker, or of AllBrokers. A nil value removes a
// config.
type SetBrokerConfigs struct {
	Node int32              `json:"node"`
	Set  map[string]*string `json:"set"`
}

// ApplyTo returns a broker's configs after the command. It does not modify its argument.
func (c *SetBrokerConfigs) ApplyTo(configs map[string]string) (map[string]string, error) {
	next := withChanges(configs, c.Set)
	if err := checkBrokerConfigs(next); err != nil {
		return nil, err
	}
	return canonical(BrokerConfigDefs, next), nil
}

func checkBrokerConfigs(configs map[string]string) error {
	if name, ok := unknownConfig(BrokerConfigDefs, configs); ok {
		return rejectConfig("Unknown broker config name: %s", name)
	}
	for i := range BrokerConfigDefs {
		if text, ok := configs[BrokerConfigDefs[i].Name]; ok {
			if _, err := BrokerConfigDefs[i].parse(text); err != nil {
				return err
			}
		}
	}
	return nil
}

func applyBrokerConfigs(m *Image, c SetBrokerConfigs) (*Image, Result, error) {
	if !m.mayHaveConfigs(c.Node) {
		return m, Result{}, rejectConfig("there is no broker %d", c.Node)
	}
	configs, err := c.ApplyTo(m.brokerConfigs[c.Node])
	if err != nil {
		return m, Result{}, err
	}
	next := m.clone()
	next.brokerConfigs = with(m.brokerConfigs, c.Node, configs)
	if len(configs) == 0 {
		delete(next.brokerConfigs, c.Node)
	}
	return next, Result{}, nil
}

func (m *Image) mayHaveConfigs(node int32) bool {
	return node == AllBrokers || m.brokers[node] != nil || !m.IsCluster() && node == m.node
}

// dropOrphanedConfigs forgets the configs of brokers that are no longer registered, so that a new
// broker with the same ID does not inherit them. m must not be published yet.
func (m *Image) dropOrphanedConfigs() {
	for node := range m.brokerConfigs {
		if !m.mayHaveConfigs(node) {
			m.brokerConfigs = maps.Clone(m.brokerConfigs)
			delete(m.brokerConfigs, node)
		}
	}
}

// restoreBrokerConfigs validates and sets the configs of a snapshot.
func (m *Image) restoreBrokerConfigs(all map[int32]map[string]string) error {
	for node, configs := range all {
		if err := checkBrokerConfigs(configs); err != nil {
			return fmt.Errorf("configs of broker %d: %w", node, err)
		}
	}
	m.brokerConfigs = all
	return nil
}

// BrokerConfigs returns the configs that are set for one broker, or for AllBrokers.
func (m *Image) BrokerConfigs(node int32) map[string]string { return m.brokerConfigs[node] }

// ReceiveRate returns the bytes per second at which a broker may receive copies of replicas: its
// own setting, or else the cluster's. isSet is false if there is neither. The rate may be 0, which
// pauses copies, or NoRateLimit.
func (m *Image) ReceiveRate(node int32) (bytesPerSecond int64, isSet bool) {
	return m.rate(node, ConfigReceiveRate)
}

// SendRate is ReceiveRate for the copies that a broker sends.
func (m *Image) SendRate(node int32) (bytesPerSecond int64, isSet bool) {
	return m.rate(node, ConfigSendRate)
}

func (m *Image) rate(node int32, name string) (int64, bool) {
	for _, id := range [...]int32{node, AllBrokers} {
		if text, ok := m.brokerConfigs[id][name]; ok {
			rate, err := strconv.ParseInt(text, 10, 64)
			return rate, err == nil
		}
	}
	return 0, false
}
