package integration

import (
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// testQueues creates a queue through each broker, and so at least twice through a broker that is
// not its coordinator. The group's name is not that of its topic, so the leaders learn from the
// coordinator that the topic is ordered.
func (c aclCluster) testQueues() {
	c.createUser("creator")
	for i, s := range c.Brokers {
		topic := fmt.Sprint("made-", i)
		create := fmt.Sprintf(`POST /v1/queues {"name":%q,"group":"makers-%d","ordered":true,"partitions":6}`, topic, i)
		for permission := range strings.SplitSeq(fmt.Sprintf("Read group makers-%d,AlterConfigs group makers-%[1]d,"+
			"Create topic T,DescribeConfigs topic T,Create topic dlq.T,DescribeConfigs topic dlq.T,"+
			"Write topic dlq.T,Read topic T", i), ",") {
			if i == 0 {
				c.expect("creator", create, "403 Forbidden")
				c.expect("admin", "GET /v1/topics/dlq."+topic, "404 Not Found")
			}
			c.setPermission("creator", strings.ReplaceAll(permission, "T", topic), true)
		}
		c.await("creator", strings.TrimSuffix(create, "}")+`,"dry_run":true}`, "200 OK")
		c.must(c.check(s, "creator", create, "200 OK", `"action":"create"`, `"sets_start_offsets":true`))
		c.await("creator", create, "200 OK", `"sets_start_offsets":false`)
	}

	for partition := range int32(6) {
		c.must(c.produce(c.admin, "made-0", partition, "job"))
	}
	const drop = `POST /v1/shares/makers-0/jobs/drop {"all":true`
	c.createUser("dropper", "Read group makers-0")
	c.await("dropper", drop+"}", `{"matched":0,"changed":0`)
	c.await("creator", drop+`,"dry_run":true}`, `{"matched":6,"changed":0`)
	c.expect("creator", drop+`,"state":["dead"]}`, "403 Forbidden")
	c.await("creator", "GET /v1/shares/makers-0/jobs?values=true&topic=made-0&partition=5", `"value":"job"`)
	c.must(c.check(c.Brokers[0], "creator", drop+"}", `{"matched":6,"changed":6`))
	c.expect("creator", "GET /v1/shares/makers-0/jobs", `"jobs":[]`)

	const put = `POST /v1/topics/made-1/records {"key":"k","value":"v","partition":`
	c.must(harness.Eventually(testenv.Patience, func() error {
		c.must(c.check(c.Brokers[0], "admin", put+"0}", "200 OK"))
		c.must(c.check(c.Brokers[1], "admin", put+"1}", "200 OK"))
		return c.check(c.Brokers[2], "admin", "GET /health/details", "share_key_order", "made-1")
	}))
}
