package parity

var aclDifferences = []difference{
	{"a denied topic in AlterShareGroupOffsets", []rewrite{
		{"AlterShareGroupOffsets", "", ` #\w+( \[!TOPIC_AUTHORIZATION_FAILED)`, "$1"},
	}},
	{"a denied ListPartitionReassignments or DescribeUserScramCredentials", []rewrite{
		{"ListPartitionReassignments|DescribeUserScramCredentials", "", "^(!CLUSTER_AUTHORIZATION_FAILED) .*", "$1"},
	}},
	{"a topic that Metadata auto-creates", []rewrite{
		{"Metadata with auto-creation", "", "a-new !UNKNOWN_TOPIC_OR_PARTITION", "a-new [ok]"},
	}},
	{"AlterConfigs that removes all broker defaults", []rewrite{
		{"AlterConfigs of brokers", "", " !INVALID_CONFIG", ""},
	}},
	{"ShareFetch of a missing topic", []rewrite{
		{"ShareFetch of a missing topic", "", "!UNKNOWN_SERVER_ERROR", "[#a-missing [!UNKNOWN_TOPIC_ID]]"},
	}},
	{"an ACL filter with an unknown operation or resource type", []rewrite{
		{"DescribeAcls of an unknown (operation|resource type)", "", "ok|!closed", "!INVALID_REQUEST"},
	}},
	{"a new ACL with a value that is valid only in filters", []rewrite{
		{
			"CreateAcls with (any .*|the pattern type Match|the operation 0)", "",
			".*(UNKNOWN_SERVER_ERROR|closed).*", "[ok, !INVALID_REQUEST]; [TOPIC t-new LITERAL [User:new * READ ALLOW]]",
		},
	}},
	{"an IPv4-mapped range as the host", []rewrite{
		{
			"CreateAcls with an IPv4-mapped range", "",
			"!INVALID_REQUEST(.*ALLOW)", "ok$1, User:new ::ffff:192.0.2.0/120 READ ALLOW",
		},
	}},
	{"a SCRAM credential with an empty salt", []rewrite{
		{"AlterUserScramCredentials with an empty salt", "", `^\[new\]`, "[new !UNACCEPTABLE_CREDENTIAL]"},
	}},
	{"both SCRAM mechanisms of a user in one request", []rewrite{
		{"AlterUserScramCredentials with both mechanisms", "", ".*DUPLICATE_RESOURCE.*", "[new]; [new [1 5000, 2 4096]]"},
	}},
}
