package integration

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const everyUsersPassword = harness.AdminPassword

// aclCluster is a cluster that enforces ACLs. Its methods that change users and ACLs return once
// every broker has applied the change.
type aclCluster struct {
	*harness.Cluster
	t        *testing.T
	admin    *kgo.Client
	security *harness.Security
}

func startACLCluster(t *testing.T, args ...string) aclCluster {
	c := aclCluster{t: t, security: harness.NewSecurity(t)}
	c.Cluster = c.security.StartCluster(3, args...)
	c.admin = c.client("admin")
	return c
}

func (c aclCluster) must(errs ...error) {
	c.t.Helper()
	if err := cmp.Or(errs...); err != nil {
		c.t.Fatal(err)
	}
}

func (c aclCluster) client(user string, opts ...kgo.Opt) *kgo.Client {
	opts = append(opts, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return newClient(c.t, c.Brokers[0].Addr(), c.security.Login(user, everyUsersPassword, opts...)...)
}

// send makes an HTTP request from a line with the method, the path and an optional body. It returns
// the status and the body of the response, and repeats the request after a 503.
func (c aclCluster) send(s *harness.Server, user, line string) (response string) {
	c.t.Helper()
	words := append(strings.SplitN(line, " ", 3), "")
	client := &http.Client{Timeout: testenv.Patience, Transport: &http.Transport{TLSClientConfig: c.security.TLS()}}
	defer client.CloseIdleConnections()
	c.must(harness.Eventually(testenv.Patience, func() error {
		r, err := http.NewRequestWithContext(c.t.Context(), words[0], "https://"+s.HTTPAddr()+words[1],
			strings.NewReader(words[2]))
		c.must(err)
		r.Header.Set("Content-Type", "application/json")
		if strings.HasPrefix(user, "Bearer ") {
			r.Header.Set("Authorization", user)
		} else if user != "" {
			r.SetBasicAuth(user, everyUsersPassword)
		}
		got, err := client.Do(r)
		if err != nil {
			return err
		}
		defer got.Body.Close()
		body, err := io.ReadAll(got.Body)
		if response = got.Status + " " + string(body); got.StatusCode == http.StatusServiceUnavailable {
			return fmt.Errorf("%s: %s", line, response)
		}
		return err
	}))
	return response
}

// check sends a request, whose response must have all of the texts.
func (c aclCluster) check(s *harness.Server, user, line string, texts ...string) error {
	c.t.Helper()
	response := c.send(s, user, line)
	for _, text := range texts {
		if !strings.Contains(response, text) {
			return fmt.Errorf("%s as %q: want %s in %s", line, user, text, response)
		}
	}
	return nil
}

// expect checks a request on every broker.
func (c aclCluster) expect(user, line string, texts ...string) {
	c.t.Helper()
	for _, s := range c.Brokers {
		c.must(c.check(s, user, line, texts...))
	}
}

// await is like expect, but repeats the request until it passes.
func (c aclCluster) await(user, line string, texts ...string) {
	c.t.Helper()
	for _, s := range c.Brokers {
		c.must(harness.Eventually(testenv.Patience, func() error { return c.check(s, user, line, texts...) }))
	}
}

// createTopic takes configs as name=value.
func (c aclCluster) createTopic(name string, partitions int32, configs ...string) {
	c.t.Helper()
	set := map[string]*string{}
	for _, config := range configs {
		key, value, _ := strings.Cut(config, "=")
		set[key] = &value
	}
	_, err := kadm.NewClient(c.admin).CreateTopic(testContext(c.t), partitions, -1, set, name)
	c.must(err)
	c.await("admin", "GET /v1/schedules/count?topic="+name, "200 OK")
}

// createQueue creates a share group that reads the topic of its own name from the beginning. Its
// dead-letter topic has the prefix "dlq.".
func (c aclCluster) createQueue(name string) {
	c.t.Helper()
	c.await("admin", "POST /v1/shares/"+name+`/reset {"to":"earliest","topic":"`+name+`"}`, "200 OK")
	r := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: name,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "errors.deadletterqueue.topic.name", Value: new("dlq." + name)},
		},
	}}
	c.must(harness.Eventually(testenv.Patience, func() error { // The coordinator may be moving.
		response, err := r.RequestWith(testContext(c.t), c.admin)
		c.must(err)
		return kerr.ErrorForCode(response.Resources[0].ErrorCode)
	}))
	c.await("admin", "GET /v1/shares/"+name, "dlq."+name)
}

