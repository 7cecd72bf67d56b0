package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

type composeService struct {
	Environment map[string]string
	Healthcheck struct{ Test []string }
	Volumes     []struct{ Target string }
	Ports       []struct {
		HostIP    string `json:"host_ip"`
		Published string
		Target    int
	}
}

// TestCompose starts the services as Compose resolves them, and uses them through their published ports.
func TestCompose(t *testing.T) {
	t.Parallel()
	need(t, "docker-compose")
	out, err := home(t.TempDir()).run("docker-compose", "--file", absolute(t, "../../packaging/compose.yaml"),
		"config", "--format", "json")
	must(t, err)
	var project struct{ Services map[string]composeService }
	must(t, json.Unmarshal([]byte(out), &project))
	names := slices.Sorted(maps.Keys(project.Services))
	network, hosts, published := harness.NewNetwork(t, len(names)), "", map[string]string{}
	for i, name := range names {
		ip := network.Host(int32(i + 1))
		hosts += ip + " " + name + "\n"
		for _, port := range project.Services[name].Ports {
			published[port.HostIP+":"+port.Published] = fmt.Sprint(ip, ":", port.Target)
			if port.HostIP != "127.0.0.1" {
				t.Errorf("%s has no security, but publishes %+v to other machines", name, port)
			}
		}
	}
	var containers []*container
	for i, name := range names {
		containers = append(containers, startService(t, project.Services[name], network.Namespace(int32(i+1)), hosts))
	}
	for i, name := range names {
		await(t, "the health check of "+name+" passes", func() error {
			_, err := containers[i].exec(project.Services[name].Healthcheck.Test[1:]...)
			return err
		})
	}
	_, err = containers[1].exec("/chronos", "topic", "create", "orders", "--partitions", "6",
		"--bootstrap", "broker3:9092")
	must(t, err)
	l := startLoad(t, "orders", kgo.SeedBrokers("127.0.0.1:9192"),
		kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) {
			if published[addr] == "" {
				return nil, fmt.Errorf("%s is not published", addr)
			}
			return new(net.Dialer).DialContext(ctx, "tcp", published[addr])
		}))
	l.awaitProgress()
	l.verify()
}

func startService(t *testing.T, s composeService, namespace, hosts string) *container {
	c := &container{root: filepath.Join(t.TempDir(), "root"), namespace: namespace, user: imageUser, group: imageUser}
	for name, value := range s.Environment {
		c.env = append(c.env, name+"="+value)
	}
	must(t, errors.Join(c.unpack(), c.mountVolume(s.Volumes[0].Target, imageUser),
		c.write("/etc/hosts", []byte(hosts), 0o644, 0)))
	process, err := c.start("serve")
	must(t, err)
	t.Cleanup(func() {
		process.Kill()
		if t.Failed() {
			t.Log(process.Logs())
		}
	})
	return c
}
