package aclparity

// difference is a verdict in which ChronosDB deliberately differs from Kafka.
type difference struct {
	scenarios string // a regular expression for the whole name
	// ChronosDB's verdict is Kafka's, with each match of the regular expression kafka replaced by
	// chronos. A difference that changes no verdict of one of its scenarios fails the test.
	kafka, chronos string
	reason         string
}

var differences = []difference{
	{
		scenarios: "AlterShareGroupOffsets",
		kafka:     ` #\w+( \[!TOPIC_AUTHORIZATION_FAILED)`,
		chronos:   "$1",
		reason:    "The ID of a refused topic would reveal that the topic exists.",
	},
	{
		scenarios: "ListPartitionReassignments|DescribeUserScramCredentials",
		kafka:     `^(!CLUSTER_AUTHORIZATION_FAILED) .*`,
		chronos:   "$1",
		reason:    "The refusal is the same. Kafka also adds an item without data for each item of the request.",
	},
	{
		scenarios: "Metadata with auto-creation",
		kafka:     `a-new !UNKNOWN_TOPIC_OR_PARTITION`,
		chronos:   "a-new [ok]",
		reason:    "ChronosDB creates the topic before it responds, and Kafka afterwards.",
	},
	{
		scenarios: "AlterConfigs of brokers",
		kafka:     ` !INVALID_CONFIG`,
		chronos:   "",
		reason:    "The request removes all broker defaults. Kafka has one that must stay, and ChronosDB has none.",
	},
	{
		scenarios: "ShareFetch of a missing topic",
		kafka:     `!UNKNOWN_SERVER_ERROR`,
		chronos:   "[#a-missing [!UNKNOWN_TOPIC_ID]]",
		reason:    "Kafka fails with an internal error. ChronosDB responds as it does to Fetch.",
	},
	{
		scenarios: "DescribeAcls of an unknown (operation|resource type)",
		kafka:     `ok|!closed`,
		chronos:   "!INVALID_REQUEST",
		reason:    "An empty list or a closed connection would not tell the client that its filter is invalid.",
	},
	{
		scenarios: "CreateAcls with (any .*|the pattern type Match|the operation 0)",
		kafka:     `.*(UNKNOWN_SERVER_ERROR|closed).*`,
		chronos:   "[ok, !INVALID_REQUEST]; [TOPIC t-new LITERAL [User:new * READ ALLOW]]",
		reason:    "Kafka fails the whole request. ChronosDB treats the entry like any other invalid ACL.",
	},
	{
		scenarios: "CreateAcls with an IPv4-mapped range",
		kafka:     `!INVALID_REQUEST(.*ALLOW)`,
		chronos:   "ok$1, User:new ::ffff:192.0.2.0/120 READ ALLOW",
		reason:    "ChronosDB applies the ACL to the corresponding IPv4 range.",
	},
	{
		scenarios: "AlterUserScramCredentials with an empty salt",
		kafka:     `^\[new\]`,
		chronos:   "[new !UNACCEPTABLE_CREDENTIAL]",
		reason:    "Without a salt, a precomputed table would reveal the password.",
	},
	{
		scenarios: "AlterUserScramCredentials with both mechanisms",
		kafka:     `.*DUPLICATE_RESOURCE.*`,
		chronos:   "[new]; [new [1 5000, 2 4096]]",
		reason:    "ChronosDB changes both atomically, so that an old password cannot stay valid for one mechanism.",
	},
}