// createUser creates a user with permissions such as "Write topic orders".
func (c aclCluster) createUser(user string, permissions ...string) {
	c.t.Helper()
	altered, err := kadm.NewClient(c.admin).AlterUserSCRAMs(testContext(c.t), nil, []kadm.UpsertSCRAM{
		{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: everyUsersPassword},
	})
	c.must(err, altered.Error())
	for _, permission := range permissions {
		c.setPermission(user, permission, true)
	}
	c.await(user, "GET /v1/session", "User:"+user)
}

func (c aclCluster) deleteUser(user string) {
	c.t.Helper()
	altered, err := kadm.NewClient(c.admin).AlterUserSCRAMs(testContext(c.t),
		[]kadm.DeleteSCRAM{{User: user, Mechanism: kadm.ScramSha256}}, nil)
	c.must(err, altered.Error())
	c.await(user, "GET /v1/session", "401 Unauthorized")
}

// setPermission creates or deletes an ACL.
func (c aclCluster) setPermission(user, permission string, isAllowed bool) {
	c.t.Helper()
	words := strings.Fields(permission)
	op, err := kmsg.ParseACLOperation(words[0])
	c.must(err)
	b := kadm.NewACLs().Allow("User:" + user).AllowHosts("*").Operations(op).ResourcePatternType(kadm.ACLPatternLiteral)
	if words[1] == "group" {
		b.Groups(words[2])
	} else {
		b.Topics(words[2])
	}
	if isAllowed {
		_, err = kadm.NewClient(c.admin).CreateACLs(testContext(c.t), b)
	} else {
		_, err = kadm.NewClient(c.admin).DeleteACLs(testContext(c.t), b)
	}
	c.must(err)
	c.await("admin", fmt.Sprintf("GET /v1/acls/check?principal=User:%s&operation=%s&resource_type=%s&resource=%s",
		user, words[0], words[1], words[2]), fmt.Sprintf(`"allowed":%v`, isAllowed))
}

// produce sends one record with headers written as name=value.
func (c aclCluster) produce(client *kgo.Client, topic string, partition int32, value string, headers ...string) error {
	r := &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}
	for _, header := range headers {
		key, text, _ := strings.Cut(header, "=")
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: key, Value: []byte(text)})
	}
	return client.ProduceSync(testContext(c.t), r).FirstErr()
}

// read returns the first n records of a topic.
func (c aclCluster) read(topic string, n int) (records []*kgo.Record) {
	c.t.Helper()
	ctx, reader := testContext(c.t), c.client("admin", kgo.ConsumeTopics(topic))
	defer reader.Close()
	for len(records) < n {
		records = append(records, reader.PollRecords(ctx, n-len(records)).Records()...)
		c.must(ctx.Err())
	}
	return records
}

// expectValues checks the first records of a topic.
func (c aclCluster) expectValues(topic string, values ...string) {
	c.t.Helper()
	for i, r := range c.read(topic, len(values)) {
		if string(r.Value) != values[i] {
			c.t.Fatalf("record %d of %s is %q, want %q", i, topic, r.Value, values[i])
		}
	}
}

// describeTopic returns the metadata of a topic.
func (c aclCluster) describeTopic(name string) kmsg.MetadataResponseTopic {
	c.t.Helper()
	r := kmsg.NewPtrMetadataRequest()
	r.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	response, err := r.RequestWith(testContext(c.t), c.admin)
	c.must(err)
	return response.Topics[0]
}
